import assert from 'node:assert/strict'
import { PROPAGATION_BOUNDS } from '../../gossip/interest-stats.ts'
import type { AppliedLevel } from '../../core/ports/routing.ts'
import { InterestWorld } from './interest-harness.ts'
import type { InterestNode } from './interest-harness.ts'

describe('a route barrier (the wait until other members have applied a subscription change)', () => {
  let world: InterestWorld
  let nodes: InterestNode[]
  let a: InterestNode

  async function cluster(count: number): Promise<void> {
    nodes = Array.from({ length: count }, (_, i) => world.join(`node-${i}`, i + 1))
    a = nodes[0] as InterestNode
    await world.advance(100)
  }

  /** Starts a barrier on `a`. Returns an array that receives its outcome. */
  function barrier(level: AppliedLevel, timeoutMs = 400): boolean[] {
    const outcomes: boolean[] = []
    a.exchange.whenApplied(level, timeoutMs, isApplied => outcomes.push(isApplied))
    assert.deepEqual(outcomes, [], 'called back within the call')
    return outcomes
  }

  /** Sends a batch for concurrent barriers, so that the next one waits for the batch interval. */
  async function startBusyInterval(filter: string): Promise<void> {
    a.subscribe(filter)
    for (let i = 0; i < 2; i++) barrier('all', 100)
    await world.advance(1)
  }

  function deafen(...names: number[]): void {
    for (const name of names) (nodes[name] as InterestNode).gossip.loses = () => true
  }

  beforeEach(() => {
    world = new InterestWorld()
  })

  it('at level `all` is reached when every member has applied the change, and not before', async () => {
    await cluster(3)
    a.subscribe('new')
    const outcomes = barrier('all')
    while (outcomes.length === 0) await world.advance(1)
    assert.deepEqual(outcomes, [true])
    for (const node of nodes.slice(1)) assert.deepEqual(node.seen('node-0'), ['new'])
  })

  for (const level of ['settled', 'quorum', 'all'] as const) {
    it(`at level \`${level}\` starts its timeout when its own batch is sent`, async () => {
      world.batchIntervalMs = 300
      await cluster(2)
      await startBusyInterval('first batch')
      a.subscribe('second batch')
      const reached = barrier(level, 100)
      await world.advance(350)
      assert.deepEqual(reached, [true])
      deafen(1)
      await startBusyInterval('third batch')
      a.subscribe('fourth batch')
      const missed = barrier(level, 100)
      await world.advance(300)
      assert.deepEqual(missed, [])
      await world.advance(100)
      assert.deepEqual(missed, [false])
    })
  }

  it('waits for lagging members at level `all`, but only for a majority at level `quorum`', async () => {
    await cluster(5)
    deafen(3, 4)
    a.subscribe('new')
    const all = barrier('all')
    const quorum = barrier('quorum')
    await world.advance(100)
    assert.deepEqual([all, quorum], [[], [true]])
    await world.advance(400)
    assert.deepEqual([all, quorum], [[false], [true]])
    assert.equal(a.exchange.stats.barriersTimedOut, 1)
  })

  it('at level `settled` waits only for members that have a link to this node', async () => {
    await cluster(3)
    deafen(1, 2)
    await nodes[2]?.die() // still a member
    a.subscribe('new')
    const settled = barrier('settled', 5000)
    const all = barrier('all', 5000)
    await world.advance(100)
    assert.deepEqual([settled, all], [[], []])
    await world.advance(2500) // a digest has triggered a repair on the linked member
    assert.deepEqual([settled, all], [[true], []])
  })

  it('at level `settled` is reached at once on a node without links, even with unannounced changes', async () => {
    await cluster(2)
    await nodes[1]?.die() // still a member
    await world.advance(5)
    a.subscribe('first')
    a.subscribe('second')
    const outcomes = barrier('settled')
    await world.advance(0)
    assert.deepEqual(outcomes, [true])
  })

  it('at level `settled` still times out on a node that stops just after a suspension', async () => {
    await cluster(2)
    deafen(1)
    a.subscribe('new')
    await world.advance(1)
    a.exchange.expectLinks()
    a.exchange.stop()
    const outcomes = barrier('settled')
    await world.advance(500)
    assert.deepEqual(outcomes, [false])
  })

  it('at level `quorum` is not reached if exactly half of the members have applied the change', async () => {
    await cluster(4)
    deafen(2, 3)
    a.subscribe('new')
    const outcomes = barrier('quorum')
    await world.advance(100)
    assert.deepEqual(outcomes, [])
    await world.advance(2500) // a digest has triggered a repair, but too late
    assert.deepEqual(outcomes, [false])
  })

  it('is reached by a repair when gossip is lost', async () => {
    await cluster(3)
    deafen(1)
    a.subscribe('new')
    const outcomes = barrier('all', 5_000)
    await world.advance(2500)
    assert.deepEqual(outcomes, [true])
    assert.deepEqual(nodes[1]?.seen('node-0'), ['new'])
  })

  it('is not blocked by a member that leaves', async () => {
    await cluster(3)
    deafen(2)
    a.subscribe('new')
    const outcomes = barrier('all')
    await world.advance(100)
    assert.deepEqual(outcomes, [])
    world.leave(nodes[2] as InterestNode)
    await world.advance(1)
    assert.deepEqual(outcomes, [true])
  })

  it('treats unseen nodes (non-members that may still be routing) as lagging, which blocks `all` and can block `quorum`', async () => {
    await cluster(3)
    a.exchange.setUnseen(1)
    a.subscribe('new')
    const all = barrier('all', 5000)
    const quorum = barrier('quorum', 5000)
    await world.advance(100)
    assert.deepEqual([all, quorum], [[], [true]])
    const isApplied = (): boolean => a.exchange.isAppliedUpTo(world.clock.now())
    assert.equal(isApplied(), false)
    a.exchange.setUnseen(3)
    const missed = barrier('quorum')
    await world.advance(500)
    assert.deepEqual([all, missed], [[], [false]])
    a.exchange.setUnseen(0)
    await world.advance(1)
    assert.deepEqual(all, [true])
    assert.equal(isApplied(), true)
  })

  it('also waits for a member that joins while the barrier is pending', async () => {
    await cluster(2)
    a.subscribe('new')
    const outcomes = barrier('all', 5_000)
    const late = world.join('node-9', 9)
    // Without interest frames, the new member cannot synchronize.
    const onFrame = late.transport.frameListeners.get('interest') ?? assert.fail('no listener')
    late.transport.frameListeners.delete('interest')
    await world.advance(500)
    assert.deepEqual([nodes[1]?.seen('node-0'), late.seen('node-0'), outcomes], [['new'], undefined, []])
    late.transport.onFrame('interest', onFrame)
    while (outcomes.length === 0) await world.advance(1)
    assert.deepEqual(outcomes, [true])
    assert.deepEqual(late.seen('node-0'), ['new'])
  })

  it('is reached promptly when nothing changed or there are no peers', async () => {
    await cluster(2)
    const nothing = barrier('all')
    await world.advance(1)
    assert.deepEqual(nothing, [true])
    world = new InterestWorld()
    await cluster(1)
    a.subscribe('new')
    const alone = [barrier('all'), barrier('quorum')]
    await world.advance(50)
    assert.deepEqual(alone, [[true], [true]])
  })

  for (const [when, quietMs] of [
    ['on a node that was idle', 100],
    ['between two batches', 10],
  ] as const) {
    it(`is reached if the changes that it waits for cancel out ${when}`, async () => {
      await cluster(2)
      a.subscribe('kept')
      await world.advance(quietMs)
      a.unsubscribe('kept')
      const outcomes = [barrier('settled'), barrier('quorum'), barrier('all')]
      a.subscribe('kept')
      await world.advance(100)
      assert.deepEqual(outcomes, [[true], [true], [true]])
    })
  }

  it('can be queried with isAppliedUpTo(), which ignores changes made after the given time', async () => {
    await cluster(3)
    a.subscribe('old')
    const oldMs = world.clock.now()
    assert.equal(a.exchange.isAppliedUpTo(oldMs), false, 'before it was announced')
    await world.advance(100)
    deafen(1)
    a.subscribe('new')
    const newMs = world.clock.now()
    await world.advance(100)
    assert.deepEqual([a.exchange.isAppliedUpTo(oldMs), a.exchange.isAppliedUpTo(newMs)], [true, false])
    await world.advance(2500) // a digest has triggered a repair
    assert.equal(a.exchange.isAppliedUpTo(newMs), true)
  })

  it('is still not reached, according to isAppliedUpTo(), for a change that a member has missed for more than 1,024 batches', async () => {
    await cluster(2)
    deafen(1)
    nodes[1]?.transport.frameListeners.delete('interest')
    a.subscribe('missed')
    const missedMs = world.clock.now()
    for (let i = 0; i < 1100; i++) {
      await world.advance(100)
      a.subscribe(`later/${i}`)
    }
    assert.equal(a.exchange.isAppliedUpTo(missedMs), false)
  })

  it('waits for a new shared subscription and an unsubscribe to be applied', async () => {
    await cluster(2)
    a.subscribe('gone')
    await world.advance(50)
    a.unsubscribe('gone')
    a.share('g', 'jobs/+', 2)
    const outcomes = barrier('all')
    while (outcomes.length === 0) await world.advance(1)
    assert.deepEqual(outcomes, [true])
    assert.deepEqual(nodes[1]?.seen('node-0'), ['$share/g/jobs/+ × 2'])
  })

  it('has statistics of how long changes take to be applied on all members', async () => {
    await cluster(3)
    a.subscribe('fast')
    await world.advance(50)
    deafen(1)
    a.subscribe('slow')
    await world.advance(3000)
    const { spread, spreadMaxMs } = a.exchange.stats
    const spreadCounts = spread.read().counts
    assert.equal(
      spreadCounts.reduce((sum, count) => sum + count),
      2,
    )
    const within5Ms = spreadCounts.slice(0, PROPAGATION_BOUNDS.indexOf(0.005) + 1)
    assert.equal(
      within5Ms.reduce((sum, count) => sum + count),
      1,
    )
    assert.ok(spreadMaxMs > 500 && spreadMaxMs < 2500)
  })
})
