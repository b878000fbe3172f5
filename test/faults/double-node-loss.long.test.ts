import assert from 'node:assert/strict'
import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { IdleSessions } from './idle-sessions.ts'
import { DEFAULT_SETTINGS, LoadedCluster } from './loaded-cluster.ts'

const NODE_IDS = ['n0', 'n1', 'n2', 'n3', 'n4']

/** Uses real broker processes and a real etcd, with the default lease and storage settings. */
describe('five brokers under load with a replication factor of 3', function () {
  this.timeout(600_000)
  let cluster: LoadedCluster
  let idle: IdleSessions
  /** The replica hosts of n0. */
  let hosts: readonly string[]

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
  })

  beforeEach(async () => {
    // The long lag limit keeps a slow machine from dropping a replica just before the losses.
    const sessions = { replicationFactor: 3, inSyncReplicasMin: 2, replicaLagMsMax: 10_000 }
    cluster = await LoadedCluster.start({}, { ...DEFAULT_SETTINGS, sessions }, NODE_IDS.length)
    idle = new IdleSessions('n0', 500)
    await idle.begin(cluster.lab.node('n0').mqtt)
    cluster.pace(300)
    await cluster.connectAll()
    await cluster.progress()
    await cluster.lab.until('every broker has two in-sync replicas', async () => {
      const byNode = await Promise.all(NODE_IDS.map(inSyncHostsOf))
      hosts = byNode[0] ?? []
      return byNode.every(({ length }) => length === 2)
    })
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  it('lose no acknowledged message when a broker and one of its replica hosts lose their disks at once', async () => {
    const [host] = hosts
    assert.ok(host !== undefined)
    await Promise.all([lose('n0'), lose(host)])
    await assertNothingLost(host)
  })

  for (const [moment, event] of [
    ['has been promoted', 'failover.started'],
    ['has begun to drain', 'drain.started'],
  ] as const)
    it(`lose no acknowledged message when a broker is lost, and then the host whose replica ${moment}`, async () => {
      await lose('n0')
      let promoters: string[] = []
      await cluster.lab.until(`a replica ${moment}`, () => {
        promoters = hosts.filter(host =>
          new RegExp(`"node":"${host}".*"event":"${event}"`).test(cluster.lab.output),
        )
        return promoters.length > 0
      })
      assert.equal(promoters.length, 1)
      const [promoter] = promoters as [string]
      await lose(promoter)
      await assertNothingLost(promoter)
    })

  async function inSyncHostsOf(nodeId: string): Promise<string[]> {
    const { body } = await cluster.lab.get(nodeId, '/api/v1/status')
    const { members } = (JSON.parse(body) as { cluster: ClusterStatusView }).cluster
    const replicas = members.find(({ self }) => self)?.replica?.replicas ?? []
    return replicas.flatMap(({ at, behindSinceMs }) => (at !== null && behindSinceMs === null ? [at] : []))
  }

  async function lose(nodeId: string): Promise<void> {
    await cluster.lab.kill(nodeId)
    await cluster.lab.destroyDisk(nodeId)
  }

  async function assertNothingLost(secondLoss: string): Promise<void> {
    const survivors = NODE_IDS.filter(nodeId => nodeId !== 'n0' && nodeId !== secondLoss)
    await cluster.connectAll(index => survivors[index] as string)
    await cluster.progress()
    await cluster.assertDeliveries({ isOrderKept: false })
    await idle.resume(cluster.lab.node(survivors[0] as string).mqtt)
  }
})
