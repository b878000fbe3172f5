import assert from 'node:assert/strict'
import type { MigrationOutcome } from '../../coordination/claims/session-outcome.ts'
import { TransferTail, type TailPorts } from '../../coordination/transfer/session-transfer-tail.ts'
import { TailTurns } from '../../coordination/transfer/tail-turns.ts'
import type { FencingToken } from '../../core/ids.ts'
import type { DepartingSessions } from '../../core/ports/session-ownership.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

const token = { epoch: 1, revision: 7 }

describe('TransferTail (messages that the old owner forwards after a session migration)', () => {
  let clock: VirtualClock
  let lookups: ((found: MigrationOutcome) => void)[]
  let askedNodes: string[]
  let isForgotten: boolean
  let tail: TransferTail
  let newTail: () => TransferTail
  let hasMore: boolean
  let messages: unknown[]
  let linkedNodes: Set<string>
  /** Callbacks that wait until the other nodes have flushed their messages for this node. */
  let flushes: ((unflushed: readonly string[]) => void)[]
  /** Store revision up to which this node has seen member joins. */
  let seenUpTo: number

  beforeEach(() => {
    clock = new VirtualClock()
    lookups = []
    askedNodes = []
    isForgotten = false
    hasMore = true
    messages = []
    linkedNodes = new Set()
    flushes = []
    seenUpTo = 100
    const find = (): Promise<MigrationOutcome> => new Promise(resolve => lookups.push(resolve))
    const ports = {
      channel: {
        piggybacking: { isBusy: () => false },
        sendParts: (to: string) => void askedNodes.push(to),
      },
      clock,
      timeline: clock,
      outcomes: { find, settle: find },
      turns: new TailTurns(),
      isLinked: (nodeId: string) => linkedNodes.has(nodeId),
      lastJoin: () => ({ epoch: 1, revision: 0 }),
      hasSeen: (join: FencingToken) => seenUpTo >= join.revision,
      timeoutFactor: () => 1,
      done: () => undefined,
    }
    const departures = {
      isLeaving: () => !isForgotten,
      tail: () => ({ messages, hasMore }),
      handedOver: () => undefined,
      tailStored: () => undefined,
      leaveGroups: () => undefined,
      whenFlushed: (heard: (unflushed: readonly string[]) => void) => void flushes.push(heard),
      withdraw: (_: string, _flushedAtMs: number, done: (watermarks: []) => void) =>
        clock.defer(() => done([])),
      forget: () => void (isForgotten = true),
    }
    newTail = () =>
      new TransferTail(
        ports as unknown as TailPorts,
        departures as unknown as DepartingSessions,
        { clientId: 's', token, position: 1 },
        'node-0',
      )
    tail = newTail()
    tail.run()
  })

  afterEach(() => tail.close())

  const refuse = (nodeId: string): void => {
    const from = { nodeId, incarnation: 1, peerId: '', addresses: [] }
    assert.ok(tail.onAnswer(from, { ...token, state: 'gone' }))
  }
  const answer = async (found: MigrationOutcome): Promise<void> => {
    for (const resolve of lookups.splice(0)) resolve(found)
    await clock.advance(0)
  }

  it('follows the session to its next owner, even after repeated refusals during a store outage', async () => {
    refuse('node-0')
    await clock.advance(1000)
    refuse('node-0')
    assert.equal(lookups.length, 2)
    await answer({ outcome: 'moved', to: 'node-2' })
    assert.equal(isForgotten, false)
    assert.equal(askedNodes.at(-1), 'node-2')
  })

  it('delays an empty frame briefly while the messages that follow a sent one are read from disk', async () => {
    const publication = { topic: 't', payload: Uint8Array.of(1), qos: 1, retain: false, publisher: '' }
    messages = [{ position: 1, qos: 1, retain: false, subscriptionIdentifiers: [], publication }]
    tail.run()
    messages = []
    askedNodes = []
    const from = { nodeId: 'node-0', incarnation: 1, peerId: '', addresses: [] }
    tail.onAnswer(from, { ...token, state: 'kept', position: 2, isRouted: false })
    await clock.advance(20)
    assert.deepEqual(askedNodes, [])
    await clock.advance(100)
    assert.deepEqual(askedNodes, ['node-0'])
  })

  it('waits for a `routed` frame (all nodes route to the new owner) if the new owner is linked, and polls after a timeout', async () => {
    tail.close()
    linkedNodes.add('node-0')
    askedNodes = []
    hasMore = false
    tail = newTail()
    tail.run()
    await clock.advance(500)
    assert.deepEqual([askedNodes, flushes.length], [[], 0])
    tail.onRouted('node-2', token)
    tail.onRouted('node-0', { ...token, revision: 99 })
    assert.equal(flushes.length, 0)
    tail.onRouted('node-0', token)
    for (const heard of flushes) heard([])
    await clock.advance(0)
    assert.deepEqual([askedNodes, flushes.length], [['node-0'], 1])
    tail.close()
    tail = newTail()
    tail.run()
    await clock.advance(1000)
    assert.deepEqual(askedNodes, ['node-0', 'node-0'])
  })

  it('does not ask other nodes to flush until it knows every member that the new owner has seen join', () => {
    const from = { nodeId: 'node-0', incarnation: 1, peerId: '', addresses: [] }
    const kept = { ...token, state: 'kept', position: 1, isRouted: true, end: 'more' }
    const lastJoin = { epoch: 1, revision: 101 }
    tail.onRouted('node-0', token, lastJoin)
    assert.ok(tail.onAnswer(from, { ...kept, lastJoin }))
    assert.equal(flushes.length, 0)
    seenUpTo = 101
    assert.ok(tail.onAnswer(from, { ...kept, lastJoin }))
    assert.equal(flushes.length, 1)
    assert.equal(tail.onAnswer(from, { ...kept, lastJoin: { epoch: 1 } }), false)
  })

  it('asks other nodes to flush at once if the new owner does not report the latest member join (lastJoin)', () => {
    tail.onRouted('node-0', token)
    assert.equal(flushes.length, 1)
  })

  it('polls the new owner again when told to retry later, even if the other nodes finished flushing during the first poll', async () => {
    tail.close()
    linkedNodes.add('node-0')
    hasMore = false
    tail = newTail()
    tail.run()
    await clock.advance(1000)
    tail.onRouted('node-0', token)
    for (const heard of flushes) heard([])
    askedNodes = []
    tail.onAnswer(
      { nodeId: 'node-0', incarnation: 1, peerId: '', addresses: [] },
      { ...token, state: 'later' },
    )
    await clock.advance(500)
    assert.deepEqual(askedNodes, ['node-0'])
  })

  it('ends after a second refusal by the node that the ownership record names', async () => {
    refuse('node-0')
    await answer({ outcome: 'moved', to: 'node-0' })
    assert.equal(isForgotten, false) // the refusal may predate the session's arrival
    refuse('node-0')
    await answer({ outcome: 'moved', to: 'node-0' })
    assert.equal(isForgotten, true)
  })

  it('ends when the session has ended', async () => {
    refuse('node-0')
    await answer({ outcome: 'ended' })
    assert.equal(isForgotten, true)
  })
})
