import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { MessageIds } from '../../routing/forward/message-ids.ts'
import { FIRST_WILL_NUMBER, type MessageId, type Publication } from '../../core/publication.ts'
import { DUPLICATE } from '../../routing/local-router.ts'
import { SeenMessages } from '../../routing/forward/seen-messages.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { envelopeFilter, envelopeTopic } from '../../core/queues/delay-queue.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ForwardingNode, publication } from './support/forwarding-node.ts'

describe('MessageIds', () => {
  it('numbers ids from 1 within its incarnation, with a separate series for ids reserved in advance, as for wills', () => {
    const ids = new MessageIds()
    assert.equal(ids.next(), undefined)
    ids.start(7)
    assert.deepEqual(
      [ids.next(), ids.reserve(), ids.next(), ids.reserve()],
      [
        { incarnation: 7, number: 1 },
        { incarnation: 7, number: FIRST_WILL_NUMBER },
        { incarnation: 7, number: 2 },
        { incarnation: 7, number: FIRST_WILL_NUMBER + 1 },
      ],
    )
  })
})

describe('SeenMessages', () => {
  it('keeps exact ids when the numbers outgrow 32 bits', () => {
    const seen = new SeenMessages()
    const ids = Array.from({ length: 300 }, (_, i) => ({ incarnation: 1, number: 2 ** 32 - 100 + i }))
    for (const added of ids) seen.add(added)
    assert.ok(ids.every(added => seen.has(added)))
    assert.equal(seen.has({ incarnation: 1, number: 1 }), false)
  })

  it('contains exactly the ids added, in any order, per incarnation', () => {
    const seen = new SeenMessages()
    for (const number of [3, 5, 9, 4, 200, FIRST_WILL_NUMBER + 3]) seen.add({ incarnation: 1, number })
    seen.add({ incarnation: 2, number: 7 })
    const known = [1, 2, 3, 4, 5, 6, 7, 9, 200, 201].filter(number => seen.has({ incarnation: 1, number }))
    assert.deepEqual(known, [3, 4, 5, 9, 200])
    assert.ok(seen.has({ incarnation: 1, number: FIRST_WILL_NUMBER + 3 }))
    assert.ok(seen.has({ incarnation: 2, number: 7 }))
    assert.ok(!seen.has({ incarnation: 3, number: 7 }))
  })

  it('does not treat a relayed id (one not sent by its origin) as proof that lower numbers have arrived', () => {
    const seen = new SeenMessages()
    seen.add({ incarnation: 1, number: 3 })
    seen.add({ incarnation: 1, number: 9 }, true)
    assert.deepEqual(seen.highest(), [{ incarnation: 1, number: 3 }])
    assert.ok(seen.has({ incarnation: 1, number: 9 }))
    assert.ok(seen.isOvertaken({ incarnation: 1, number: 5 }))
  })

  it('releases the ids of long-ended incarnations, except lasting ones, and then treats their lower numbers as resent', () => {
    const seen = new SeenMessages()
    const incarnations = [1, 2, 3, 4, 5, 6, 7]
    for (const incarnation of incarnations) {
      seen.add({ incarnation, number: 1 }, false, true)
      seen.add({ incarnation, number: 2 }, false, false)
    }
    seen.release([1])
    const having = (number: number) => incarnations.filter(incarnation => seen.has({ incarnation, number }))
    assert.deepEqual([having(1), having(2)], [incarnations, [1, 4, 5, 6, 7]])
    assert.ok(seen.precedesRestored({ incarnation: 2, number: 2 }))
    assert.ok(!seen.precedesRestored({ incarnation: 2, number: 3 }))
  })

  it('evicts the oldest ids beyond its bounds, but ordinary ids do not evict a reserved id of the same incarnation', () => {
    const seen = new SeenMessages()
    seen.add({ incarnation: 1, number: FIRST_WILL_NUMBER })
    const count = limits.seenNumbersMax + 100
    for (let number = 1; number <= count; number++) seen.add({ incarnation: 1, number })
    assert.ok(!seen.has({ incarnation: 1, number: 100 }))
    assert.ok(seen.has({ incarnation: 1, number: 101 }))
    assert.ok(seen.has({ incarnation: 1, number: count }))
    assert.ok(seen.has({ incarnation: 1, number: FIRST_WILL_NUMBER }))
    for (let incarnation = 2; incarnation < limits.seenIncarnationsMax + 10; incarnation++) {
      seen.add({ incarnation, number: 1 })
    }
    assert.equal(seen.incarnationCount, limits.seenIncarnationsMax)
    assert.ok(!seen.has({ incarnation: 1, number: count }))
  })
})

