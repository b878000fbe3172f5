import assert from 'node:assert/strict'
import { LEVEL_SHIFT } from '../../core/capabilities.ts'
import { limits } from '../../core/limits.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { exactDelta } from './interest-harness.ts'
import { SharingWorld } from './sharing-world.ts'

const CONFIRMED = { isApplied: true, lacking: [] }
const ONE_MACHINE = ['a0', 'a1', 'a2', 'a3']
const TWO_MACHINES = [...ONE_MACHINE, 'b0', 'b1', 'b2']

describe('Bloom filters that the workers of a machine share', () => {
  let world: SharingWorld

  const others = (nodeId: string): string[] => [...world.members.keys()].filter(id => id !== nodeId)

  /** Subscribes on every member often enough for the cluster to stop gossiping. */
  async function churn(durationMs: number, nodeIds = [...world.members.keys()]): Promise<void> {
    for (let ms = 0; ms < durationMs; ms += 20) {
      for (const nodeId of nodeIds) world.node(nodeId).subscribe(`churn/${nodeId}/${world.clock.now()}`)
      await world.advance(20)
    }
  }

  /** Subscribes on a0 while the relay takes 400 ms to respond. Returns the barrier's outcome. */
  async function subscribeSlowly(filter: string): Promise<boolean | undefined> {
    let isApplied: boolean | undefined
    world.stall('a1')
    world.node('a0').subscribe(filter)
    world.node('a0').exchange.whenApplied('settled', limits.settledMs, result => (isApplied = result))
    await world.advance(400)
    world.resume('a1')
    await world.advance(10)
    return isApplied
  }

  beforeEach(() => {
    world = new SharingWorld()
  })

  it('exist only on the relay of each machine', async () => {
    await world.start(...TWO_MACHINES)
    assert.deepEqual(world.loans(), { a0: 6, a1: 0, a2: 6, a3: 6, b0: 6, b1: 0, b2: 6 })
    const holders = TWO_MACHINES.filter(id => world.node(id).index.inner.tableBytes > 0)
    assert.deepEqual(holders, ['a1', 'b1'])
  })

  it('take a subscription to the relay alone, and withdraw it again', async () => {
    await world.start(...ONE_MACHINE)
    assert.deepEqual(await world.subscribe('a0', 'x'), CONFIRMED)
    assert.deepEqual(world.deltaReceivers(), ['a1'])
    assert.equal(
      world
        .node('a2')
        .exchange.status()
        .find(({ nodeId }) => nodeId === 'a0')?.filters,
      1,
    )
    world.node('a0').unsubscribe('x')
    await world.advance(5000)
    assert.deepEqual(world.lacking('a0', 'x'), others('a0'))
    assert.deepEqual([world.deltaReceivers(), world.total('repairs')], [['a1'], 0])
  })

  it('take a subscription of the relay to nobody', async () => {
    await world.start(...ONE_MACHINE)
    assert.deepEqual(await world.subscribe('a1', 'x'), CONFIRMED)
    assert.deepEqual(world.deltaReceivers(), [])
  })

  for (const alwaysRelays of [false, true])
    it(`take a busy cluster's changes to one worker per machine, ${alwaysRelays ? 'with' : 'without'} active relays`, async () => {
      world.alwaysRelays = alwaysRelays
      await world.start(...TWO_MACHINES)
      await churn(3000)
      const gossiped = world.total('deltasSent')
      world.sent = []
      await churn(5000)
      assert.deepEqual(await world.subscribe('a2', 'x'), CONFIRMED)
      assert.deepEqual(world.deltaReceivers(), ['a1', 'b1'])
      assert.equal(world.total('deltasSent'), gossiped, 'the borrowers still see that the cluster is busy')
      assert.equal(world.total('repairs') + world.total('relayRetries'), 0)
    })

  it('leave patterns to each worker, which needs no repair for the changes that it was spared', async () => {
    await world.start(...ONE_MACHINE)
    for (let round = 0; round < 3; round++) {
      assert.deepEqual(await world.subscribe('a0', `exact/${round}`), CONFIRMED)
      assert.deepEqual(await world.subscribe('a0', `wild/${round}/#`, `wild/${round}/x`), CONFIRMED)
    }
    await world.advance(5000)
    assert.deepEqual([world.total('repairs'), world.total('deltasCovered')], [0, 6])
  })

  it('do not confirm a later subscription for a worker that lacks an earlier pattern', async () => {
    await world.start(...ONE_MACHINE)
    world.stall('a2')
    assert.deepEqual(await world.subscribe('a0', 'wild/#', 'wild/x'), { isApplied: false, lacking: ['a2'] })
    assert.equal((await world.subscribe('a0', 'x')).isApplied, false)
  })

  it('apply a large delta that has overtaken a covered one, without a repair and without waiting for a retry', async () => {
    await world.start(...ONE_MACHINE)
    for (let round = 0; round < 10; round++) await subscribeSlowly(`slow/${round}`)
    world.stall('a1')
    world.node('a0').subscribe('x')
    await world.advance(25)
    for (let i = 0; i < 1000; i++) world.node('a0').subscribe(`many/${i}`)
    await world.advance(500)
    world.resume('a1')
    await world.advance(10)
    assert.deepEqual(
      world
        .node('a2')
        .exchange.status()
        .find(({ nodeId }) => nodeId === 'a0')?.sequence,
      1011,
    )
    assert.equal(world.total('repairs'), 0)
  })

  it('work while the relay is stalled, without forwarding other topics', async () => {
    await world.start(...ONE_MACHINE)
    world.stall('a1')
    assert.deepEqual((await world.subscribe('a0', 'x')).lacking, ['a1'])
    assert.deepEqual(world.lacking('a0', 'y'), others('a0'))
    world.resume('a1')
    await world.advance(10)
    await world.keepRouting('a0', 'x', 100)
    world.node('a0').unsubscribe('x')
    await world.advance(100)
    assert.deepEqual(world.lacking('a0', 'x'), others('a0'))
  })

  it('are not bypassed while the relay is slow, and a barrier then waits for it', async () => {
    await world.start(...ONE_MACHINE)
    for (let round = 0; round < 10; round++) await subscribeSlowly(`slow/${round}`)
    world.sent = []
    assert.equal(await subscribeSlowly('x'), true)
    assert.deepEqual(world.deltaReceivers(), ['a1'])
  })

  it('give way to private copies if the relay stays far behind, and return afterwards', async () => {
    await world.start(...ONE_MACHINE)
    const filters = Array.from({ length: 60_000 }, (_, i) => `many/${i}`)
    // The Bloom filter grows first, so that it is not rebuilt in the stall.
    for (const filter of filters) world.node('a0').subscribe(`first/${filter}`)
    for (const filter of filters.slice(0, 10_000)) world.node('a0').subscribe(`second/${filter}`)
    await world.advance(5000)
    world.stall('a1')
    for (const filter of filters) world.node('a0').subscribe(filter)
    await world.advance(1000)
    assert.equal(world.loans()['a2'], 2)
    assert.deepEqual(
      [world.lacking('a0', 'many/59999'), world.lacking('a0', 'other')],
      [['a1'], others('a0')],
    )
    world.resume('a1')
    await world.advance(3000)
    assert.equal(world.loans()['a2'], 3)
  })

  it('move to another worker when the relay dies, without a gap in the routes or a transfer of whole filters', async () => {
    await world.start(...TWO_MACHINES)
    await world.subscribe('b0', 'x')
    const segments = world.total('segmentsReceived') - world.node('a1').exchange.stats.segmentsReceived
    await world.kill('a1')
    await world.keepRouting('b0', 'x', 10)
    assert.deepEqual(await world.subscribe('a0', 'y'), CONFIRMED)
    await world.keepRouting('b0', 'x', 2000)
    assert.deepEqual(world.loans(), { a0: 5, a2: 0, a3: 5, b0: 5, b1: 0, b2: 5 })
    assert.ok(world.total('segmentsReceived') <= segments + 1, 'only the segment of y can differ')
    world.sent = []
    assert.deepEqual(await world.subscribe('a0', 'z'), CONFIRMED)
    assert.deepEqual(world.deltaReceivers(), ['a2'])
  })

  it('keep the changes that the old relay has written and the new one lacks', async () => {
    await world.start(...ONE_MACHINE, 'b0')
    for (const nodeId of ['a1', 'a3']) world.node(nodeId).clock.stop()
    // An id that sorts first makes a0 the oldest of the other workers.
    await world.start('a')
    world.stall('a0')
    world.node('a3').gossip.loses = () => true
    world.node('b0').subscribe('x')
    await world.advance(10)
    world.node('a3').clock.continue()
    for (let ms = 0; ms < 200; ms++) {
      assert.ok(world.node('a3').index.match('x').includes('b0'), `after ${ms} ms`)
      await world.advance(1)
    }
  })

  it('stay intact for a stalled worker while the relay lends others', async () => {
    await world.start(...ONE_MACHINE)
    await world.subscribe('a0', 'x')
    const { index, exchange, clock } = world.node('a2')
    world.stall('a2')
    clock.stop()
    for (let i = 0; i < 5000; i++) world.node('a0').subscribe(`grow/${i}`)
    await world.advance(1000)
    await world.start('b0')
    world.node('a0').subscribe('later')
    await world.advance(100)
    assert.ok(index.match('x').includes('a0'))
    assert.equal(exchange.status().find(({ nodeId }) => nodeId === 'a0')?.filters, 5001)
  })

  it('cause no repair when a worker reads digests that are older than its routes', async () => {
    await world.start(...ONE_MACHINE)
    world.stall('a2')
    await churn(4000, ['a0'])
    world.resume('a2')
    await world.advance(2000)
    assert.equal(world.total('repairs'), 0)
  })

  it('are shared again after a rebuild, and free the memory of the old size', async () => {
    await world.start(...ONE_MACHINE)
    const before = world.memory.bytes
    await world.subscribe('a0', 'x')
    for (const nodeId of ONE_MACHINE)
      for (let i = 0; i < 3000; i++) world.node(nodeId).subscribe(`${nodeId}/${i}`)
    await world.keepRouting('a0', 'x', 2000)
    assert.deepEqual(world.loans(), { a0: 3, a1: 0, a2: 3, a3: 3 })
    assert.equal(world.memory.bytes - before, (4 * (2 ** 16 - 2 ** 15)) / 8)
    assert.deepEqual([world.lacking('a1', 'a1/2999'), world.lacking('a1', 'other')], [[], others('a1')])
  })

  it('reuse the memory that a killed worker was reading', async () => {
    await world.start(...ONE_MACHINE)
    const before = world.memory.bytes
    for (let round = 0; round < 10; round++) {
      await world.kill('a2')
      await world.start('a2')
    }
    assert.equal(world.memory.bytes, before)
  })

  it('are not transferred to a borrower that doubts its routes', async () => {
    await world.start(...TWO_MACHINES)
    await world.subscribe('b0', 'x')
    const segments = world.total('segmentsReceived')
    world.node('a2').exchange.markStale()
    await world.keepRouting('b0', 'x', 100)
    assert.deepEqual(world.node('a2').exchange.missing, [])
    assert.deepEqual([world.loans()['a2'], world.total('segmentsReceived')], [6, segments])
    assert.deepEqual(world.node('a2').index.match('other'), [])
  })

  it('match every topic after a repair that is ahead of the relay', async () => {
    await world.start(...ONE_MACHINE, 'b0')
    world.stall('a1')
    world.node('a2').gossip.loses = () => true
    world.node('b0').subscribe('x')
    await world.advance(10)
    world.node('a2').exchange.markStale()
    for (let ms = 0; ms < 200; ms++) {
      assert.ok(world.node('a2').index.match('x').includes('b0'), `after ${ms} ms`)
      await world.advance(1)
    }
    assert.ok(!world.node('a2').index.match('other').includes('b0'))
  })

  it('keep the hashes of an evicted summary until every worker has the filters as text', async () => {
    await world.start(...ONE_MACHINE)
    const origin = world.node('a0')
    const verbatim = limits.verbatimWildcardsPerShapeMax
    const subscribeShape = (levels: number, count: number): void => {
      for (let i = 0; i < count; i++) origin.subscribe(`${'s/'.repeat(levels)}${i}/#`)
    }
    subscribeShape(1, verbatim + 1)
    for (let levels = 2; levels <= limits.wildcardShapesMax; levels++) subscribeShape(levels, verbatim + 5)
    await world.advance(2000)
    world.stall('a2')
    subscribeShape(40, 4 * verbatim)
    await world.keepRouting('a0', `s/${verbatim}/x`, 500)
    const { filters } = world
      .node('a1')
      .exchange.status()
      .find(({ nodeId }) => nodeId === 'a0')!
    assert.equal(filters, origin.filters.size + 1, 'one filter is announced in both forms')
    world.resume('a2')
    await world.keepRouting('a0', `s/${verbatim}/x`, 500)
    assert.equal(
      world
        .node('a1')
        .exchange.status()
        .find(({ nodeId }) => nodeId === 'a0')?.filters,
      origin.filters.size,
    )
  })

  it('recover from a forged delta that the relay has covered', async () => {
    await world.start(...ONE_MACHINE)
    const { address, transport } = world.node('a0')
    const forged = Uint8Array.of(2, 8, ...exactDelta('a0', address.incarnation, 1, ['f1', 'f2', 'f3']))
    world.node('a0').exchange.relay.request(['a1', 'a2', 'a3'], 'interest', forged, () => undefined)
    await world.advance(40_000)
    assert.ok(transport.isUp('a1'))
    assert.deepEqual(await world.subscribe('a0', 'x'), CONFIRMED)
    assert.deepEqual(world.lacking('a0', 'f1'), others('a0'))
  })

  it('stay private if the system refuses shared memory', async () => {
    world.memoryOf = () => ({ create: () => undefined, open: () => undefined })
    await world.start(...ONE_MACHINE)
    assert.deepEqual(await world.subscribe('a0', 'x'), CONFIRMED)
    assert.deepEqual(world.loans(), { a0: 0, a1: 0, a2: 0, a3: 0 })
    assert.equal(
      world.node('a1').logger.lines.filter(line => line.includes('cannot allocate shared memory')).length,
      1,
    )
  })

  it('are borrowed once a worker can map the memory', async () => {
    const { memoryOf } = world
    let isRefused = true
    world.memoryOf = (nodeId, process) => {
      const memory = memoryOf(nodeId, process)!
      return { ...memory, open: (id, byteLength) => (isRefused ? undefined : memory.open(id, byteLength)) }
    }
    await world.start(...ONE_MACHINE)
    isRefused = false
    await world.advance(2000)
    assert.deepEqual(world.loans(), { a0: 3, a1: 0, a2: 3, a3: 3 })
  })

  it('free the former control block of a worker that has left and returned', async () => {
    await world.start(...ONE_MACHINE)
    const before = world.memory.bytes
    await world.lapse('a2', 3000)
    await world.advance(10_000)
    assert.deepEqual([world.loans(), world.memory.bytes], [{ a0: 3, a1: 0, a2: 3, a3: 3 }, before])
  })

  it('exclude the members of release 0.7.0, which get every delta directly', async () => {
    const { memoryOf } = world
    world.memoryOf = (nodeId, process) => (nodeId.startsWith('b') ? undefined : memoryOf(nodeId, process))
    for (const nodeId of ['b0', 'b1', 'b2']) world.network.features.set(nodeId, 4 << LEVEL_SHIFT)
    await world.start(...TWO_MACHINES)
    assert.equal(world.loans()['a2'], 3)
    await churn(3000)
    world.sent = []
    assert.deepEqual(await world.subscribe('a2', 'x'), CONFIRMED)
    assert.deepEqual(
      world.sent.filter(({ to, frame }) => to.startsWith('b') && frame?.type === 'envelopes'),
      [],
    )
    assert.deepEqual(await world.subscribe('b2', 'y'), CONFIRMED)
  })

  for (let seed = 1; seed <= 4; seed++)
    it(`route every confirmed subscription through stalls, restarts and rebuilds (seed ${seed})`, async function () {
      this.timeout(60_000)
      const random = new SeededRandom(seed)
      const pick = <T>(items: readonly T[]): T => items[random.uint32() % items.length]!
      /** By topic, the subscriptions that all members have confirmed. */
      const confirmed = new Map<string, { nodeId: string; filter: string }>()
      world.alwaysRelays = seed % 2 === 0
      await world.start(...TWO_MACHINES)
      for (let step = 0; step < 400; step++) {
        const nodeId = pick(TWO_MACHINES)
        const node = world.node(nodeId)
        const roll = random.fraction()
        if (roll < 0.7) {
          const topic = `t/${step}/x`
          const filter = roll < 0.1 ? `t/${step}/#` : topic
          node.subscribe(filter)
          node.exchange.whenApplied(
            'all',
            5000,
            isApplied => isApplied && confirmed.set(topic, { nodeId, filter }),
          )
        } else if (roll < 0.85 && confirmed.size > 0) {
          const [topic, subscription] = pick([...confirmed])
          confirmed.delete(topic)
          world.node(subscription.nodeId).unsubscribe(subscription.filter)
        } else if (roll < 0.88) world.stall(nodeId)
        else if (roll < 0.885) node.exchange.markStale()
        else if (roll < 0.89) node.transport.disconnect(pick(others(nodeId)))
        else if (roll < 0.895) for (let i = 0; i < 2500; i++) node.subscribe(`grow/${step}/${i}`)
        else if (roll < 0.905) {
          await world.kill(nodeId)
          world.add(nodeId)
          for (const [topic, subscription] of confirmed)
            if (subscription.nodeId === nodeId) confirmed.delete(topic)
        } else for (const id of TWO_MACHINES) world.resume(id)
        await world.advance(pick([0, 1, 1, 3, 10, 50]))
        for (const [topic, { nodeId: subscriber }] of [...confirmed].slice(step % 20 === 0 ? 0 : -10))
          assert.deepEqual(world.lacking(subscriber, topic), [], `${topic} at step ${step}`)
      }
      for (const id of TWO_MACHINES) world.resume(id)
      await world.advance(10_000)
      assert.ok(confirmed.size > 20 && world.total('deltasCovered') > 0)
      assert.equal(world.total('rejected'), 0)
      assert.deepEqual(Object.values(world.loans()).sort(), [0, 0, 6, 6, 6, 6, 6])
      for (const id of TWO_MACHINES) assert.deepEqual(world.node(id).index.match('other'), [])
    })
})
