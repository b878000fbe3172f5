import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Logger } from '../../core/ports/logger.ts'
import { parseConfig, type GrapevineNode } from '../../src/grapevine.ts'
import { certificateValidities, crlValidities, expiryWarnings } from '../../src/listeners/validity.ts'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import type { HealthView } from '../../src/schemas/admin/health.ts'
import { runCli } from '../cli/run-cli.ts'
import { silentLogger } from '../support/silent-logger.ts'

const DAY_MS = 86_400_000
const CA_DAYS = 30 * 365

const authorityWith = (daysLeft: number, name = 'ca') =>
  createAuthority(name, Date.now() - (CA_DAYS - daysLeft) * DAY_MS)
const leafWith = (daysLeft: number, days: number, authority = authorityWith(1000)) =>
  issueCertificate(
    authority,
    { subject: 'leaf', hosts: ['127.0.0.1'], isClient: true, days },
    Date.now() - (days - daysLeft) * DAY_MS,
  )

describe('Expiry warnings', function () {
  this.timeout(60_000)
  const warningsOf = (...file: { cert: string }[]): string[] =>
    expiryWarnings(
      certificateValidities(
        'key',
        file.map(({ cert }) => new X509Certificate(cert)),
      ),
      Date.now(),
    )

  for (const [days, quietDaysLeft, dueDaysLeft] of [
    [3650, 91, 89],
    [90, 14, 12],
    [6, 2.1, 1.9],
    [0.5, 0.3, 0.05],
  ] as const)
    it(`begin between ${quietDaysLeft} and ${dueDaysLeft} days before the end of a ${days}-day certificate`, () => {
      assert.deepEqual(warningsOf(leafWith(quietDaysLeft, days)), [])
      assert.match(String(warningsOf(leafWith(dueDaysLeft, days))), /"CN=leaf" in key expires at/)
    })

  it('cover each CA of a bundle that has no successor', () => {
    assert.deepEqual(warningsOf(authorityWith(1000), authorityWith(1)), [])
    assert.match(String(warningsOf(authorityWith(1000), authorityWith(-1, 'old'))), /"CN=old" in key expired/)
  })

  it('cover the latest CRL of each issuer', () => {
    const due = (...ends: number[]): number => {
      const lists = ends.map(nextUpdateMs => ({ issuer: 'ca', thisUpdateMs: 0, nextUpdateMs }))
      return expiryWarnings(crlValidities('key', lists), 90).length
    }
    assert.deepEqual([due(100), due(200, 100), due(Infinity)], [1, 0, 0])
  })

  it('reach status, the log and the metrics for every file of a node, and end with a reload', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-expiry-'))
    const path = (name: string): string => join(directory, name)
    const install = async (daysLeft: number): Promise<void> => {
      const authority = authorityWith(daysLeft)
      const { cert, key } = leafWith(daysLeft, 365, authority)
      const files = { cert, key, ca: authority.cert, chain: `${cert}\n${authority.cert}` }
      for (const [name, pem] of Object.entries(files)) await writeFile(path(name), pem)
    }
    let logged = 0
    const logger: Logger = {
      ...silentLogger,
      child: () => logger,
      warn: (_, fields) => void (logged += Number(fields.event === 'tls.certificate-expiring')),
    }
    const local = { host: '127.0.0.1', port: 0 }
    const tls = { caFile: 'ca', certFile: 'cert', keyFile: 'key' }
    const sink = createServer(socket => socket.destroy())
      .listen(0, '127.0.0.1')
      .unref()
    await once(sink, 'listening')
    const url = `https://127.0.0.1:${(sink.address() as AddressInfo).port}/`
    const config = parseConfig({
      node: { id: 'a', dataDir: path('data'), secretsDir: directory },
      mqtt: {
        ...local,
        tls: { ...local, certFile: path('chain'), keyFile: path('key'), clientCaFile: path('ca') },
      },
      admin: local,
      auth: { anonymous: true, caFile: path('ca') },
      connectors: [{ name: 'lake', type: 'http', url, filters: ['t'], tls }],
    })
    let node: GrapevineNode | undefined
    try {
      await install(1)
      node = await createNode(config, { logger })
      await node.whenReady()
      const { adminUrl } = node
      const named = async () => {
        const { code, stdout } = await runCli(['status', '--json', '--admin', adminUrl])
        assert.equal(code, 0)
        return (JSON.parse(stdout) as HealthView).warnings
          .filter(({ kind }) => kind === 'certificate')
          .map(({ message }) => /"CN.*(?= expires)/.exec(message)?.[0])
          .sort()
      }
      await node.reload()
      assert.deepEqual(await named(), [
        '"CN=ca" in auth.caFile',
        '"CN=ca" in mqtt.tls.certFile',
        '"CN=ca" in mqtt.tls.clientCaFile',
        '"CN=ca" in tls.caFile of connector lake',
        '"CN=leaf" in mqtt.tls.certFile',
        '"CN=leaf" in tls.certFile of connector lake',
      ])
      assert.equal(logged, 6)
      assert.match(
        await (await fetch(`${adminUrl}/metrics`)).text(),
        /health_warnings\{kind="certificate"\} 6/,
      )
      await install(300)
      await node.reload()
      assert.deepEqual(await named(), [])
    } finally {
      await node?.stop()
      sink.close()
      await rm(directory, { recursive: true, force: true })
    }
  })
})