describe('message ids', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let nodes: ForwardingNode[]
  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    nodes = ['a', 'b', 'c'].map(
      (nodeId, i) => new ForwardingNode({ network, clock, nodeId, incarnation: i + 1 }),
    )
    for (const node of nodes) {
      const others = nodes.filter(other => other !== node)
      node.know(...others)
      node.interested = others.map(({ address }) => address.nodeId)
    }
    await clock.advance(200)
  })

  it('are assigned by the publishing node only at QoS ≥ 1, and an existing id is never replaced', () => {
    const [a] = nodes
    const one = publication('1', 1)
    const zero = publication('0', 0)
    const given = { ...publication('will', 0), id: { incarnation: 9, number: 4 } }
    for (const each of [one, zero, given]) a?.router.publish(each, undefined)
    assert.deepEqual(
      [one.id, zero.id, given.id],
      [{ incarnation: 1, number: 1 }, undefined, { incarnation: 9, number: 4 }],
    )
  })

  it('let every node deduplicate a will that both its owner and the leader publish', async () => {
    const [a, b, c] = nodes as [ForwardingNode, ForwardingNode, ForwardingNode]
    const will = { ...publication('will', 1), id: a.router.reserveId() }
    a.router.publish({ ...will }, undefined)
    c.router.publish({ ...will }, undefined)
    await clock.advance(50)
    for (const { received } of [a, b, c]) assert.deepEqual(received, ['will'])
    assert.equal(b.local.stats.duplicateIds, 1)
  })

  it('of relayed messages or client retransmissions do not mark lower ids as received, even after a restart', async () => {
    const [a, b] = nodes as [ForwardingNode, ForwardingNode]
    const id = { incarnation: 9, number: 5 }
    for (const node of [a, b]) {
      node.isJournaling = true
      const given = { ...publication('again', 1), id }
      if (node === a) a.local.deliverRepeated(given, id)
      else b.local.deliverOnce(given, id, { nodeId: 'c', incarnation: 3 })
      await clock.advance(1)
      const { disk } = node
      const again = new ForwardingNode({ network, clock, nodeId: 'again', incarnation: 10, disk })
      await again.local.restore()
      assert.deepEqual([again.local.seen.highest(), again.local.receivedBeyond()], [[], [id]])
      await again.kill()
    }
  })

  it('of relayed messages that nobody stored are duplicates after a restart, if a subscription has followed them', async () => {
    const [a] = nodes as [ForwardingNode]
    const id = { incarnation: 9, number: 5 }
    const message = { ...publication('old', 1), id }
    a.local.deliverOnce(message, id, { nodeId: 'b', incarnation: 3 })
    a.local.noteSubscription()
    await clock.advance(1)
    const again = new ForwardingNode({ network, clock, nodeId: 'again', incarnation: 10, disk: a.disk })
    await again.local.restore()
    again.local.deliverOnce(message, id, { nodeId: 'c', incarnation: 9 })
    assert.deepEqual(again.received, [])
    await again.kill()
  })

  it('below a stored one are duplicates after a restart, except for a queue or a session that awaits a tail', async () => {
    const [a] = nodes as [ForwardingNode]
    const origin = { nodeId: 'c', incarnation: 9 }
    const numbered = (number: number): Publication & { id: MessageId } => ({
      ...publication(String(number), 1),
      id: { incarnation: 9, number },
    })
    a.local.deliverOnce(numbered(5), numbered(5).id, origin)
    a.local.noteSubscription()
    await clock.advance(1)
    const again = new ForwardingNode({ network, clock, nodeId: 'again', incarnation: 10, disk: a.disk })
    await again.local.restore()
    const isDuplicate = (number: number): boolean =>
      again.local.deliverOnce(numbered(number), numbered(number).id, origin) === DUPLICATE
    assert.deepEqual([3, 5, 7, 6].map(isDuplicate), [true, true, false, false])
    for (const filter of ['$queue/jobs/#', envelopeFilter('delay')])
      again.index.add({ ...again.subscription, filter })
    again.local.offerToQueue({ ...numbered(4), topic: '$queue/jobs/1' }, origin)
    again.local.deliverOnce({ ...numbered(1), topic: envelopeTopic('delay') }, numbered(1).id, origin)
    assert.deepEqual(again.received, ['7', '6', '4', '1'])
    for (const { subscriber } of again.index.match('t')) Object.assign(subscriber, { tails: [{}] })
    isDuplicate(2)
    assert.deepEqual(again.received, ['7', '6', '4', '1', '2'])
    await again.kill()
  })

  it('delay the acceptance of a duplicate until the first delivery is on disk', async () => {
    const [a, b, c] = nodes as [ForwardingNode, ForwardingNode, ForwardingNode]
    b.isJournaling = b.isHeld = true
    const will = { ...publication('will', 1), id: a.router.reserveId() }
    a.router.publish({ ...will }, undefined)
    await clock.advance(10)
    c.router.publish({ ...will }, undefined)
    await clock.advance(50)
    const waiting = (node: ForwardingNode): number | undefined =>
      node.forwarder.peers.queues().find(({ nodeId }) => nodeId === 'b')?.waiting
    assert.deepEqual([waiting(a), waiting(c)], [1, 1])
    b.commit()
    await clock.advance(50)
    assert.deepEqual([waiting(a), waiting(c)], [0, 0])
  })

  it('have no field in the obsolete PUBLISH frame of older versions, which is rejected', async () => {
    const [a, b] = nodes as [ForwardingNode, ForwardingNode, ForwardingNode]
    const rejected = a.forwarder.stats.rejected
    b.transport.send(
      'a',
      'forward',
      Uint8Array.from([1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0x74]),
    )
    await clock.advance(10)
    assert.equal(a.forwarder.stats.rejected, rejected + 1)
    assert.deepEqual(a.received, [])
  })
})
