import assert from 'node:assert/strict'
import { NetworkLab } from '../support/network-lab.ts'
import type { ClusterLab } from './cluster-lab.ts'
import { LEASE_TTL_MS, LoadedCluster } from './loaded-cluster.ts'
import { replicasInSync } from './replicas-in-sync.ts'

/**
 * Long-running fault scenarios from docs/operate/RUNBOOK.md. Each test checks deliveries against the publishers'
 * acknowledgements.
 */
describe('a cluster of three under load', function () {
  this.timeout(300_000)
  let cluster: LoadedCluster
  let lab: ClusterLab

  before(skipWithoutNetworkLab)

  beforeEach(async () => {
    cluster = await LoadedCluster.start()
    lab = cluster.lab
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  const own = (index: number): string => `n${index % 3}`
  const next = (index: number): string => `n${(index + 1) % 3}`

  it('loses no acknowledged message in a mesh partition with etcd reachable, and recovers', async () => {
    cluster.formGroup()
    await cluster.connectAll()
    await cluster.routesAgree()
    await cluster.progress()
    await lab.network.cut('n0', 'n1')
    await cluster.progress()
    await cluster.pass(12_000)
    await cluster.progress()
    await lab.network.heal('n0', 'n1')
    await cluster.allReady()
    await cluster.assertDeliveries()
    await cluster.routesAgree()
  })

  it('loses no acknowledged message when clients move between two nodes that are partitioned from each other', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await lab.network.cut('n0', 'n1')
    await lab.until('they have noticed', async () => {
      const missing = await Promise.all(
        ['n0', 'n1'].map(id => lab.metric(id, 'grapevine_cluster_links_missing')),
      )
      return missing.every(count => count === 1)
    })
    const swapped = (index: number): string => `n${[1, 0, 2][index % 3] ?? 2}`
    await cluster.connectAll(swapped)
    await cluster.progress()
    await cluster.connectAll(own)
    await cluster.progress()
    await lab.network.heal('n0', 'n1')
    await cluster.allReady()
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('loses no acknowledged message in a one-way mesh partition, and recovers', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await lab.network.cutOneWay('n0', 'n1')
    await cluster.pass(8000)
    await cluster.progress()
    await lab.network.heal('n0', 'n1')
    await cluster.allReady()
    await cluster.assertDeliveries()
  })

  it('keeps serving the clients of a node with a one-way partition from etcd', async () => {
    await cluster.connectAll()
    await lab.network.cutOneWay('etcd', 'n1')
    await cluster.pass(4 * LEASE_TTL_MS)
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await lab.network.heal('n1', 'etcd')
    await cluster.allReady()
    await cluster.assertDeliveries()
  })

  it('keeps serving the clients of a node that is partitioned from etcd only', async () => {
    await cluster.connectAll()
    await lab.network.cut('n1', 'etcd')
    await cluster.pass(4 * LEASE_TTL_MS)
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await lab.network.heal('n1', 'etcd')
    await cluster.allReady()
    await cluster.assertDeliveries()
  })

  it('stops acknowledging on a fully isolated node, and loses no acknowledged message in its failover and restart', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await replicasInSync(lab, cluster.nodeIds)
    await isolateN1(cluster)
    await failoverStarted()
    await reconnectN1(cluster)
    await restartAfterFailover('n1')
    await cluster.connectAll()
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await cluster.assertDeliveries()
  })

  it('restores the membership and loses no acknowledged message when etcd restarts empty', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await lab.emptyEtcd()
    await lab.startEtcd()
    await cluster.progress()
    await membersAgain()
    await cluster.connectAll(next)
    await cluster.progress()
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('loses no session or acknowledged message when etcd is restored from a backup that predates a migration', async () => {
    await cluster.connectAll()
    await lab.backUpEtcd()
    await cluster.allReady()
    await cluster.connectAll(next)
    await cluster.progress()
    await lab.restoreEtcd()
    await lab.startEtcd()
    await cluster.progress()
    await membersAgain()
    await cluster.connectAll(own)
    await cluster.progress()
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('loses no acknowledged message when a paused node fails over and is restarted (SIGSTOP, SIGCONT)', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await replicasInSync(lab, cluster.nodeIds)
    lab.pause('n1')
    await failoverStarted()
    await cluster.progress(300, cluster.publishers.slice(0, 2))
    lab.resume('n1')
    await restartAfterFailover('n1')
    await cluster.connectAll()
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await cluster.assertDeliveries()
  })

  it('keeps acknowledging on the other nodes while one node is throttled to 256 kbit/s, and delivers everything afterwards', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await lab.network.slow('n0', 256)
    await cluster.progress(2000, cluster.publishers.slice(2))
    await lab.network.slow('n0', undefined)
    await cluster.allReady()
    await cluster.assertDeliveries()
  })

  it('isolates a stalled subscriber from other clients, and delivers everything to it later', async () => {
    await cluster.connectAll()
    await cluster.progress()
    const [slow, other] = cluster.subscribers
    slow?.setReading(false)
    await cluster.progress(10_000)
    const delivered = other?.deliveries.length ?? 0
    await lab.until('another subscriber gets more', () => (other?.deliveries.length ?? 0) > delivered + 1000)
    slow?.setReading(true)
    await cluster.assertDeliveries()
  })

  it('keeps every acknowledged message when all nodes are killed at once', async () => {
    await cluster.connectAll()
    await cluster.progress()
    await Promise.all(cluster.nodeIds.map(nodeId => lab.kill(nodeId)))
    await Promise.all(cluster.nodeIds.map(nodeId => lab.startNode(nodeId)))
    await cluster.connectAll()
    await cluster.progress()
    await cluster.assertDeliveries()
  })

  it('loses nothing while sessions migrate repeatedly', async () => {
    await cluster.connectAll()
    for (let round = 1; round <= 6; round++) {
      await cluster.progress(100)
      await cluster.connectAll(index => `n${(index + round) % 3}`)
    }
    await cluster.assertDeliveries()
  })

  it('loses no acknowledged message when each node in turn is killed and restarted, and sessions then migrate', async () => {
    cluster.formGroup()
    await cluster.connectAll()
    for (const nodeId of cluster.nodeIds) {
      await cluster.progress(100)
      await cluster.kill(nodeId)
      await lab.startNode(nodeId)
      await cluster.connectAll(next)
      await cluster.progress(100)
      await cluster.connectAll()
    }
    await cluster.assertDeliveries({ isOrderKept: false })
    await cluster.routesAgree()
  })

  it('loses nothing in a rolling restart by SIGTERM, with sessions migrating away and back', async () => {
    await cluster.connectAll()
    for (const [index, nodeId] of cluster.nodeIds.entries()) {
      await cluster.progress(100)
      const stopped = lab.stop(nodeId)
      await cluster.connectAll(client => (client % 3 === index ? next(client) : own(client)))
      assert.equal(await stopped, 0)
      await lab.startNode(nodeId)
      await cluster.connectAll()
    }
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  async function failoverStarted(): Promise<void> {
    await lab.until('a replica is promoted', () => lab.output.includes('"event":"failover.started"'))
  }

  /** A node exits when it finds that it has failed over. */
  async function restartAfterFailover(nodeId: string): Promise<void> {
    await lab.until(`${nodeId} exits`, () => !lab.isRunning(nodeId))
    await lab.until(`${nodeId} reports why`, () =>
      lab.output.includes(`NODE_ID_TAKEN: ${nodeId} failed over`),
    )
    await lab.startNode(nodeId)
    await cluster.allReady()
  }

  async function membersAgain(): Promise<void> {
    await lab.until('all are members again', async () => {
      const answers = await Promise.all(cluster.nodeIds.map(nodeId => lab.get(nodeId, '/cluster/status')))
      return answers.every(
        ({ body }) => body !== '' && (JSON.parse(body) as { members: unknown[] }).members.length === 3,
      )
    })
    await cluster.allReady()
  }
})

describe('a cluster of three under load, without replication', function () {
  this.timeout(300_000)
  let cluster: LoadedCluster

  before(skipWithoutNetworkLab)

  beforeEach(async () => {
    cluster = await LoadedCluster.start({}, { sessions: { replicationFactor: 1 } })
    await cluster.connectAll()
    await cluster.progress()
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  it('stops acknowledging on a fully isolated node, which later rejoins by itself', async () => {
    await isolateN1(cluster)
    await reconnectN1(cluster)
    await cluster.allReady()
    await cluster.connectAll()
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await cluster.assertDeliveries()
  })

  it('loses no acknowledged message when a node is paused beyond its lease (SIGSTOP, SIGCONT)', async () => {
    cluster.lab.pause('n1')
    await cluster.pass(2 * LEASE_TTL_MS)
    await cluster.progress(300, cluster.publishers.slice(0, 2))
    cluster.lab.resume('n1')
    await cluster.allReady()
    await cluster.connectAll()
    await cluster.progress(300, cluster.publishers.slice(2, 4))
    await cluster.assertDeliveries()
  })
})

async function skipWithoutNetworkLab(this: Mocha.Context): Promise<void> {
  const missing = await NetworkLab.unavailableReason()
  if (missing === undefined) return
  console.warn(`      ${missing}`)
  this.skip()
}

/** Cuts n1 off from etcd and both peers, and asserts that it acknowledges nothing once its lease has expired. */
async function isolateN1(cluster: LoadedCluster): Promise<void> {
  for (const other of ['etcd', 'n0', 'n2']) await cluster.lab.network.cut('n1', other)
  await cluster.pass(LEASE_TTL_MS + 1000)
  const island = cluster.publishers.slice(2, 4)
  const before = cluster.acknowledged(island)
  await cluster.pass(LEASE_TTL_MS)
  assert.equal(cluster.acknowledged(island), before)
}

async function reconnectN1(cluster: LoadedCluster): Promise<void> {
  for (const other of ['etcd', 'n0', 'n2']) await cluster.lab.network.heal('n1', other)
}
