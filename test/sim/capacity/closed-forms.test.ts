import assert from 'node:assert/strict'
import { capacityPlan, type CapacityPlan } from '../../../sim/capacity/capacity-plan.ts'
import { coordinationLoad, storeFigures } from '../../../sim/capacity/coordination-load.ts'
import { durableDisk, durableHops, durableMemory } from '../../../sim/capacity/durable-load.ts'
import { expectedStructures, nodeDisk, nodeMemory, nodeTraffic } from '../../../sim/capacity/node-load.ts'
import { loadOf } from '../../../sim/capacity/resources.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { constantsWith } from '../support/constants-with.ts'

const PLAIN = {
  'acknowledged-share': '0',
  'tls-share': '0',
  'retained-updates-per-hour': '0',
  'will-share': '0',
  'retained-reads-per-connect': '0',
  'cross-node-share': '0.3',
  'shared-retained-index': '0',
}

const plan = (flags: Readonly<Record<string, string>> = {}): CapacityPlan =>
  capacityPlan(new Map(Object.entries({ ...PLAIN, ...flags })))

/** Asserts equality within 0.5 %. */
function near(actual: number, expected: number): void {
  assert.ok(Math.abs(actual / expected - 1) < 0.005, `${actual} is not about ${expected}`)
}

describe('capacity arithmetic', () => {
  const records = constantsWith({
    'etcd.bytesPerRecordOnDisk': 150,
    'etcd.bytesPerRecordInMemory': 1000,
    'etcd.bytesPerLoggedClaim': 0,
  })

  it('sizes 10 million session records at 1.5 GB of etcd database and 10 GB of etcd memory', () => {
    const { databaseBytes, memoryBytes } = coordinationLoad(plan().workload, 'sticky', records)
    near(databaseBytes, 1.5e9)
    near(memoryBytes, 10e9)
  })

  it('bounds the memory of etcd’s Raft log', () => {
    const log = constantsWith({ 'etcd.bytesPerRecordInMemory': 0, 'etcd.bytesPerLoggedClaim': 500 })
    const bytes = (clients: string) => coordinationLoad(plan({ clients }).workload, 'sticky', log).memoryBytes
    assert.deepEqual(['100000', '10000000', '20000000'].map(bytes), [50e6, 900e6, 900e6])
  })

  it('charges replication CPU and network for QoS 1 messages to persistent sessions, and CPU for durable queues', () => {
    const constants = constantsWith(
      { 'copy.cpuUsPerMessageAlone': 30, 'copy.cpuUsPerRow': 10, 'copy.cpuUsPerMessage': 10 },
      0,
    )
    const usual = (flags: Record<string, string>) =>
      loadOf(
        plan({ clients: '12000000', 'churn-per-hour': '0', 'reconnect-minutes': '1000000', ...flags }),
        constants,
      ).profiles[0]!
    // 10,000 messages of 1,000 B per second per node.
    const [none, half] = [usual({}), usual({ 'acknowledged-share': '0.5' })]
    assert(none.processor.copies < 1e-5)
    // Each commit takes its first message, and the 60 that arrive in the next 12 ms. The costs are for two disks, and a write goes to three.
    near(half.processor.copies, 1.5 * (5000 / 61) * (30e-6 + 61 * 10e-6))
    const bytesEach = (half.traffic.bytesOut - none.traffic.bytesOut) / 5000
    assert(bytesEach > 2200 && bytesEach < 2400, String(bytesEach))
    assert.equal(usual({ 'acknowledged-share': '1', 'persistent-share': '0' }).processor.copies, 0)
    near(usual({ 'durable-per-second': '50000' }).processor.copies, 0.75)
  })

  it('calculates 11 GB of etcd history per hour for 20,000 rewrites per second of 150 B session records', () => {
    // With 20 nodes, 95 % of reconnects migrate their session. Choose the interval that gives 20,000 migrations per second.
    const workload = { ...plan().workload, reconnectMinutes: (10e6 * 0.95) / 20_000 / 60 }
    const { claimsPerSecond, historyBytesPerHour } = coordinationLoad(workload, 'hourly', records)
    near(claimsPerSecond, 20_000)
    near(historyBytesPerHour, 10.8e9)
  })

  it('limits the etcd history of a one-minute reconnect storm to one write per migrated session', () => {
    const { workload } = plan({ 'storm-minutes': '1', 'reconnect-minutes': '1000000' })
    const { historyBytes } = coordinationLoad(workload, 'storm', records)
    near(historyBytes, 10e6 * 0.95 * 150)
  })

  it('sizes the Bloom filter for 5 million wildcard-free filters at 2^26 bits, and the table of all peers at 20 × 8 MiB', () => {
    const { workload } = plan({ 'device-wildcards': '0', 'wildcard-share': '0', 'shared-share': '0' })
    const { exactFiltersPerNode, bits, tableBytes } = expectedStructures(workload)
    assert.equal(exactFiltersPerNode, 5_000_000)
    assert.equal(bits, 26)
    assert.equal(tableBytes, 20 * 8 * 2 ** 20)
  })

  it('calculates 2,800 connects per second for hourly reconnects, and 16,700 for one every ten minutes', () => {
    near(coordinationLoad(plan().workload, 'hourly', records).connectsPerSecond, 2778)
    near(coordinationLoad(plan().workload, 'storm', records).connectsPerSecond, 16_667)
  })

  it('needs no etcd claim when a client reconnects to the node that owns its persistent session', () => {
    assert.equal(coordinationLoad(plan().workload, 'sticky', records).claimsPerSecond, 0)
    const { workload } = plan({ 'persistent-share': '0' })
    const { claimsPerSecond, releasesPerSecond } = coordinationLoad(workload, 'sticky', records)
    near(claimsPerSecond, 2778)
    assert.equal(claimsPerSecond, releasesPerSecond)
  })

  it('migrates 19 in 20 sessions that reconnect to any of 20 nodes, regardless of the worker count', () => {
    for (const workers of ['1', '3']) {
      const { workload } = plan({ workers })
      near(coordinationLoad(workload, 'storm', records).movesPerSecond, 16_667 * 0.95)
    }
  })

  it('needs 50 s to claim the 500,000 sessions of a failed node at 10,000 claims per second, regardless of the worker count', () => {
    for (const workers of ['1', '4'])
      near(storeFigures(plan({ workers }).workload, 10_000).deathTakeoverSeconds, 50)
  })

  it('sizes 500,000 connections of 21 KB at 10.5 GB per node', () => {
    const asked = plan({ 'kernel-bytes-per-connection': '8000' })
    const constants = constantsWith({ 'node.bytesPerIdleClient': 13_000 })
    const { clients, kernel } = nodeMemory(asked, expectedStructures(asked.workload), constants)
    near(clients + kernel, 10.5e9)
  })

  it('reserves failover memory for a failed node’s offline sessions and for a share of its clients', () => {
    const memory = (flags: Record<string, string>) =>
      loadOf(
        plan({
          nodes: '5',
          clients: '5000000',
          'queueing-share': '0',
          'offline-session-bytes': '1000',
          ...flags,
        }),
        records,
      ).memory
    const offline = memory({ 'offline-share': '1' })
    assert.deepEqual([offline.offline, offline.clients, offline.kernel], [1e9, 0, 0])
    const routing = offline.remoteTable + offline.remotePatterns + offline.ownFilter + offline.durable
    near(offline.failover, 1e9 + routing + 1e9 / 4)
    const { clients, kernel, subscriptions, failover } = memory({ 'persistent-share': '0' })
    near(failover, routing + (clients + kernel + subscriptions) / 4)
  })

  it('calculates 67 Mbit/s inbound per node, plus 20 Mbit/s for forwards, at one 1 KB message per client per minute', () => {
    const structures = { ...expectedStructures(plan().workload), wastedPerMessage: 0 }
    const { publishes, forwards, bytesIn } = nodeTraffic(plan().workload, structures)
    near(publishes, 8333)
    near(forwards, 2500)
    near(bytesIn * 8, 66.7e6 + 20e6)
  })

  it('sizes disk per node at 500 MB for 50,000 session queues of ten 1 KB messages, and 2.5 GB for 500,000 sessions of 5 KB', () => {
    const constants = constantsWith({
      'disk.bytesPerQueuedMessage': 256,
      'disk.bytesPerSession': 500,
      'disk.bytesPerSubscription': 500,
    })
    const { queued, sessions } = nodeDisk(plan().workload, constants)
    near(queued ?? 0, 500e6)
    near(sessions ?? 0, 2.5e9)
  })

  it("sizes a node's disk at 800 B of payload per retained message when large payloads are on three of 20 nodes", () => {
    const constants = constantsWith({})
    const retained = (flags: Readonly<Record<string, string>>): number =>
      nodeDisk(plan(flags).workload, constants)['retained'] ?? 0
    const others = 10e6 * 120
    near(retained({}), 8e9 + others)
    near(retained({ nodes: '2', 'nodes-per-forward': '1' }), 33.5e9 + others)
    near(retained({ 'retained-large-bytes': '1024' }), 6.57e9 + others)
  })

  it('charges memory for the index entry of each retained message and for the caches, but not for payloads', () => {
    const constants = constantsWith({ 'node.bytesPerRetained': 300 })
    const retained = (flags: Readonly<Record<string, string>>): number => {
      const asked = plan(flags)
      return nodeMemory(asked, expectedStructures(asked.workload), constants).retained
    }
    near(retained({ 'retained-small-bytes': '900' }), 3e9 + (96 + 64) * 2 ** 20)
    near(retained({ nodes: '2', 'nodes-per-forward': '1' }), 3e9 + 96 * 2 ** 20)
  })

  it('charges most of the unbatched CPU cost for 2,500 forwards per second to 19 peers, and less for one peer', () => {
    const constants = constantsWith({
      'node.cpuUsPerForwardOutAlone': 40,
      'node.cpuUsPerForwardInAlone': 60,
      'mesh.cpuUsPerFrame': 2,
    })
    const forwards = (flags: Readonly<Record<string, string>>): number => {
      const structures = { ...expectedStructures(plan(flags).workload), wastedPerMessage: 0 }
      return loadOf(plan(flags), constants, structures).profiles[0]!.processor.forwards
    }
    const each = 2500 * 102e-6
    const toMany = forwards({})
    // A turn of 6 ms has 15 forwards, which go to about 10.4 of 19 peers.
    assert.ok(toMany < 0.71 * each && toMany > 0.69 * each, String(toMany))
    const toOne = forwards({ nodes: '2', clients: '1000000', 'distinct-share': '0.001' })
    assert.ok(toOne < 0.09 * each && toOne > 0.08 * each, String(toOne))
  })

  it('charges each durable queue to one node: CPU by message rate, disk by backlog, and a capped amount of memory', () => {
    const constants = constantsWith(
      {
        'queue.cpuUsPerAppended': 10,
        'queue.cpuUsPerDone': 15,
        'queue.bytesPerHadId': 100,
        'node.bytesPerQueuedMessage': 1000,
        'disk.bytesPerQueuedMessage': 256,
      },
      0,
    )
    const of = (durableQueues: number) => {
      const flags = { 'durable-per-second': '20000', 'durable-waiting': '10000000' }
      const asked = plan({ ...flags, 'durable-queues': String(durableQueues) })
      const { workload } = asked
      const cores = loadOf(asked, constants).profiles[0]!.processor.durable
      return [cores, durableDisk(workload, constants), durableMemory(workload, constants)] as const
    }
    const [one, twenty] = [of(1), of(20)]
    near(one[0], 20_000 * 25e-6)
    near(one[1], 10e9)
    near(one[2], 512 * 2000 + 65_536 * 100)
    near(twenty[0], 1000 * 25e-6)
    near(twenty[1], 0.5e9)
    near(twenty[2], one[2])
    // Per second, each of the 20 nodes takes 1,000 messages from publishers and 1,000 from its queue, and sends 19 in 20 to other nodes.
    near(durableHops(plan({ 'durable-per-second': '20000', 'durable-queues': '20' }).workload), 1900)
  })

  it('rates the etcd size as bad, warn or good depending on the quota', () => {
    const tight = plan({ 'etcd-quota-gb': '1.8', sizes: 'none' })
    const verdictOf = (quota: CapacityPlan): string | undefined =>
      loadOf(quota, records).resources.find(({ name }) => name === 'etcd size (sticky)')?.verdict
    assert.equal(verdictOf(tight), 'bad')
    assert.equal(verdictOf(plan({ 'etcd-quota-gb': '2' })), 'warn')
    assert.equal(verdictOf(plan({ 'etcd-quota-gb': '8' })), 'good')
  })

  it('treats each worker as a cluster member with its own core and indexes', () => {
    const [one, four] = ['1', '4'].map(workers =>
      loadOf(plan({ workers, 'cores-per-node': '4' }), shippedConstants),
    )
    const use = (load: typeof one, name: string): number =>
      load?.resources.find(resource => resource.name === name)?.use ?? assert.fail()
    const limit = (load: typeof one, name: string): number =>
      load?.resources.find(resource => resource.name === name)?.limit ?? assert.fail()
    assert.deepEqual([limit(four, 'main thread (storm)'), limit(four, 'processor (storm)')], [1, 0.9 * 4])
    near(use(four, 'filters in one index'), use(one, 'filters in one index') / 4)
    // Each worker indexes every retained message.
    assert(use(four, 'memory of retained messages') > 3 * use(one, 'memory of retained messages'))
    assert.throws(() => plan({ workers: '64' }), /--workers: a cluster has at most 1024 members, not 1280/)
  })
})
