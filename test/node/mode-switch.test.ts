import assert from 'node:assert/strict'
import type { SubscriptionMode, SwitchPhase } from '../../core/ports/subscription-mode.ts'
import { ClusterEventLog } from '../../src/node/events/cluster-event-log.ts'
import { ModeWorld, type ModeNode } from './support/mode-world.ts'

const PHASES: readonly SwitchPhase[] = ['write-both', 'compare', 'cut-over', 'stop-old']
const NODES = ['node-0', 'node-1', 'node-2']

/** Offset of the first filter hash in a delta (a batch of subscription changes) from a node with a six-byte name. */
const GOSSIP_HASH_AT = 1 + 1 + 8 + 8 + 1 + 6 + 4 + 4 + 1
const LOG_HASH_AT = 2 + 4 + GOSSIP_HASH_AT

/** Returns a copy with one bit flipped. */
function corrupted(bytes: Uint8Array, at: number): Uint8Array {
  const altered = bytes.slice()
  altered[at] = (altered[at] as number) ^ 1
  return altered
}

/** Corrupts the first hash of a delta. A delta without exact-filter changes is unchanged. */
function withCorruptHash(bytes: Uint8Array, at: number): Uint8Array {
  const exactCount = bytes[at - 2]
  return exactCount === 0 ? bytes : corrupted(bytes, at)
}

function other(mode: SubscriptionMode): SubscriptionMode {
  return mode === 'gossip' ? 'etcd' : 'gossip'
}

/** Starts three nodes in mode `from`, with subscription churn. */
async function switching(from: SubscriptionMode, seed = 1): Promise<[ModeWorld, readonly ModeNode[]]> {
  const world = new ModeWorld(seed, from)
  const nodes = await world.start(...NODES)
  world.hasChurn = true
  await world.advance(500)
  return [world, nodes]
}

async function assertMode(world: ModeWorld, mode: SubscriptionMode): Promise<void> {
  for (const node of world.live) assert.equal(node.mode.mode, mode)
  await world.assertConverged()
  assert.ok(world.checks > 10_000)
}

