import assert from 'node:assert/strict'
import { capacityPlan, SHARED_INDEX_MESSAGES_MIN } from '../../../sim/capacity/capacity-plan.ts'
import { DIGESTS_PER_SECOND } from '../../../sim/capacity/mesh-load.ts'
import { clientsWhenFull, loadOf, retainedRateMax } from '../../../sim/capacity/resources.ts'
import type { ConstantName } from '../../../sim/constants/constants.ts'
import { parseConfig } from '../../../src/config/parse-config.ts'
import { constantsWith } from '../support/constants-with.ts'

const constants = constantsWith(
  {
    'node.cpuUsPerKeptAlone': 100,
    'node.bytesPerIdleClient': 5000,
    'tls.bytesPerNativeClient': 6000,
    'tls.bytesPerClient': 50_000,
    'tls.cpuUsPerHandshake': 2000,
    'etcd.bytesPerLoggedClaim': 0,
    'node.cpuUsPerClientSecond': 0.1,
  },
  20,
)

const plan = (flags: Record<string, string> = {}) =>
  capacityPlan(new Map(Object.entries({ workers: '4', 'cores-per-node': '4', ...flags })))

function sticky(flags?: Record<string, string>) {
  const { memory, profiles } = loadOf(plan(flags), constants)
  return { memory, ...(profiles[0] ?? assert.fail()) }
}

/** Returns how often per second a machine and its busiest worker perform an operation in a ten-minute storm. */
function stormRates(name: ConstantName, flags: Record<string, string> = {}): number[] {
  const { profiles } = loadOf(plan({ 'churn-per-hour': '0', ...flags }), constantsWith({ [name]: 1e6 }, 0))
  const { cores, mainThread } = profiles.find(({ profile }) => profile === 'return') ?? assert.fail()
  return [4 * cores.estimate, mainThread.estimate].map(Math.round)
}

