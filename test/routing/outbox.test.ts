import assert from 'node:assert/strict'
import { encodePublish } from '../../routing/wire/forward-codec.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import { limits } from '../../core/limits.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { HeldStore } from '../coordination/support/held-store.ts'
import { StoreOutboxJournal } from '../../src/storage/store-outbox-journal.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import type { SimDisk } from '../support/simulated/sim-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { Outbox } from '../../routing/forward/outbox.ts'
import type { OutboxLimits } from '../../routing/forward/peer-queue.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

function numbers(from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, i) => String(from + i))
}

const isFull = ({ forwarder }: ForwardingNode): boolean =>
  forwarder.peers.queues().some(queue => queue.isFull)

describe('the outbox of a peer', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode

  const node = (
    nodeId: string,
    incarnation: number,
    options: Partial<OutboxLimits> = {},
    disk?: SimDisk,
  ): ForwardingNode =>
    new ForwardingNode({ network, clock, nodeId, incarnation, options, ...(disk && { disk }) })

  /** Starts two nodes; `a` routes everything to `b`. */
  const meet = async (options: Partial<OutboxLimits> = {}): Promise<void> => {
    a = node('a', 1, options)
    b = node('b', 2)
    a.interested = ['b']
    a.know(b)
    b.know(a)
    await clock.advance(200)
  }

  const publish = (from: ForwardingNode, texts: readonly string[], acceptance?: CountedAcceptance): void => {
    for (const text of texts) from.router.publish(publication(text, 1), acceptance)
  }

  beforeEach(() => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
  })

  it('reads one row for a publisher with one record, however long the outbox is', async () => {
    const store = new HeldStore(clock)
    const get = store.get.bind(store)
    let rowsRead = 0
    store.page = () => assert.fail('the outbox is scanned')
    store.get = key => {
      rowsRead++
      return get(key)
    }
    const outbox = new Outbox('b', new StoreOutboxJournal(new JournalWriter(store)))
    for (const publisher of numbers(1, 1000)) outbox.add(new Uint8Array(32), undefined, publisher)
    await clock.advance(1)

    const publishers: string[] = []
    for await (const { publisher } of outbox.readOf('7')) publishers.push(publisher)
    assert.deepEqual({ publishers, rowsRead }, { publishers: ['7'], rowsRead: 1 })
  })

  it('does not take a record for lost because only earlier ones are committed', async () => {
    const store = new HeldStore(clock)
    const outbox = new Outbox(
      'b',
      new StoreOutboxJournal(
        new JournalWriter(store, { recover: () => Promise.resolve(false), lossCount: 0 }),
      ),
    )
    const add = (): number => outbox.add(new Uint8Array(32), undefined, 'p')
    const readPositions = async (): Promise<number[]> => {
      const positions: number[] = []
      for await (const { position } of outbox.read()) positions.push(position)
      return positions
    }
    add()
    await clock.advance(1)
    add()
    outbox.onCommitted(store.committed)
    assert.deepEqual(await readPositions(), [1])
    await clock.advance(1)
    outbox.onCommitted(store.committed)
    assert.deepEqual(await readPositions(), [1, 2])
  })

  it('releases waiting publishers when it was full of refused messages and their redispatch completes', async () => {
    await meet({ outboxMessagesMax: 1 })
    const handovers: (Acceptance | undefined)[] = []
    a.forwarder.onUndelivered((_node, _message, _target, handover) => {
      handover?.expect()
      handovers.push(handover)
    })
    a.forwarder.peers.byId.get('b')?.queue.makeDurable()
    const acceptance = new CountedAcceptance()
    a.forwarder.forwardToGroup('b', publication('refused', 1), { group: 'g', filter: 't' }, undefined, 0)
    publish(a, ['waiting'], acceptance)
    await clock.advance(100)
    assert.deepEqual([handovers.length, acceptance.outstanding, isFull(a)], [1, 1, true])
    handovers[0]?.settle()
    await clock.advance(100)
    assert.deepEqual([b.received, acceptance.outstanding, isFull(a)], [['waiting'], 0, false])
  })

  it('reads all pending messages of a publisher while the deletion of one is not committed', async () => {
    await meet()
    const outbox = new Outbox('c', new StoreOutboxJournal(a.writer))
    const frame = encodePublish(publication('m', 1))
    for (let count = 0; count < 3; count++) outbox.add(frame, undefined, 'p')
    await clock.advance(10)
    a.isHeld = true
    outbox.remove(2, frame.length, 'p')
    const positions: number[] = []
    for await (const { position } of outbox.readOf('p')) positions.push(position)
    assert.deepEqual(positions, [1, 3])
  })

  it('stores what a lagging peer has not accepted, so that publishers wait only for the disk', async () => {
    await meet()
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    publish(a, ['1', '2', '3'], acceptance)
    await clock.advance(990)
    assert.equal(acceptance.outstanding, 3, 'in time yet')
    a.isHeld = true
    await clock.advance(20)
    assert.equal(acceptance.outstanding, 0)
    assert.ok(acceptance.storeSequence > a.store.committed, 'not on the disk yet')
    a.commit()
    assert.ok(acceptance.storeSequence <= a.store.committed)
    assert.equal(a.kept, 3)
  })

  it('is bypassed again under a load that always leaves some records uncommitted', async () => {
    await meet()
    const { queue } = a.forwarder.peers.byId.get('b') ?? assert.fail()
    queue.makeDurable()
    const backlog = 3 * limits.outboxWindowMessagesMax
    publish(a, numbers(1, backlog))
    await clock.advance(0)
    for (const text of numbers(backlog + 1, backlog + 100)) {
      a.commit()
      a.isHeld = true
      publish(a, [text])
      await clock.advance(10)
    }
    assert.equal(queue.isDurable, false)
    assert.deepEqual(b.received, numbers(1, backlog + 100))
  })

  it('sends a lagging peer several thousand messages without waiting for its own commits and reads', async () => {
    await meet()
    a.forwarder.peers.byId.get('b')?.queue.makeDurable()
    a.isHeld = true
    publish(a, numbers(1, 5000))
    await clock.advance(100)
    assert.equal(b.received.length, 5000)
  })

  it('does not send a QoS 2 message before its receipt is committed, while it catches up', async () => {
    await meet()
    a.forwarder.peers.byId.get('b')?.queue.makeDurable()
    const backlog = numbers(1, limits.outboxWindowMessagesMax + 1)
    a.isHeld = true
    publish(a, backlog)
    a.commit()
    const acceptance = new CountedAcceptance()
    acceptance.sendAfter = Infinity
    a.router.publish(publication('once', 2), acceptance)
    acceptance.sendAfter = a.writer.appended
    await clock.advance(100)
    assert.equal(b.received.at(-1), backlog.at(-1))
    a.commit()
    await clock.advance(100)
    assert.deepEqual(b.received, [...backlog, 'once'])
  })

  it('does not read the rows before the requested position', async () => {
    const store = new HeldStore(clock)
    const journal = new StoreOutboxJournal(new JournalWriter(store))
    const record = { position: 2, expiresAtMs: undefined, publisher: 'p', frame: Buffer.alloc(32) }
    journal.put('b', record)
    await clock.advance(1)
    store.content.set('outbox/b/0000000000000001', Buffer.from('would throw if it were decoded'))
    const records = []
    for await (const read of journal.read('b', 2)) records.push(read)
    assert.deepEqual(records, [record])
  })

  it('delivers everything to a lagging peer in order, and is bypassed once empty', async () => {
    await meet()
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    publish(a, numbers(1, 5), acceptance)
    await clock.advance(1100)
    publish(a, numbers(6, 10), acceptance)
    assert.equal(acceptance.outstanding, 0, 'it need not be late again')
    await clock.advance(100)
    assert.equal(a.kept, 10)
    b.isHeld = false
    b.commit()
    await clock.advance(100)
    assert.equal(a.kept, 0)
    publish(a, ['11'], acceptance)
    assert.equal(acceptance.outstanding, 1, 'the peer is waited for again')
    await clock.advance(50)
    assert.equal(acceptance.outstanding, 0)
    assert.deepEqual(b.received, numbers(1, 11))
    assert.equal(a.forwarder.stats.lateness, 1)
  })

  it('is bypassed once the peer catches up, even under continuous traffic', async () => {
    await meet()
    b.isJournaling = b.isHeld = true
    publish(a, ['0'], new CountedAcceptance())
    await clock.advance(1100)
    b.isHeld = false
    b.commit()
    const acceptance = new CountedAcceptance()
    for (let i = 1; i <= 500; i++) {
      publish(a, [String(i)], acceptance)
      await clock.advance(1)
      assert(a.forwarder.peers.queues().some(({ waiting }) => waiting > 0))
    }
    assert(acceptance.outstanding > 0, 'the peer is waited for again')
    assert.equal(a.kept, 0)
    await clock.advance(100)
    assert.deepEqual(b.received, numbers(0, 500))
  })

  it('is not used for a peer that accepts each message in time', async () => {
    await meet()
    for (let i = 0; i < 50; i++) {
      publish(a, numbers(i * 10, i * 10 + 9), new CountedAcceptance())
      await clock.advance(100)
    }
    assert.equal(a.forwarder.stats.lateness, 0)
    const { counts } = a.forwarder.acceptLatency.read()
    const inTime = counts.slice(0, 4)
    assert.equal(
      inTime.reduce((sum, count) => sum + count),
      500,
    )
    assert.deepEqual(counts.slice(4), [0, 0, 0, 0, 0, 0, 0])
  })

  it('replays a long backlog of QoS 1 messages, but no QoS 0 message, to a returning node in order, before live messages', async () => {
    await meet({ outboxMessagesMax: 100_000 })
    await b.transport.close()
    a.know()
    const count = limits.outboxWindowMessagesMax * 3 + 17
    for (let i = 1; i <= count; i += 100) {
      publish(a, numbers(i, Math.min(i + 99, count)), new CountedAcceptance())
      await clock.advance(1)
    }
    a.router.publish(publication('never', 0), undefined)
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    await clock.advance(60)
    publish(a, numbers(count + 1, count + 5), new CountedAcceptance())
    await clock.advance(1000)
    assert.deepEqual(reborn.received, numbers(1, count + 5))
    assert.equal(a.kept, 0)
    assert.deepEqual(
      a.forwarder.peers.queues().map(({ waiting, isThroughOutbox }) => [waiting, isThroughOutbox]),
      [[0, false]],
    )
  })

  it('survives kill -9 of the sending node, which then resends the stored messages under the same ids', async () => {
    await meet()
    b.isJournaling = b.isHeld = true
    publish(a, numbers(1, 5), new CountedAcceptance())
    await clock.advance(1100)
    assert.deepEqual(b.received, numbers(1, 5), 'delivered, though not accepted')
    b.transport.disconnect('a')
    publish(a, numbers(6, 8), new CountedAcceptance())
    await clock.advance(5)
    await a.kill()
    b.isHeld = false
    b.commit()
    const reborn = node('a', 3, {}, a.disk)
    await reborn.forwarder.peers.restore()
    assert.deepEqual(reborn.forwarder.peers.offlineNodes, ['b'])
    reborn.interested = ['b']
    reborn.know(b)
    b.know(reborn)
    publish(reborn, ['9'], new CountedAcceptance())
    await clock.advance(500)
    assert.deepEqual(b.received, numbers(1, 9))
    assert.equal(b.local.stats.duplicateIds, 5)
    assert.equal(reborn.kept, 0)
  })

  it('resumes waiting publishers when it is full and its messages turn out to have expired', async () => {
    await meet()
    a.know()
    for (const text of numbers(1, 4))
      a.router.publish(publication(text, 1, clock.wallNow() + 5000), undefined)
    await clock.advance(6000)
    await a.kill()
    const reborn = node('a', 3, { outboxMessagesMax: 4 }, a.disk)
    await reborn.forwarder.peers.restore()
    reborn.interested = ['b']
    reborn.know(b)
    b.know(reborn)
    const acceptance = new CountedAcceptance()
    publish(reborn, ['5'], acceptance)
    await clock.advance(500)
    assert.deepEqual([b.received, acceptance.outstanding, isFull(reborn)], [['5'], 0, false])
  })

  it('withholds acknowledgements while it is full and the peer is a member, and resumes in order', async () => {
    await meet({ outboxMessagesMax: 4 })
    let woken = 0
    a.forwarder.onWritable(() => woken++)
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    publish(a, numbers(1, 3), acceptance)
    await clock.advance(1100)
    assert.ok(!isFull(a))
    publish(a, numbers(4, 6), acceptance)
    assert.ok(isFull(a), 'publishers are not read')
    assert.equal(acceptance.outstanding, 2)
    await clock.advance(3000)
    assert.equal(acceptance.outstanding, 2)
    assert.equal(a.kept, 4)
    b.isHeld = false
    b.commit()
    await clock.advance(100)
    assert.equal(acceptance.outstanding, 0)
    assert.ok(!isFull(a))
    assert.equal(woken, 1)
    assert.deepEqual(b.received, numbers(1, 6))
  })

  it('limits bytes as well as messages', async () => {
    await meet({ outboxBytesMax: 1000 })
    b.isJournaling = b.isHeld = true
    publish(a, ['x'.repeat(500)], new CountedAcceptance())
    await clock.advance(1100)
    const acceptance = new CountedAcceptance()
    publish(a, ['y'.repeat(500)], acceptance)
    assert.equal(acceptance.outstanding, 1)
    assert.ok(isFull(a))
  })

  it('drops and counts messages without blocking when it is full and the peer is offline', async () => {
    await meet({ outboxMessagesMax: 2 })
    await b.transport.close()
    a.know()
    const acceptance = new CountedAcceptance()
    publish(a, numbers(1, 5), acceptance)
    assert.equal(acceptance.outstanding, 0)
    assert.equal(a.forwarder.stats.outboxDropped, 3)
    assert.ok(!isFull(a))
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    await clock.advance(500)
    assert.deepEqual(reborn.received, ['1', '2'])
  })

  it('exceeds its limit to store the messages in flight when the peer goes offline', async () => {
    await meet({ outboxMessagesMax: 2 })
    await b.transport.close()
    const acceptance = new CountedAcceptance()
    publish(a, numbers(1, 5), acceptance)
    assert.equal(acceptance.outstanding, 5)
    a.know()
    assert.equal(acceptance.outstanding, 0)
    publish(a, ['dropped'], acceptance)
    await clock.advance(10)
    assert.deepEqual([a.kept, a.forwarder.stats.outboxDropped], [5, 1])
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    await clock.advance(500)
    assert.deepEqual(reborn.received, numbers(1, 5))
    assert.equal(a.kept, 0)
  })

  it('gives the place of expired messages to new ones while the peer is offline, in its window and beyond', async () => {
    const count = limits.outboxWindowMessagesMax + 200
    await meet({ outboxMessagesMax: count + 1 })
    await b.transport.close()
    a.know()
    publish(a, ['first'])
    const expiresAtMs = a.timeline.now() + 1100
    for (const text of numbers(1, count)) a.router.publish(publication(text, 1, expiresAtMs), undefined)
    await clock.advance(1200)
    publish(a, ['before the sweep'])
    await clock.advance(2000)
    publish(a, ['after it'])
    await clock.advance(10)
    assert.deepEqual([a.kept, a.forwarder.stats.outboxExpired], [3, count])
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    await clock.advance(500)
    assert.deepEqual([reborn.received, a.kept], [['first', 'before the sweep', 'after it'], 0])
  })

  it('does not send messages that expired while stored', async () => {
    await meet({ outboxMessagesMax: 100_000 })
    await b.transport.close()
    a.know()
    const count = limits.outboxWindowMessagesMax + 10
    for (let i = 1; i <= count; i++)
      a.router.publish(publication(`${i}`, 1, clock.wallNow() + 5000), undefined)
    publish(a, ['lasts'])
    await clock.advance(6000)
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    for (let i = 0; i < 500; i++) await clock.advance(1)
    assert.deepEqual(reborn.received, ['lasts'])
    assert.ok(a.forwarder.stats.outboxExpired >= 10)
    assert.equal(a.kept, 0)
  })

  it('does not report a flush as complete while an earlier message is unaccepted, even if later messages have expired', async () => {
    await meet({ outboxMessagesMax: 100_000 })
    await b.transport.close()
    a.know()
    publish(a, numbers(0, limits.outboxWindowMessagesMax))
    const queue = a.forwarder.peers.byId.get('b')?.queue
    assert.ok(queue !== undefined)
    const { end } = queue
    a.router.publish(publication('expires', 1, clock.wallNow() + 10), undefined)
    await clock.advance(100)
    queue.accept(limits.outboxWindowMessagesMax)
    queue.refill()
    await clock.advance(1)
    assert.deepEqual([a.forwarder.stats.outboxExpired, queue.count], [1, 1])
    assert.equal(queue.hasPassed(end), false)
  })

  it('is read past a gap of thousands of deleted records after a restart', async () => {
    await meet()
    await b.transport.close()
    a.know()
    publish(a, numbers(1, 3000))
    await clock.advance(100)
    await a.kill()
    // Expired records are deleted even while an older record is unaccepted, which leaves such a gap.
    const keys = [...a.disk.keys()].filter(key => key.startsWith('outbox/')).sort()
    for (const key of keys.slice(1, -1)) a.disk.delete(key)
    const outbox = new Outbox('b', new StoreOutboxJournal(a.writer))
    for await (const { record } of new StoreOutboxJournal(a.writer).load()) outbox.restore(record)
    const positions: number[] = []
    for await (const { position } of outbox.read()) positions.push(position)
    assert.deepEqual(positions, [1, 3000])
  })

  it('expires messages by elapsed time when the wall clock jumps forward or back', async () => {
    for (const byMs of [14 * 86_400_000, -86_400_000]) {
      await meet({ outboxMessagesMax: 100_000 })
      await b.transport.close()
      a.know()
      const nowMs = a.timeline.now()
      a.router.publish(publication('short', 1, nowMs + 5000), undefined)
      a.router.publish(publication('long', 1, nowMs + 60_000), undefined)
      clock.jumpWallClock(byMs)
      await clock.advance(6000)
      const reborn = node('b', 3)
      a.know(reborn)
      reborn.know(a)
      await clock.advance(500)
      assert.deepEqual(reborn.received, ['long'])
      await reborn.transport.close()
      await a.transport.close()
    }
  })

  it('is discarded when an offline peer is forgotten, and a current member cannot be forgotten', async () => {
    await meet()
    publish(a, ['1'])
    assert.equal(a.forwarder.peers.forget('b'), false, 'it is a member')
    await b.transport.close()
    a.know()
    publish(a, ['2'])
    await clock.advance(10)
    assert.ok(a.kept > 0)
    assert.equal(a.forwarder.peers.forget('b'), true)
    await clock.advance(10)
    assert.equal(a.kept, 0)
    publish(a, ['3'])
    await clock.advance(10)
    assert.equal(a.kept, 0)
    assert.deepEqual(a.forwarder.peers.offlineNodes, [])
  })

  it('records no accept latency for messages that are discarded when a peer leaves', async () => {
    await meet()
    b.forwarder.announceLeave()
    await clock.advance(50)
    await b.transport.close()
    const before = a.forwarder.acceptLatency.read()
    const acceptance = new CountedAcceptance()
    publish(a, ['1'], acceptance)
    a.know()
    assert.deepEqual([acceptance.outstanding, a.forwarder.areQueuesEmpty], [0, true])
    assert.deepEqual(a.forwarder.acceptLatency.read(), before)
  })

  it('does not delay messages to other peers while its own peer lags', async () => {
    await meet()
    const c = node('c', 4)
    a.know(b, c)
    c.know(a)
    a.interested = ['b', 'c']
    await clock.advance(200)
    b.isJournaling = b.isHeld = true
    for (let i = 1; i <= 20; i++) {
      publish(a, [`${i}`], new CountedAcceptance())
      await clock.advance(100)
      assert.equal(c.received.length, i)
    }
    assert.deepEqual(
      a.forwarder.peers.queues().map(({ nodeId, isThroughOutbox }) => [nodeId, isThroughOutbox]),
      [
        ['b', true],
        ['c', false],
      ],
    )
  })
})
