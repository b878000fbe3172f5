import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import tls from 'node:tls'
import { TlsEngines } from '../../src/node/wiring/tls-engines.ts'
import { nodeTlsSetting, tlsFlags } from '../../src/listeners/tls-policy.ts'
import { MemoryLogger, type LogLine } from '../listeners/support/components.ts'

describe("settings that select Node's TLS", () => {
  const plain = { execArgv: ['--expose-gc'], env: { NODE_OPTIONS: '--use-openssl-ca' } }

  it('are FIPS mode, TLS flags and an OpenSSL configuration', () => {
    assert.equal(nodeTlsSetting(plain, false), undefined)
    assert.equal(nodeTlsSetting(plain, true), 'FIPS mode')
    assert.equal(nodeTlsSetting({ ...plain, env: { OPENSSL_CONF: 'policy.cnf' } }, false), 'OPENSSL_CONF')
    for (const flag of ['--tls-cipher-list', '--tls_keylog', '--openssl-config']) {
      assert.equal(nodeTlsSetting({ ...plain, execArgv: [flag, 'x'] }, false), flag)
      assert.equal(
        nodeTlsSetting({ ...plain, env: { NODE_OPTIONS: `--no-warnings "${flag}=x"` } }, false),
        flag,
      )
    }
  })

  for (const [name, value] of [
    ['DEFAULT_CIPHERS', 'HIGH'],
    ['DEFAULT_ECDH_CURVE', 'P-384'],
    ['DEFAULT_MAX_VERSION', 'TLSv1.2'],
  ] as const)
    it(`include a changed tls.${name}`, () => {
      const original = tls[name]
      Object.assign(tls, { [name]: value })
      const setting = nodeTlsSetting(plain, false)
      Object.assign(tls, { [name]: original })
      assert.equal(setting, `tls.${name}`)
    })

  for (const protocol of ['mqtts', 'wss'] as const)
    it(`apply to a ${protocol} listener`, async () => {
      const original = tls.DEFAULT_CIPHERS
      const address = { host: '127.0.0.1', port: 8883, path: '/mqtt', messageBytesMax: 1024 }
      let engine
      tls.DEFAULT_CIPHERS = 'HIGH'
      const opened = new TlsEngines(undefined, 1).open(
        { ...address, protocol, tls: { certFile: '', keyFile: '' } },
        options => {
          engine = 'tls' in options && options.tls.engine
          return Promise.resolve({ url: '' })
        },
      )
      tls.DEFAULT_CIPHERS = original
      await opened
      assert.equal(engine, 'node')
    })

  /** Evaluates `nodeTlsSetting(argument)` in a new process. */
  const settingUnder = (flag: string, argument: string): string => {
    const policy = JSON.stringify(import.meta.resolve('../../src/listeners/tls-policy.ts'))
    const script = `import(${policy}).then(({ nodeTlsSetting }) => console.log(nodeTlsSetting(${argument})))`
    return execFileSync(process.execPath, ['--no-warnings', flag, '-e', script], { encoding: 'utf8' }).trim()
  }

  it('do not include the cipher list that Node.js was built with', () => {
    // With the flag hidden, the process looks like a build that has this list as its default.
    assert.equal(settingUnder('--tls-cipher-list=HIGH:!kDHE', '{ execArgv: [], env: {} }'), 'undefined')
  })

  it('include a cipher list in a configuration file of Node.js', () => {
    const directory = mkdtempSync(join(tmpdir(), 'grapevine-node-config-'))
    try {
      const file = join(directory, 'node.config.json')
      writeFileSync(file, JSON.stringify({ nodeOptions: { 'tls-cipher-list': 'HIGH' } }))
      assert.equal(settingUnder(`--experimental-config-file=${file}`, ''), 'tls.DEFAULT_CIPHERS')
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('are passed to workers with their values', () => {
    const flags = ['--force-fips', '--tls-cipher-list', 'HIGH', '--tls-keylog=keys']
    assert.deepEqual(tlsFlags(['--inspect', ...flags, '--import', 'hook.js']), flags)
  })
})

describe('the recommendation of the native TLS engine', () => {
  /** Returns the recommendations that the first of two workers logs while it accepts `count` clients on Node's TLS. */
  async function hints(count: number, fallbackReason: string | undefined): Promise<LogLine[]> {
    const logger = new MemoryLogger()
    const engines = new TlsEngines(logger, 2)
    const connections = { native: 0, node: 0 }
    const listener = {
      url: 'mqtts://127.0.0.1:8883',
      tls: { engine: 'node', fallbackReason, validities: [], certificateEndsMs: Infinity, connections },
    } as const
    await engines.open(
      { protocol: 'mqtts', host: '127.0.0.1', port: 8883, tls: { certFile: '', keyFile: '' } },
      () => Promise.resolve(listener),
    )
    while (connections.node++ < count) engines.onAccepted()
    return logger.lines.filter(({ fields }) => fields['event'] === 'tls.native-engine-recommended')
  }

  it('is logged once, with the saving, when the node has 5,000 TLS clients', async () => {
    assert.deepEqual(await hints(2499, 'no addon'), [])
    const [hint, ...others] = await hints(10_000, 'no addon')
    assert.match(hint?.message ?? '', /would save about 171 MiB/)
    assert.deepEqual(others, [])
  })

  it("is not logged if the operator chose Node's TLS", async () => {
    assert.deepEqual(await hints(10_000, undefined), [])
  })
})