describe('the capacity model of a device fleet', () => {
  it('repeats every filter of a returning client, unless it relies on its persistent session', () => {
    const filters = (flags?: Record<string, string>) => stormRates('node.cpuUsPerRepeatedFilter', flags)[0]
    assert.equal(filters(), 8333)
    assert.equal(filters({ 'resubscribe-share': '0' }), 0)
    assert.equal(filters({ 'resubscribe-share': '0', 'persistent-share': '0' }), 8333)
  })

  it('charges the first worker for all reads from a shared index, and for half of each lookup', () => {
    const unshared = { 'shared-retained-index': '0' }
    assert.deepEqual(stormRates('retained.cpuUsPerRead'), [833, 833])
    assert.deepEqual(stormRates('retained.cpuUsPerRead', unshared), [833, 208])
    assert.deepEqual(stormRates('retained.cpuUsPerSharedLookup'), [6250, 3125])
    assert.deepEqual(stormRates('retained.cpuUsPerSharedLookup', unshared), [0, 0])
  })

  it('moves the clients of a dedicated worker to the others, whose lookups all reach it', () => {
    const dedicated = { 'dedicated-index-worker': '1' }
    assert.deepEqual(stormRates('node.cpuUsPerRepeatedFilter', dedicated), [8333, 2778])
    assert.deepEqual(stormRates('retained.cpuUsPerRead', dedicated), [833, 833])
    assert.deepEqual(stormRates('retained.cpuUsPerSharedLookup', dedicated), [8333, 4167])
  })

  it('does not give a status the size of other retained messages', () => {
    const compacted = (bytes: string) =>
      stormRates('retained.cpuUsPerLevel', {
        'retained-updates-per-hour': '0',
        'retained-small-bytes': bytes,
      })
    assert.deepEqual(compacted('1000'), compacted('10'))
  })

  it('coalesces input only with many replicated writes', () => {
    const turns = (flags?: Record<string, string>) => stormRates('node.cpuUsPerTurn', flags)[1]
    // A turn of 6 ms is charged as thirteen.
    assert.deepEqual([turns(), turns({ 'persistent-share': '0' })], [Math.round(13_000 / 6), 1000])
  })

  it('gives a single node no forwards, replica or failover reserve', () => {
    const { profiles, memory } = loadOf(plan({ nodes: '1', workers: '1', clients: '50000' }), constants)
    for (const { cores, mesh } of profiles) {
      assert(Number.isFinite(cores.estimate))
      assert.equal(mesh.forwards.frames + mesh.copies.frames, 0)
    }
    assert.equal(memory.failover, 0)
  })

  it('includes TLS, QoS 1, replication and retained updates by default', () => {
    const { processor, memory, balancer } = sticky()
    for (const use of ['tls', 'kept', 'copies', 'retained', 'pings', 'wills', 'digests'] as const)
      assert(processor[use] > 0, use)
    assert.equal(memory.tls + memory.clients, 125_000 * 6000)
    assert.deepEqual(balancer, { cores: 0, memoryBytes: 0 })
  })

  it('charges a write for most acceptances if a worker has too many peers for frames to share one', () => {
    const ratio =
      sticky().mesh.forwards.remoteWrites / sticky({ 'acknowledged-share': '0' }).mesh.forwards.remoteWrites
    assert(ratio > 1.6 && ratio < 1.7, String(ratio))
  })

  it('charges a QoS 1 message the batched cost on a busy worker, and the full cost on a quiet one', () => {
    const { values } = constants
    const errorAt = (perMinute: number, name: 'node.cpuUsPerKept' | 'node.cpuUsPerKeptAlone') => {
      const { kept } = sticky({
        'publishes-per-minute': String(perMinute),
        'pings-per-minute': '0',
        'retained-reads-per-connect': '0',
      }).processor
      return Math.abs((kept * 1e6) / ((125_000 * perMinute) / 60) / values[name].value - 1)
    }
    assert(errorAt(1000, 'node.cpuUsPerKept') < 0.01)
    assert(errorAt(0.01, 'node.cpuUsPerKeptAlone') < 0.01)
  })

  it('charges the costs of Node’s TLS without the addon', () => {
    const { processor, memory } = sticky({ 'native-tls-share': '0' })
    assert.equal(memory.tls + memory.clients, 125_000 * 50_000)
    assert(processor.tls > sticky().processor.tls)
  })

  it('charges password hashes to the machine, but not to the main thread', () => {
    const { cores, mainThread } = sticky({ 'password-hash-us': '28800' })
    assert.equal((cores.estimate - sticky().cores.estimate).toFixed(3), '1.000')
    assert.deepEqual(mainThread, sticky().mainThread)
  })

  it('charges etcd for the wills of clean sessions only', () => {
    const bytes = (flags: Record<string, string>) => sticky(flags).coordination.memoryBytes
    assert.equal(bytes({}), bytes({ 'will-share': '0' }))
    assert.equal(bytes({ 'persistent-share': '0' }), 2 * bytes({}))
  })

  it('adds a retained will to each reconnect, and a status in the return profile', () => {
    const { profiles } = loadOf(plan({ workers: '1' }), constantsWith({ 'retained.cpuUsPerStored': 1e6 }, 0))
    assert.deepEqual(
      profiles.map(({ processor }) => Math.round(processor.retained)),
      [5556, 5556, 19_444, 5556, 36_111],
    )
  })

  it('keeps a worker’s rates with --bench-peers, but sends its frames over fewer links', () => {
    const { processor, mesh } = sticky({ 'bench-peers': '2' })
    assert.equal(processor.publishes, sticky().processor.publishes)
    assert(mesh.forwards.siblingWrites === 0 && mesh.forwards.remoteWrites < 2 / 2.25e-3)
  })

  it('assumes the default digest intervals and threshold for a shared index', () => {
    const { routing, retained } = parseConfig({ auth: { anonymous: true } })
    assert.equal(SHARED_INDEX_MESSAGES_MIN, retained.sharedIndexMessagesMin)
    assert.deepEqual(DIGESTS_PER_SECOND, {
      interest: 1000 / routing.digestIntervalMs,
      retained: 1000 / retained.digestIntervalMs,
    })
  })

  it('sends the subscription changes of a large cluster over one link per pair of machines', () => {
    const { gossip, relay } = sticky({ 'publishes-per-minute': '0' }).mesh
    assert.equal(gossip.remoteWrites, 0)
    assert(relay.remoteWrites > 19 * 45 && relay.remoteWrites <= 19 * 50, String(relay.remoteWrites))
    assert.equal(sticky({ workers: '1' }).processor.relay, 0)
  })

  it('counts one acknowledgement per machine for a relayed batch, and one per member without relays', () => {
    const framesPerBatchAndPeer = (workers: number): string => {
      const { gossip, mesh } = sticky({ workers: String(workers) })
      return (mesh.gossip.frames / gossip.batches / (20 * workers - 1)).toFixed(2)
    }
    assert.deepEqual([4, 1].map(framesPerBatchAndPeer), ['1.25', '2.00'])
  })

  it('charges a shared retained index to the first worker of each machine, or to all workers with only two machines', () => {
    const stored = (nodes: string) => {
      const { cores, mainThread } = loadOf(
        plan({ nodes, 'will-share': '0' }),
        constantsWith({ 'retained.cpuUsPerStored': 360 }, 0),
      ).profiles[0]!
      return [(4 * cores.estimate).toFixed(0), mainThread.estimate.toFixed(1)]
    }
    assert.deepEqual(
      [stored('20'), stored('2')],
      [
        ['1', '1.0'],
        ['4', '1.0'],
      ],
    )
  })

  it('divides the memory of a shared retained index among the workers', () => {
    const shared = { 'shared-retained-index': '1' }
    const saved = sticky({ 'shared-retained-index': '0' }).memory.retained - sticky(shared).memory.retained
    assert.equal(Math.round(saved / constants.values['node.bytesPerRetained'].value), 7.5e6)
  })

  it('charges offloaded TLS to the load balancers', () => {
    const { processor, memory, balancer } = sticky({ 'tls-offload-share': '1' })
    assert.deepEqual([processor.tls, memory.tls], [0, 0])
    assert(balancer.cores > 80 * sticky().processor.tls)
    assert.equal(balancer.memoryBytes, 10e6 * (32_768 + 2 * 8192))
  })

  it('migrates the sessions of TLS clients that miss their worker', () => {
    const moves = (flags?: Record<string, string>) => Math.round(sticky(flags).coordination.movesPerSecond)
    assert.deepEqual([moves(), moves({ workers: '1' }), moves({ 'tls-offload-share': '1' })], [278, 0, 0])
  })

  it('charges etcd for each member and for each migration', () => {
    const { values } = constants
    const idle = sticky({ 'worker-miss-share': '0', 'will-share': '0' }).coordination.cores
    assert.equal(idle, (80 * values['etcd.cpuUsPerMemberSecond'].value) / 1e6)
    assert.equal(
      Math.round(
        (1e6 * (sticky({ 'will-share': '0' }).coordination.cores - idle)) /
          values['etcd.cpuUsPerClaim'].value,
      ),
      278,
    )
  })

  it('finds the rate of retained updates that fills the busiest main thread', () => {
    const flags = {
      'publishes-per-minute': '0',
      'churn-per-hour': '0',
      'worker-miss-share': '0',
      'network-per-node-mbit': '100000',
    }
    const perHour = (retainedRateMax(plan(flags), constants) * 3600) / 10e6
    const { mainThread } = sticky({ ...flags, 'retained-updates-per-hour': String(perHour) })
    assert(Math.abs(mainThread.high - 1) < 0.01)
    assert.equal(retainedRateMax(plan({ 'publishes-per-minute': '100' }), constants), 0)
  })

  it('does not report false positives as exhausted while the Bloom filters can still grow', () => {
    assert((clientsWhenFull(plan(), constants).get('wasted forwards') ?? 0) > 20e6)
  })
})
