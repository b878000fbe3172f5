import assert from 'node:assert/strict'
import { appendFile, cp, readFile, rm, writeFile } from 'node:fs/promises'
import { FORMED_KEY } from '../../coordination/etcd/one-cluster.ts'
import { createCertificates } from '../../src/managed-etcd/create-certificates.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { adminRequest } from '../data-tools/sample-data.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { clock, eachWithCluster, eventually, type ManagedCluster } from './managed-cluster.ts'

const DAY_MS = 86_400_000
const VOTER = [{ nodeId: 'a', host: '127.0.0.1' }]

describe('etcd certificates', function () {
  this.timeout(180_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  async function reissue(inDays: number): Promise<void> {
    await rm(cluster.path('certs/voters/a'), { recursive: true })
    await createCertificates(cluster.path('certs'), VOTER, Date.now() + inDays * DAY_MS)
  }

  /** Starts the etcd of `a`, and opens it to brokers without waiting for other voters. */
  async function startEtcd(): Promise<void> {
    await cluster.request('a', 'init')
    await cluster.supervise('a')
    await cluster.put('a', { [String(FORMED_KEY)]: '' })
  }

  it('make a voter wait, instead of failing, while they are not valid by its clock', async () => {
    await reissue(3)
    await Promise.all([
      cluster.supervise('a'),
      cluster.logged('a', /etcd.certificate-not-valid.*set the clock/).then(() => reissue(0)),
    ])
  })

  it('are read again when a client reconnects', async () => {
    await startEtcd()
    const etcd = await connectEtcd(cluster.config('d'), {
      clock,
      random: new SystemRandom(),
      logger: silentLogger,
    })
    try {
      await cluster.stop('a')
      await createCertificates(cluster.path('other'), VOTER, Date.now())
      await cp(cluster.path('other'), cluster.path('certs'), { recursive: true })
      await cluster.supervise('a')
      await eventually(async () => assert((await etcd.coordinationStore.get(String(FORMED_KEY))).entry))
    } finally {
      await etcd.close()
    }
  })

  it('are reported before they expire, renewed without a command, and checked by a reload', async () => {
    await reissue(5 - 3650)
    await startEtcd()
    const node = await createNode(cluster.config('a'), { logger: silentLogger })
    const address = { adminUrl: node.adminUrl, mqttPort: 0 }
    const status = async () => JSON.stringify(await adminRequest(address, 'GET', 'status'))
    const reload = () => adminRequest(address, 'POST', 'reload')
    const daysLeft = async (): Promise<number> => {
      const metrics = await (await fetch(`${node.adminUrl}/metrics`)).text()
      const seconds = Number(/^grapevine_etcd_certificate_expires_seconds (\S+)/m.exec(metrics)?.[1])
      return Math.round((seconds * 1000 - Date.now()) / DAY_MS)
    }
    try {
      assert.equal(await daysLeft(), 5)
      assert.match(await status(), /caFile expires at \S+; replace the files, which the node reloads/)
      await writeFile(cluster.path('certs/voters/a/node.pem'), 'half written')
      await assert.rejects(reload(), /ETCD_FILES_UNUSABLE/)
      await assert.rejects(adminRequest(address, 'GET', 'etcd'), /node\.pem is not a certificate/)
      await reissue(0)
      await eventually(async () => assert.equal(await daysLeft(), 3650))
      assert.doesNotMatch(await status(), /caFile expires at/)

      await createCertificates(cluster.path('other'), VOTER, Date.now())
      await appendFile(cluster.path('certs/voters/a/ca.pem'), await readFile(cluster.path('other/ca.pem')))
      assert.partialDeepStrictEqual(await reload(), { needsRestart: ['coordination.etcd.caFile'] })
    } finally {
      await node.stop()
    }
  })
})
