import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { RELAY_RETRY_MS, usesRelay } from '../../gossip/relay/machine-relay.ts'
import { writeAcknowledgement, writeEnvelope, type RelayedRecord } from '../../gossip/wire/envelope-codec.ts'
import {
  beginEnvelopes,
  decodeInterestFrame,
  encodeApplied,
  encodeRepairEnd,
  encodeStreamedDelta,
} from '../../gossip/wire/interest-frame-codec.ts'
import { exactDelta, InterestWorld, type InterestNode } from './interest-harness.ts'

/** A member's letter names its machine. Worker 1 is the relay: the oldest after the first worker. */
const IDS = ['a0', 'a1', 'a2', 'b0', 'b1', 'b2', 'c0', 'c1']

interface Sent {
  readonly from: string
  readonly to: string
  readonly type: string | undefined
  readonly records: readonly RelayedRecord[]
}

describe('Relaying of subscription changes between machines', () => {
  let world: InterestWorld
  let nodes: Map<string, InterestNode>
  let sent: Sent[]
  /** Selects frames that stay in `held` until the test sends them. */
  let isHeld: (frame: Sent) => boolean
  let held: (() => void)[]

  const node = (nodeId: string): InterestNode => nodes.get(nodeId)!
  const hopsOf = (wanted: string): string[] =>
    sent
      .filter(({ type }) => type === wanted)
      .map(({ from, to }) => `${from}>${to}`)
      .sort()
  const total = (counter: 'repairs' | 'rejected' | 'relayRetries'): number =>
    [...nodes.values()].reduce((sum, { exchange }) => sum + exchange.stats[counter], 0)

  /** Returns the number of members in each merged acknowledgement on a hop. */
  const mergedOn = (hop: string): number[] =>
    sent
      .filter(({ from, to }) => `${from}>${to}` === hop)
      .flatMap(({ records }) => records)
      .flatMap(record => (record.channel === 'applied' ? [record.members.length] : []))

  function join(from: string, incarnation: number): void {
    world.network.machines.set(from, from.charAt(0))
    nodes.set(from, world.join(from, incarnation))
    const { transport } = node(from)
    const send = transport.send.bind(transport)
    transport.send = (to, channel, frame) => {
      const decoded = decodeInterestFrame(frame)
      const record = {
        from,
        to,
        type: decoded?.type,
        records: decoded?.type === 'envelopes' ? decoded.envelopes : [],
      }
      if (transport.isUp(to)) sent.push(record)
      return isHeld(record) ? held.push(() => send(to, channel, frame)) > 0 : send(to, channel, frame)
    }
  }

  async function start(): Promise<void> {
    IDS.forEach((nodeId, i) => join(nodeId, i + 1))
    await world.advance(100)
    sent = []
  }

  /** Returns the barrier's outcome, and the peers that lack the route at that moment. */
  async function subscribe(nodeId: string, filter: string) {
    const results: { isApplied: boolean; lacking: string[] }[] = []
    node(nodeId).subscribe(filter)
    node(nodeId).exchange.whenApplied('settled', limits.settledMs, isApplied => {
      const lacking = IDS.filter(id => id !== nodeId && node(id).seen(nodeId)?.includes(filter) !== true)
      results.push({ isApplied, lacking })
    })
    while (results.length === 0) await world.advance(5)
    return results[0]
  }
  const confirmed = { isApplied: true, lacking: [] }

  async function inject(from: string, to: string, origin: string, frame: Uint8Array): Promise<void> {
    const writer = beginEnvelopes()
    const targets = [node(to).address.incarnation]
    writeEnvelope(writer, { channel: 'interest', origin: node(origin).address.incarnation, targets, frame })
    node(from).transport.send(to, 'interest', writer.bytes())
    await world.advance(1)
  }

  /** Sends `a0` an acknowledgement of its latest change, by way of `to`. */
  function injectMerged(from: string, to: string, nodeIds: readonly string[]): void {
    const writer = beginEnvelopes()
    const { address, exchange } = node('a0')
    const members = nodeIds.map(nodeId => node(nodeId).address.incarnation)
    writeAcknowledgement(writer, {
      channel: 'applied',
      target: address.incarnation,
      sequence: exchange.sequence,
      members,
    })
    node(from).transport.send(to, 'interest', writer.bytes())
  }

  async function release(): Promise<void> {
    isHeld = () => false
    for (const send of held.splice(0)) send()
    await world.advance(100)
  }

  beforeEach(() => {
    world = new InterestWorld()
    world.alwaysRelays = true
    nodes = new Map()
    sent = []
    held = []
    isHeld = () => false
  })

  it('sends the deltas of a machine, and their acknowledgements, in one frame per other machine', async () => {
    await start()
    node('a1').subscribe('x')
    node('a2').subscribe('y')
    assert.deepEqual(await subscribe('a0', 'z'), confirmed)
    await world.advance(500)
    assert.deepEqual([...hopsOf('delta'), ...hopsOf('applied')], [])
    assert.deepEqual(
      hopsOf('envelopes').filter(hop => hop[0] !== hop[3]),
      ['a1>b1', 'a1>c1', 'b1>a1', 'c1>a1'],
    )
  })

  it('merges the acknowledgements of a machine’s workers, and then those of all machines', async () => {
    await start()
    assert.deepEqual(await subscribe('a0', 'x'), confirmed)
    assert.deepEqual(['b1>a1', 'c1>a1', 'a1>a0'].map(mergedOn), [[3], [2], [1, 1, 5]])
  })

  it('does not merge the acknowledgements of different sequences', async () => {
    await start()
    node('b0').exchange.mayConfirm = (_, confirm) => {
      held.push(confirm)
      return false
    }
    await subscribe('a0', 'x')
    const firstAtMs = world.clock.now()
    const [confirmFirst] = held.splice(0)
    await world.advance(1)
    node('b2').exchange.mayConfirm = () => {
      confirmFirst!()
      return true
    }
    node('a0').subscribe('y')
    await world.advance(100)
    const { exchange } = node('a0')
    assert.deepEqual(
      [exchange.isAppliedUpTo(firstAtMs), exchange.isAppliedUpTo(world.clock.now())],
      [true, false],
    )
  })

  it('accepts a merged acknowledgement from another machine only for that machine’s members', async () => {
    await start()
    for (const nodeId of ['b0', 'c0']) node(nodeId).exchange.mayConfirm = () => false
    await subscribe('a0', 'x')
    const isApplied = (): boolean => node('a0').exchange.isAppliedUpTo(world.clock.now())
    injectMerged('b1', 'a1', ['b0', 'c0'])
    await world.advance(30)
    assert.equal(isApplied(), false)
    injectMerged('c1', 'a1', ['c0'])
    await world.advance(30)
    assert.equal(isApplied(), true)
  })

  it('splits acknowledgements that together name more members than a record can hold', async () => {
    await start()
    const repeated = Array<string>(40_000).fill('b0')
    injectMerged('b1', 'a1', repeated)
    injectMerged('b1', 'a1', repeated)
    await world.advance(30)
    assert.deepEqual(mergedOn('a1>a0'), [40_000, 40_000])
  })

  for (const relay of ['a1', 'b1']) {
    it(`reaches all healthy peers before SUBACK while relay ${relay} stalls, and ignores its late frames`, async () => {
      await start()
      isHeld = ({ from }) => from === relay
      assert.deepEqual(await subscribe('a0', 'x'), { isApplied: false, lacking: [] })
      node('a0').unsubscribe('x')
      await subscribe('a0', 'y')
      await release()
      assert.deepEqual([node('b0').seen('a0'), total('repairs'), total('rejected')], [['y'], 0, 0])
    })

    it(`replaces relay ${relay} when it crashes with a delta, without a repair`, async () => {
      await start()
      node('a0').subscribe('x')
      isHeld = ({ from }) => from === relay
      await world.advance(30)
      await node(relay).die()
      await world.advance(5)
      assert.deepEqual(await subscribe('a0', 'y'), { isApplied: true, lacking: [relay] })
      await world.advance(500)
      sent = []
      assert.deepEqual(await subscribe('a0', 'z'), { isApplied: true, lacking: [relay] })
      assert.deepEqual([hopsOf('delta'), total('repairs')], [[], 0])
    })
  }

  for (const [hop, repeated] of [
    ['a1>b1', ['a0>b0', 'a0>b1', 'a0>b2']],
    ['b1>a1', ['a0>b0', 'a0>b1', 'a0>b2']],
    ['b2>b1', ['a0>b2']],
  ] as const) {
    it(`uses direct links only to the affected peers while ${hop} is blocked`, async () => {
      await start()
      isHeld = ({ from, to }) => `${from}>${to}` === hop
      assert.deepEqual(await subscribe('a0', 'x'), confirmed)
      assert.deepEqual([hopsOf('delta'), total('relayRetries')], [repeated, repeated.length])
    })
  }

  it('streams a large delta', async () => {
    await start()
    assert.deepEqual(await subscribe('a0', `${'x'.repeat(65_000)}/#`), confirmed)
    assert.deepEqual(hopsOf('envelopes'), [])
  })

  it('sends unacknowledged deltas directly when the origin stops', async () => {
    await start()
    node('a0').subscribe('x')
    await world.advance(1)
    await node('a0').die()
    await world.advance(100)
    assert.deepEqual(node('b0').seen('a0'), ['x'])
  })

  it('does not acknowledge before the matching retained messages are stored', async () => {
    await start()
    node('b0').exchange.mayConfirm = (_, confirm) => {
      held.push(confirm)
      return false
    }
    assert.deepEqual(await subscribe('a0', 'x'), { isApplied: false, lacking: [] })
    await release()
    assert.ok(node('a0').exchange.isAppliedUpTo(world.clock.now()))
  })

  it('drops delayed frames from and to a previous incarnation', async () => {
    await start()
    isHeld = ({ from, to }) => from === 'a1' && to === 'b1'
    await subscribe('a0', 'x')
    await subscribe('b0', 'y')
    for (const [i, nodeId] of ['a0', 'b0'].entries()) {
      await node(nodeId).die()
      join(nodeId, 20 + i)
    }
    await world.advance(100)
    await release()
    assert.deepEqual([node('b2').seen('a0'), total('rejected')], [[], 0])
  })

  it('does not accept a relayed acknowledgement as the confirmation of a new link', async () => {
    await start()
    isHeld = ({ type }) => type === 'applied'
    node('a0').transport.disconnect('b0')
    await world.advance(100)
    injectMerged('a1', 'a0', ['b0'])
    await inject('a1', 'a0', 'b0', encodeApplied(1, 0))
    assert.equal(node('a0').exchange.isKnownTo('b0'), false)
    await release()
    assert.equal(node('a0').exchange.isKnownTo('b0'), true)
  })

  it('accepts a frame only from its origin’s machine or its own, and only if it may be relayed', async () => {
    await start()
    world.mention('x')
    const delta = encodeStreamedDelta(exactDelta('a0', 1, 1, ['x']))
    await inject('c1', 'b1', 'a0', delta)
    assert.deepEqual(node('b1').seen('a0'), [])
    await inject('a1', 'b1', 'a0', delta)
    assert.deepEqual([node('b1').seen('a0'), total('rejected')], [['x'], 0])
    await inject('a1', 'b1', 'a0', beginEnvelopes().bytes())
    await inject('a1', 'b1', 'a2', encodeRepairEnd())
    assert.equal(total('rejected'), 2)
  })

  it('relays in a large cluster only while it is busy', async () => {
    world.alwaysRelays = false
    await start()
    const { exchange, gossip } = node('a0')
    const unlinked = Array.from({ length: limits.relayMembersMin - IDS.length }, (_, i) => ({
      nodeId: `d${i}`,
      incarnation: 100 + i,
      peerId: `d${i}`,
      addresses: ['d'],
    }))
    exchange.setMembers([...IDS.filter(id => id !== 'a0').map(id => node(id).address), ...unlinked])
    for (let i = 1; i <= 110; i++) gossip.forge(exactDelta('d0', 100, i, ['d']), 'd0')
    assert.deepEqual(await subscribe('a0', 'busy'), confirmed)
    await world.advance(RELAY_RETRY_MS)
    assert.deepEqual(await subscribe('a0', 'quiet'), confirmed)
    assert.deepEqual([exchange.stats.deltasRelayed, exchange.stats.deltasSent], [7, 1])
  })

  for (const [when, intervalMs, changesPerPeer, batches] of [
    ['at about 8,000 changes per second', 20, 43, [1]],
    ['in a reconnect storm', 100, 60, [1]],
    ['under sustained churn', 100, 1, [90, 90, 90, 90, 90]],
    ['after a large batch', 200, 1, [150]],
  ] as const) {
    it(`batches the changes for 200 peers for ${intervalMs} ms ${when}`, async () => {
      world.alwaysRelays = false
      await start()
      const { exchange, gossip } = node('a0')
      const unlinked = Array.from({ length: 201 - IDS.length }, (_, i) => ({
        nodeId: `d${i}`,
        incarnation: 100 + i,
        peerId: `d${i}`,
        addresses: ['d'],
      }))
      exchange.setMembers([...IDS.filter(id => id !== 'a0').map(id => node(id).address), ...unlinked])
      const filters = Array.from({ length: changesPerPeer }, (_, i) => `d/${i}`)
      for (const { nodeId, incarnation } of unlinked)
        gossip.forge(exactDelta(nodeId, incarnation, 1, filters), nodeId)
      const msUntilSent = async (changes: number): Promise<number> => {
        const { sequence } = exchange
        const startMs = world.clock.now()
        for (let i = 0; i < changes; i++) node('a0').subscribe(`x/${sequence + i}`)
        await world.advance(0)
        while (exchange.sequence === sequence) await world.advance(1)
        return world.clock.now() - startMs
      }
      for (const changes of batches) await msUntilSent(changes)
      assert.equal(await msUntilSent(1), intervalMs)
    })
  }

  it('does not relay in a small cluster, on one machine, or without workers', () => {
    assert.deepEqual(
      [usesRelay(3, 8), usesRelay(1, 64), usesRelay(64, 1), usesRelay(20, 2)],
      [false, false, false, true],
    )
  })
})