describe('Subscription modes (gossip and etcd) and the switch between them (phases: write-both, compare, cut-over, stop-old):', () => {
  it('etcd → gossip → etcd: both switches complete under subscription churn without a false negative in routing', async () => {
    const [world, [first, second]] = await switching('etcd')
    assert.ok(first !== undefined && second !== undefined)
    const published = (): number => world.nodes.reduce((sum, { gossip }) => sum + gossip.published, 0)
    assert.equal(published(), 0)
    await world.begin(first, 'gossip')
    assert.equal((await world.end()).last?.outcome, 'switched')
    await world.advance(1000)
    assert.ok(published() > 50)
    assert.deepEqual(world.routeKeys(), [])
    await world.begin(second, 'etcd')
    assert.equal((await world.end()).last?.outcome, 'switched')
    const before = published()
    await world.advance(3000)
    assert.equal(published(), before)
    assert.ok(second.exchange.feeds.stats.recordedDeltas > 50)
    await assertMode(world, 'etcd')
    // No node had to repair its view of a peer's interest.
    for (const { exchange } of world.nodes) assert.equal(exchange.stats.repairs, 0)
  }).timeout(60_000)

  it('a new cluster uses the configured mode, and a node that joins later uses the mode of the cluster', async () => {
    const world = new ModeWorld(1, 'etcd')
    const [first] = await world.start('node-0')
    assert.ok(first !== undefined)
    assert.equal(first.mode.mode, 'etcd')
    await world.begin(first, 'gossip')
    await world.end()
    const [late] = await world.start('node-1')
    assert.equal(late?.mode.mode, 'gossip')
    assert.deepEqual(await world.settled(first.request('gossip')), {
      isAccepted: true,
      isChange: false,
      epoch: first.mode.epoch,
    })
  })

  for (const from of ['gossip', 'etcd'] as const) {
    const to = other(from)

    for (const phase of PHASES) {
      it(`${from} → ${to}: a new leader continues the switch from the ${phase} phase`, async () => {
        const [world, [first]] = await switching(from)
        assert.ok(first !== undefined)
        first.hold(phase)
        await world.begin(first, to)
        await world.reach(phase)
        const leader = world.leader
        leader?.coordinator.leadership.resign()
        await world.until('another leads', () => world.leader !== undefined && world.leader !== leader)
        first.release()
        assert.equal((await world.end()).last?.outcome, 'switched')
        assert.notEqual(world.leader, leader)
        await assertMode(world, to)
      }).timeout(60_000)

      const fate = phase === 'stop-old' ? 'completes' : 'is aborted'
      for (const who of ['the leader', 'another node'] as const) {
        it(`${from} → ${to}: ${who} dies in the ${phase} phase, and the switch ${fate}`, async () => {
          const [world, [first]] = await switching(from)
          const isLeader = who === 'the leader'
          const victim = world.live.find(({ coordinator }) => coordinator.leadership.isLeading === isLeader)
          assert.ok(first !== undefined && victim !== undefined)
          victim.hold(phase)
          await world.begin(first, to)
          await world.reach(phase)
          await victim.kill()
          const { last } = await world.end()
          assert.equal(last?.outcome, phase === 'stop-old' ? 'switched' : 'aborted')
          assert.equal(
            last?.reason,
            phase === 'stop-old' ? undefined : `${victim.nodeId} left during ${phase}`,
          )
          await world.until('the dead node is no member', () => world.isWhole && world.leader !== undefined)
          await assertMode(world, phase === 'stop-old' ? to : from)
        }).timeout(60_000)
      }

      it(`${from} → ${to}: a node that joins in the ${phase} phase takes part in the switch`, async () => {
        const [world, [first]] = await switching(from)
        assert.ok(first !== undefined)
        first.hold(phase)
        await world.begin(first, to)
        await world.reach(phase)
        world.prepare = node => node.hold(phase)
        const [late] = await world.start('node-3')
        assert.equal(late?.mode.current?.phase, phase)
        // The switch waits for the new node.
        first.release()
        await world.advance(2000)
        assert.equal(first.mode.current?.phase, phase)
        late.release()
        assert.equal((await world.end()).last?.outcome, 'switched')
        late.subscribe('late/comer')
        await world.advance(500)
        for (const node of world.nodes.slice(0, 3))
          assert.ok(node.index.match('late/comer').includes('node-3'))
        await assertMode(world, to)
      }).timeout(60_000)
    }

    it(`${from} → ${to}: the switch continues after a coordination store outage in any phase`, async () => {
      const [world, nodes] = await switching(from)
      const [first] = nodes
      assert.ok(first !== undefined)
      first.hold('write-both')
      await world.begin(first, to)
      for (const phase of PHASES) {
        first.hold(phase)
        await world.reach(phase)
        for (const { store } of nodes) store.setContact('deaf')
        await world.advance(3000)
        for (const { store } of nodes) store.setContact('open')
        first.release()
      }
      assert.equal((await world.end()).last?.outcome, 'switched')
      await assertMode(world, to)
    }).timeout(60_000)

    it(`${from} → ${to}: a SUBACK barrier ends in time during a store outage, before the switch and in any phase`, async () => {
      const [world, nodes] = await switching(from)
      const first = nodes[0] ?? assert.fail()
      const assertBarrierEnds = async (phase: string): Promise<void> => {
        for (const { store } of nodes) store.setContact('deaf')
        let hasEnded = false
        first.subscribe(`outage/${phase}`)
        first.exchange.whenApplied('settled', 200, () => (hasEnded = true))
        await world.advance(300)
        assert.ok(hasEnded, phase)
        for (const { store } of nodes) store.setContact('open')
      }
      await assertBarrierEnds('before')
      first.hold('write-both')
      await world.begin(first, to)
      for (const phase of PHASES) {
        first.hold(phase)
        await world.reach(phase)
        await assertBarrierEnds(phase)
        first.release()
      }
    }).timeout(60_000)

    it(`${from} → ${to}: the switch completes under churn when every store request takes 400 ms`, async () => {
      const [world, nodes] = await switching(from)
      for (const { store } of nodes) store.answerDelayMs = 400
      await world.begin(nodes[0] ?? assert.fail(), to)
      assert.equal((await world.end()).last?.outcome, 'switched')
      await assertMode(world, to)
    }).timeout(60_000)

    it(`${from} → ${to}: exactly one peer reads the snapshot of each member`, async () => {
      const world = new ModeWorld(1, from)
      const nodes = await world.start(...NODES, 'node-3', 'node-4')
      await world.begin(nodes[0] ?? assert.fail(), to)
      assert.equal((await world.end()).last?.outcome, 'switched')
      const read = nodes.map(({ nodeId, store }) =>
        store.ranges
          .flatMap(prefix => /routes\/([^/]+)/.exec(prefix)?.[1] ?? [])
          .filter(owner => owner !== nodeId),
      )
      assert.deepEqual(read, [['node-1'], ['node-2'], ['node-3'], ['node-4'], ['node-0']])
    }).timeout(60_000)

    it(`${from} → ${to}: routes converge after every node loses its lease in the compare phase`, async () => {
      const [world, nodes] = await switching(from)
      const [first] = nodes
      assert.ok(first !== undefined)
      first.hold('compare')
      await world.begin(first, to)
      await world.reach('compare')
      for (const { store } of nodes) store.setContact('cut')
      await world.advance(20_000)
      for (const { store } of nodes) store.setContact('open')
      first.release()
      const { mode } = await world.end()
      await world.until('all are members again', () => world.isWhole && world.leader !== undefined)
      await assertMode(world, mode)
      if (mode === 'etcd') await world.until('all is written again', () => world.routeKeys().length >= 9)
    }).timeout(60_000)
  }

  it('gossip → etcd: a corrupt subscription change in the coordination store aborts the switch without losing a route', async () => {
    const [world, [first, second]] = await switching('gossip')
    assert.ok(first !== undefined && second !== undefined)
    second.store.alter = (key, value) => (key.includes('/d/') ? withCorruptHash(value, LOG_HASH_AT) : value)
    await world.begin(first, 'etcd')
    const { last, mode } = await world.end()
    assert.equal(mode, 'gossip')
    assert.match(last?.reason ?? '', /^node-[02]: mismatch for node-1: the feeds differ at sequence \d+$/)
    await assertMode(world, 'gossip')
    assert.deepEqual(world.routeKeys(), [])
    for (const { exchange } of world.nodes) assert.equal(exchange.stats.repairs, 0)
  }).timeout(60_000)

  it('gossip → etcd: a corrupt snapshot of a node’s interest aborts the switch', async () => {
    const [world, [first, second]] = await switching('gossip')
    assert.ok(first !== undefined && second !== undefined)
    world.hasChurn = false
    await world.advance(500)
    // A sparse Bloom filter segment (an `s/` record) is stored as a list of bit positions. This corrupts the last position.
    second.store.alter = (key, value) => (key.includes('/s/') ? corrupted(value, value.length - 1) : value)
    await world.begin(first, 'etcd')
    const { last } = await world.end()
    assert.match(last?.reason ?? '', /mismatch for node-1/)
    await world.assertConverged()
  }).timeout(60_000)

  it('etcd → gossip: a subscription change corrupted in gossip aborts the switch without losing a route', async () => {
    const [world, [first, second, third]] = await switching('etcd')
    assert.ok(first !== undefined && second !== undefined && third !== undefined)
    third.gossip.alter = message => withCorruptHash(message, GOSSIP_HASH_AT)
    await world.begin(first, 'gossip')
    const { last, mode } = await world.end()
    assert.equal(mode, 'etcd')
    assert.match(last?.reason ?? '', /^node-2: mismatch for node-[01]: /)
    await assertMode(world, 'etcd')
    for (const { exchange } of world.nodes) assert.equal(exchange.stats.repairs, 0)
  }).timeout(60_000)

  it('etcd → gossip: corrupt gossip is also detected by a node that does not read the origin’s snapshot', async () => {
    const [world, [first, , third]] = await switching('etcd')
    assert.ok(first !== undefined && third !== undefined)
    third.gossip.alter = message =>
      Buffer.from(message).includes('node-1') ? withCorruptHash(message, GOSSIP_HASH_AT) : message
    await world.begin(first, 'gossip')
    assert.match((await world.end()).last?.reason ?? '', /^node-2: mismatch for node-1: /)
    await assertMode(world, 'etcd')
  }).timeout(60_000)

  it('etcd → gossip: the switch completes on a nearly full store and deletes the records', async () => {
    const [world, nodes] = await switching('etcd')
    world.fill(0.9)
    await world.until('writes are paused', () => nodes.every(({ mode }) => mode.paused !== undefined), 45_000)
    await world.begin(nodes[0] ?? assert.fail(), 'gossip')
    assert.equal((await world.end()).last?.outcome, 'switched')
    await assertMode(world, 'gossip')
    assert.deepEqual(world.routeKeys(), [])
  }).timeout(60_000)

  it('in etcd mode, changes that a stalled watch withholds arrive over the link without a repair', async () => {
    const [world, nodes] = await switching('etcd')
    for (const { store } of nodes) store.silenceWatches()
    await world.advance(5000)
    await assertMode(world, 'etcd')
    for (const { exchange } of nodes) assert.equal(exchange.stats.repairs, 0)
  }).timeout(60_000)

  it('etcd → gossip: lost gossip messages do not abort the switch', async () => {
    const [world, [first, , third]] = await switching('etcd')
    assert.ok(first !== undefined && third !== undefined)
    let messages = 0
    third.gossip.alter = message => (++messages % 10 === 0 ? undefined : message)
    await world.begin(first, 'gossip')
    assert.equal((await world.end()).last?.outcome, 'switched')
  }).timeout(60_000)

  it('each switch appears in the cluster events, with the reason for an abort', async () => {
    const world = new ModeWorld()
    const [first, second] = await world.start(...NODES)
    assert.ok(first !== undefined && second !== undefined)
    const log = new ClusterEventLog(world.clock, second.logger)
    second.coordinator.mode.onRecord((record, before) => log.modeChanged(record, before))
    for (const [index, isStoreFull] of [true, false].entries()) {
      world.fill(isStoreFull ? 0.75 : 0, [second])
      await world.begin(first, 'etcd')
      await world.until('the switch ends', () => log.events.length >= 2 * (index + 1))
    }
    assert.deepEqual(
      log.events.map(({ event, nodeId, detail }) => `${event} ${nodeId} ${detail}`),
      [
        'mode-switching node-0 gossip → etcd',
        'mode-switch-aborted node-0 gossip → etcd: node-1: etcd reached 70 % of its quota',
        'mode-switching node-0 gossip → etcd',
        'mode-switched node-0 gossip → etcd',
      ],
    )
  })

  it('a switch to etcd is refused if it would exceed the quota, and is aborted when space runs out', async () => {
    const [world, [first]] = await switching('gossip')
    assert.ok(first !== undefined)
    world.service.quotaBytes = 400_000
    const refused = await world.settled(first.request('etcd'))
    assert.equal(!refused.isAccepted && refused.refusal, 'quota')
    const check = await world.settled(
      first.coordinator.mode.check('etcd', first.exchange.feeds.recordedBytes()),
    )
    assert.equal(check.refusal?.refusal, 'quota')
    world.service.quotaBytes = 100_000_000
    first.hold('compare')
    await world.begin(first, 'etcd')
    await world.reach('compare')
    world.fill(0.9)
    assert.match((await world.end()).last?.reason ?? '', /quota/)
    await assertMode(world, 'gossip')
  }).timeout(60_000)

  it('a different switch is refused while one is in progress, and a repeat of the same one is accepted', async () => {
    const [world, [first, second]] = await switching('gossip')
    assert.ok(first !== undefined && second !== undefined)
    await world.begin(first, 'etcd')
    const back = await world.settled(second.request('gossip'))
    assert.equal(!back.isAccepted && back.refusal, 'busy')
    assert.equal((await world.settled(second.request('etcd'))).isAccepted, true)
    assert.equal((await world.end()).last?.outcome, 'switched')
  }).timeout(60_000)

  it('a switch is aborted after a minute if a node does not take part', async () => {
    const [world, [first, second]] = await switching('gossip')
    assert.ok(first !== undefined && second !== undefined)
    world.hasChurn = false
    second.hold('write-both')
    await world.begin(first, 'etcd')
    const beganMs = world.clock.now()
    assert.equal((await world.end()).last?.reason, 'node-1 did not finish write-both within 60 s')
    assert.ok(world.clock.now() - beganMs >= 60_000)
  }).timeout(60_000)

  it('in etcd mode, subscriptions made during a coordination store outage propagate over the mesh links', async () => {
    const [world, [first, second]] = await switching('etcd')
    assert.ok(first !== undefined && second !== undefined)
    for (const { store } of world.nodes) store.setContact('cut')
    await world.advance(1000)
    first.subscribe('meanwhile/1')
    await world.until('the barrier is reached', () => first.promised.has('meanwhile/1'), 5000)
    assert.ok(second.index.match('meanwhile/1').includes('node-0'))
    await world.advance(2000)
    for (const { store } of world.nodes) store.setContact('open')
    await world.advance(10_000)
    await assertMode(world, 'etcd')
  }).timeout(60_000)

  it('in etcd mode, the cluster recovers after the route and mode keys are deleted from the coordination store', async () => {
    const [world] = await switching('etcd')
    for (const { key } of world.service.state.range('/grapevine/test/')) {
      if (!/\/(routes|settings\/mode)/.test(key)) continue
      await world.settled(
        world.service.connect().transact({ compare: [], success: [{ type: 'delete', key }], failure: [] }),
      )
    }
    await world.advance(12_000)
    assert.ok(world.routeKeys().filter(key => key.includes('/base/')).length === 3)
    await assertMode(world, 'etcd')
  }).timeout(60_000)

  it('every node shows which members have completed the current phase of a switch', async () => {
    const [world, [first, second]] = await switching('gossip')
    assert.ok(first !== undefined && second !== undefined)
    second.hold('write-both')
    await world.begin(first, 'etcd')
    await world.advance(1000)
    for (const { mode } of world.nodes) {
      assert.equal(mode.mode, 'gossip')
      const { from, to, phase, requestedBy, done, members } = mode.current ?? assert.fail('no switch')
      assert.deepEqual([from, to, phase, requestedBy], ['gossip', 'etcd', 'write-both', 'node-0'])
      assert.deepEqual([done, members], [['node-0', 'node-2'], NODES])
    }
  }).timeout(60_000)
})
