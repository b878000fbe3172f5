import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { startEcho, type EchoListener } from './native/echo-listener.ts'
import { Certificates } from './support/certificates.ts'
import { describeBothEngines } from './support/tls-engines.ts'

const run = promisify(execFile)

describeBothEngines('The TLS key exchange', function (engine) {
  this.timeout(30_000)
  let certificates: Certificates
  let echo: EchoListener

  before(async () => {
    certificates = new Certificates()
    echo = await startEcho({ ...certificates.make('server'), engine })
  })
  after(async () => {
    await echo.close()
    certificates.remove()
  })

  /** Returns the negotiated group and the number of ClientHellos. OpenSSL sends a key share for its first group only. */
  async function negotiate(groups: string, version = '-tls1_3'): Promise<unknown[]> {
    const running = run('openssl', [
      's_client',
      '-connect',
      `127.0.0.1:${echo.port}`,
      '-msg',
      version,
      '-groups',
      groups,
    ])
    running.child.stdin?.end()
    const { stdout } = await running
    return [/Temp Key: (?:ECDH, )?(\w+)/.exec(stdout)?.[1], stdout.match(/ClientHello/g)?.length]
  }

  const groups = ['X25519', 'prime256v1', 'secp384r1', 'secp521r1']
  for (const group of groups)
    it(`uses the client's key share for ${group} without a second round trip`, async () => {
      assert.deepEqual(await negotiate([...new Set([group, ...groups])].join(':')), [group, 1])
    })

  it('selects the cheapest curve if the client sends no usable key share', async () => {
    assert.deepEqual(await negotiate('ffdhe4096:secp384r1:prime256v1'), ['prime256v1', 2])
    assert.deepEqual(await negotiate('secp384r1:prime256v1:X25519', '-tls1_2'), ['X25519', 1])
  })
})

describe("The key exchange groups of Node's TLS", () => {
  it('include no group that the OpenSSL configuration disables', async function () {
    this.timeout(30_000)
    const certificates = new Certificates()
    try {
      const policy = join(certificates.dir, 'openssl.cnf')
      const lines = [
        'nodejs_conf=init',
        '[init]',
        'ssl_conf=ssl',
        '[ssl]',
        'system_default=policy',
        '[policy]',
        'Groups=P-521:P-384',
      ]
      writeFileSync(policy, lines.join('\n'))
      // Without the variable, the loaded policy is indistinguishable from one in the default openssl.cnf.
      const script = `delete process.env.OPENSSL_CONF
        import(process.argv[1]).then(module => module.keyExchangeGroups()).then(console.log)`
      const module = import.meta.resolve('../../src/listeners/key-exchange.ts')
      const { stdout } = await run(process.execPath, ['-e', script, module], {
        env: { OPENSSL_CONF: policy },
      })
      assert.equal(stdout.trim(), 'P-384:P-521')
    } finally {
      certificates.remove()
    }
  })
})
