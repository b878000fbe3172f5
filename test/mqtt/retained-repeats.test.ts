import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { generate } from 'mqtt-packet'
import { timeOfWallMs } from '../../core/hybrid-clock.ts'
import { limits } from '../../core/limits.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { MessageId, Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { repeatOf, withQueuedStamp } from '../../core/retained/queued-stamp.ts'
import { withoutPayload } from '../../core/retained/retained-entry.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { payloadsOf, PERSISTENT, publish, receiveAll } from './support/subscriber.ts'

function entryOf(text: string, qos: QoS, time: number): RetainedEntry {
  const message = { topic: 'status', payload: Buffer.from(text), qos, retain: true, publisher: '' }
  return { ...message, properties: undefined, expiresAtMs: undefined, stamp: { time, origin: 1 } }
}

describe('A subscriber’s last retained write', () => {
  describe('on one node', () => {
    let harness: MqttHarness
    let device: MemoryClient
    let reader: MemoryClient
    const write = (payload: string, qos: QoS, more = {}) =>
      publish(harness, device, 'status', payload, { qos, retain: true, ...more })
    const received = async (): Promise<string[]> => payloadsOf(await receiveAll(harness, reader))

    /** Gives the reader's session a write from another node, without storing it. Its stamp is `offset` after the current one. */
    function deliverWrite(text: string, offset: number, id?: MessageId): void {
      const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
      const stamp = { time: harness.broker.retained.hybridClock.next() + offset, origin: 1 }
      const message = { topic: 'status', payload: Buffer.from(text), qos: 1, retain: true, stamp } as const
      const unset = { publisher: '', properties: undefined, expiresAtMs: undefined }
      session.deliver({ ...message, ...unset, id }, session.subscriptions.get('#') ?? assert.fail())
    }

    beforeEach(async () => {
      harness = new MqttHarness({ inflightMax: 1 })
      device = await harness.connect('device')
      reader = await harness.connect('reader', PERSISTENT)
      await harness.subscribe(reader, '#')
    })

    it('does not overtake a queued one at QoS 0, unlike the QoS 0 messages of other topics', async () => {
      await publish(harness, device, 'other', 'in flight')
      await write('offline', 1)
      await write('online', 0)
      await publish(harness, device, 'other', 'event', { qos: 0 })
      await publish(harness, device, 'other', 'queued')
      assert.deepEqual(await received(), ['in flight', 'event', 'offline', 'online', 'queued'])
      assert.equal(harness.broker.stats.heldBytes, 0)
    })

    it('overtakes at QoS 0 after ten seconds, and is then repeated', async () => {
      await publish(harness, device, 'other', 'in flight')
      await write('offline', 1)
      await write('online', 0)
      await harness.clock.advance(limits.heldMsMax)
      assert.deepEqual(await received(), ['in flight', 'online', 'offline', 'online'])
    })

    it('is a QoS 0 write that is repeated only after the older one, however long that waits in the queue', async () => {
      await write('online', 0)
      await publish(harness, device, 'other', 'in flight')
      deliverWrite('offline', -10_000_000)
      await harness.clock.advance(2 * limits.heldMsMax)
      assert.deepEqual(await received(), ['online', 'in flight', 'offline', 'online'])
    })

    for (const stored of ['online', ''])
      it(`is the QoS 0 write "${stored}" that it missed while an older one was queued`, async () => {
        reader.vanish()
        await write('offline', 1)
        await write(stored, 0)
        reader = await harness.connect('reader', PERSISTENT)
        assert.deepEqual(await received(), ['offline', stored])
      })

    it('is repeated after the retransmission of an older one', async () => {
      await write('offline', 1)
      await write('online', 0)
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['offline', 'online'])
    })

    it('is a write from a migration tail that this node has not stored yet', async () => {
      reader.vanish()
      await harness.settle()
      deliverWrite('newer', 1000)
      await write('older', 1)
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['newer', 'older', 'newer'])
    })

    it('is a write from a migration tail, although an older one is the last that this node has stored', async () => {
      await publish(harness, device, 'other', 'in flight')
      const id = { incarnation: 99, number: 1 }
      deliverWrite('newer', 1000, id)
      harness.broker.sessions.held.get('reader')?.history.restore({ watermarks: [id] })
      await write('older', 1)
      assert.deepEqual(await received(), ['in flight', 'newer', 'older', 'newer'])
    })

    it('is not repeated from another session’s migration tail, because its forward is still to come', async () => {
      const other = await harness.connect('other', PERSISTENT)
      await harness.subscribe(other, 'status')
      await publish(harness, device, 'other', 'in flight')
      deliverWrite('newer', 1_000_000)
      await received()
      await write('older', 1)
      assert.deepEqual(await received(), ['in flight', 'newer', 'older', 'newer'])
      assert.deepEqual(payloadsOf(await receiveAll(harness, other)), ['older'])
    })

    it('is not repeated again if a migration has brought its repeat along', async () => {
      reader.vanish()
      await write('stored', 1)
      deliverWrite('older', -10_000_000)
      await harness.settle()
      const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
      session.history.tails = [{ from: 'previous', token: { epoch: 1, revision: 1 }, position: 0 }]
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['stored', 'older', 'stored'])
    })

    it('is the stored one although the node crashes while a migration tail holds the queue', async () => {
      reader.vanish()
      await write('stored', 1)
      const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
      session.history.tails = [{ from: 'previous', token: { epoch: 1, revision: 1 }, position: 0 }]
      deliverWrite('older', -10_000_000)
      session.queue.holdFrom = session.queue.nextPosition
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['stored', 'older'])
      session.history.tails = []
      await harness.clock.advance(1000)
      harness = await harness.afterCrash()
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['stored'])
    })

    it('is the stored one although the node crashes in the middle of the backlog', async () => {
      reader.vanish()
      await write('stored', 1)
      deliverWrite('older', -10_000_000)
      await harness.settle()
      for (const payload of ['a', 'b']) await publish(harness, device, 'other', payload)
      reader = await harness.connect('reader', PERSISTENT)
      for (const index of [0, 1]) {
        reader.send({ cmd: 'puback', messageId: reader.of('publish')[index]?.messageId ?? assert.fail() })
        await harness.settle()
      }
      assert.deepEqual(payloadsOf(reader.of('publish')).slice(0, 2), ['stored', 'older'])
      await harness.clock.advance(1000)
      harness = await harness.afterCrash()
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual([...new Set(await received())], ['stored', 'a', 'b'])
    })

    describe('while a migration tail is pending', () => {
      const session = () => harness.broker.sessions.held.get('reader') ?? assert.fail()

      function openTail(): void {
        session().history.tails = [{ from: 'previous', token: { epoch: 1, revision: 1 }, position: 0 }]
      }

      /** Queues an older write without its repeat, as a tail does, and two other messages behind it. */
      async function queueOlderWrite(): Promise<void> {
        openTail()
        deliverWrite('older', -10_000_000)
        for (const payload of ['a', 'b']) await publish(harness, device, 'other', payload)
      }

      async function acknowledge(index: number): Promise<void> {
        reader.send({ cmd: 'puback', messageId: reader.of('publish')[index]?.messageId ?? assert.fail() })
        await harness.settle()
      }

      it('is not repeated again if the previous owner’s repeat arrives first', async () => {
        reader.vanish()
        await write('stored', 1)
        deliverWrite('older', -10_000_000)
        await harness.settle()
        const stored = harness.broker.retained.get('status') ?? assert.fail()
        session().deliverRepeat(repeatOf(stored), session().subscriptions.get('#') ?? assert.fail())
        reader = await harness.connect('reader', PERSISTENT)
        assert.deepEqual(await received(), ['stored', 'older', 'stored'])
      })

      /** Queues the stored write as a repeat from the previous owner. */
      function addRepeat(write = harness.broker.retained.get('status') ?? assert.fail()): void {
        const position = session().queue.nextPosition
        const queued = { position, qos: 1, retain: false, subscriptionIdentifiers: [] } as const
        session().addTail({ ...queued, publication: withQueuedStamp({ publication: repeatOf(write) }) })
        session().pump()
      }

      it('is not repeated again if the previous owner’s repeat arrives after the queue has been sent', async () => {
        openTail()
        await write('stored', 1)
        await received()
        addRepeat()
        assert.deepEqual(await received(), ['stored'])
      })

      it('is not followed by an outdated repeat', async () => {
        openTail()
        await write('first', 1)
        const first = harness.broker.retained.get('status')
        await write('second', 1)
        addRepeat(first)
        assert.deepEqual(await received(), ['first', 'second'])
      })

      for (const [outcome, hasNewer, last] of [
        ['is a QoS 0 write that is repeated once the tail has ended', false, 'stored'],
        ['is not followed by a QoS 0 repeat that was outdated while it waited for the tail', true, 'newer'],
      ] as const)
        it(outcome, async () => {
          const { queue } = session()
          openTail()
          await write('stored', 0)
          deliverWrite('older', -10_000_000)
          const position = queue.nextPosition
          queue.holdFrom = position
          queue.skipTo(position + 1) // leaves room for the tail
          assert.deepEqual(await received(), ['stored', 'older'])
          if (hasNewer) {
            const publication = entryOf('newer', 1, harness.broker.retained.hybridClock.next())
            session().addTail({ position, qos: 1, retain: false, subscriptionIdentifiers: [], publication })
          }
          queue.holdFrom = Infinity
          session().history.tails = []
          session().pump()
          assert.deepEqual(await received(), ['stored', 'older', last])
        })

      it('is not repeated ahead of the messages that the tail may still bring', async () => {
        const { retained } = harness.broker
        await publish(harness, device, 'other', 'in flight')
        await queueOlderWrite()
        retained.apply(entryOf('stored', 1, retained.hybridClock.next()))
        assert.deepEqual(await received(), ['in flight', 'older', 'a', 'b'])
        session().history.tails = []
        session().pump()
        assert.equal((await received()).at(-1), 'stored')
      })

      it('is the stored one although the node crashes while other messages wait', async () => {
        reader.vanish()
        await write('stored', 1)
        await queueOlderWrite()
        reader = await harness.connect('reader', PERSISTENT)
        for (const index of [0, 1]) await acknowledge(index)
        session().history.tails = []
        await harness.clock.advance(1000)
        harness = await harness.afterCrash()
        reader = await harness.connect('reader', PERSISTENT)
        assert.deepEqual(await received(), ['a', 'b', 'stored'])
      })

      for (const older of [
        ['', 'on'],
        ['on', '', 'on'],
      ])
        it(`stays a deletion after the older QoS 0 writes ${JSON.stringify(older)}`, async () => {
          const { retained } = harness.broker
          const entries = older.map(text => entryOf(text, 0, retained.hybridClock.next()))
          openTail()
          await write('', 1)
          assert.deepEqual(await received(), [''])
          session().queue.holdFrom = session().queue.nextPosition
          for (const entry of entries)
            session().deliver(entry, session().subscriptions.get('#') ?? assert.fail())
          session().queue.holdFrom = Infinity
          session().pump()
          await harness.clock.advance(1000)
          assert.deepEqual(await received(), ['', ''])
        })

      for (const [what, isOnDisk, hasRepeat] of [
        ['in the snapshot', false, false],
        ['in the snapshot, with its repeat', false, true],
        ['on disk', true, false],
      ] as const)
        it(`is queued once for the next owner if it has been sent and an older write waits ${what}`, async () => {
          harness = new MqttHarness({ inflightMax: 1, queueWindow: 4 })
          device = await harness.connect('device')
          reader = await harness.connect('reader', PERSISTENT)
          await harness.subscribe(reader, '#')
          const { retained, sessions } = harness.broker
          openTail()
          await write('stored', 1)
          for (let count = isOnDisk ? 20 : 1; count > 0; count--) await publish(harness, device, 'other', 'a')
          await acknowledge(0)
          deliverWrite('older', -10_000_000)
          const stamp = retained.entryOf('status')?.stamp ?? assert.fail()
          if (hasRepeat) addRepeat({ ...entryOf('stored', 1, 0), stamp })
          session().history.tails = []
          await harness.settle()

          const migrated: Publication[] = []
          sessions.departures.freeze('reader', session().token, 'next', ({ parts }) => {
            for (const part of parts)
              if (part.type === 'entry' && 'publication' in part.entry) migrated.push(part.entry.publication)
          })
          for (let page = 0, position = session().departure?.nextPosition ?? 0; page < 20; page++) {
            await harness.settle()
            for (const message of sessions.departures.tail('reader', position, 4).messages) {
              migrated.push(message.publication)
              position = message.position + 1
            }
            sessions.departures.tailStored('reader', position)
          }
          const payloads = migrated.map(({ payload }) => Buffer.from(payload).toString())
          assert.deepEqual(payloads.slice(isOnDisk ? 20 : 1), ['older', 'stored'])
        })

      it('is queued for the next owner if the session leaves while other messages wait', async () => {
        await write('stored', 1)
        await queueOlderWrite()
        for (const index of [0, 1]) await acknowledge(index)
        harness.broker.sessions.departures.freeze('reader', session().token, 'next', () => undefined)
        await harness.settle()
        const last = [...session().queue.waitingFrom(0)].at(-1)?.publication ?? assert.fail()
        assert.equal(Buffer.from(last.payload).toString(), 'stored')
      })
    })

    for (const [what, qos, replaced] of [
      ['one whose payload is on other nodes', 0, (entry: RetainedEntry) => withoutPayload(entry)],
      ['an equal one, whose repeat may have been lost', 1, (entry: RetainedEntry) => entry],
    ] as const)
      it(`is a write that was stored again over ${what}`, async () => {
        const { retained, sessions } = harness.broker
        const entry = (): RetainedEntry => entryOf('again', 2, retained.hybridClock.next())
        await harness.subscribe(reader, '#', qos)
        retained.apply(replaced(entry()))
        const again = { ...entry(), isStoredAgain: true } as const
        retained.apply(again)
        const session = sessions.held.get('reader') ?? assert.fail()
        session.deliverIfMissed(again, session.subscriptions.get('#') ?? assert.fail())
        assert.deepEqual(await received(), ['again'])
      })

    it('is repeated only to the subscriber that has received an older one while the forward was awaited', async () => {
      const { retained, sessions } = harness.broker
      const entry = entryOf('stored', 1, retained.hybridClock.next())
      retained.apply(entry)
      const session = sessions.held.get('reader') ?? assert.fail()
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      harness.broker.repeats.expectForward(entry, session.subscriptions.get('#') ?? assert.fail(), 0)
      const newcomer = await harness.connect('newcomer')
      await harness.subscribe(newcomer, '#')
      await harness.clock.advance(100)
      deliverWrite('older', -10_000_000)
      await harness.clock.advance(5000)
      assert.deepEqual(await received(), ['older', 'stored'])
      assert.deepEqual(payloadsOf(await receiveAll(harness, newcomer)), ['stored'])
    })

    it('is repeated after an older one although the awaited forward reaches only another subscriber', async () => {
      const { retained, sessions } = harness.broker
      const other = await harness.connect('other', PERSISTENT)
      await harness.subscribe(other, '#')
      await harness.clock.advance(1000)
      const entry = entryOf('stored', 1, retained.hybridClock.next())
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      retained.applyUnrouted(entry)
      deliverWrite('older', -10_000_000)
      // A session skips a forward that it has received on its previous node.
      const session = sessions.held.get('other') ?? assert.fail()
      session.deliver(entry, session.subscriptions.get('#') ?? assert.fail())
      await harness.clock.advance(5000)
      assert.deepEqual(await received(), ['older', 'stored'])
      assert.deepEqual(payloadsOf(await receiveAll(harness, other)), ['stored'])
    })

    for (const [when, order] of [
      ['after', ['older', 'stored']],
      ['before', ['stored', 'older']],
    ] as const)
      it(`survives a crash before the flush if the session skips its forward ${when} an older write`, async () => {
        const { retained, sessions } = harness.broker
        const session = sessions.held.get('reader') ?? assert.fail()
        const id = { incarnation: 99, number: 1 }
        const forwards = {
          older: entryOf('older', 1, retained.hybridClock.next()),
          stored: { ...entryOf('stored', 1, retained.hybridClock.next()), id },
        }
        // The session has received the stored write on its previous node.
        session.history.restore({ watermarks: [id] })
        Object.assign(harness.forwarder, { whenFlushed: () => undefined })
        retained.apply(forwards.stored)
        const match = session.subscriptions.get('#') ?? assert.fail()
        harness.broker.repeats.expectForward(forwards.stored, match, 0)
        for (const name of order) session.deliver(forwards[name], match)
        await harness.clock.advance(500)
        assert.deepEqual(payloadsOf(reader.of('publish')), ['older'])
        harness = await harness.afterCrash()
        reader = await harness.connect('reader', PERSISTENT)
        assert.deepEqual(await received(), ['older', 'stored'])
      })

    it('is a deletion that is stored while the payload for a repeat is being read', async () => {
      const { retained } = harness.broker
      await write('stored', 1)
      await received()
      const reads = mock.method(retained, 'complete', () => undefined)
      deliverWrite('older', -10_000_000)
      await harness.settle()
      reads.mock.restore()
      retained.apply(entryOf('', 1, retained.hybridClock.next()))
      retained.complete('status', reads.mock.calls[0]?.arguments[1] ?? assert.fail())
      assert.deepEqual(await received(), ['stored', 'older', ''])
    })

    describe('while no holder of its payload is reachable', () => {
      let stored: RetainedEntry

      beforeEach(async () => {
        stored = entryOf('large', 1, harness.broker.retained.hybridClock.next())
        harness.broker.retained.apply(withoutPayload(stored))
        deliverWrite('older', -10_000_000)
        await harness.clock.advance(30_000)
      })

      it('is repeated once the payload is available', async () => {
        harness.broker.retained.hold('status', stored.stamp, stored.payload)
        await harness.clock.advance(30_000)
        assert.deepEqual(await received(), ['older', 'large'])
      })

      it('is not repeated after a newer write', async () => {
        await write('newer', 1)
        await harness.clock.advance(30_000)
        assert.deepEqual(await received(), ['older', 'newer'])
      })

      it('is given up in the end, because the payload may be lost', async () => {
        await harness.clock.advance(600_000)
        const reads = mock.method(harness.broker.retained, 'complete')
        await harness.clock.advance(60_000)
        assert.equal(reads.mock.callCount(), 0)
      })
    })

    it('is not repeated when it is stored after its forward was delivered but rejected as too far ahead', async () => {
      const { retained, sessions } = harness.broker
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      await harness.clock.advance(1000)
      const entry = entryOf('early', 0, timeOfWallMs(harness.clock.wallNow() + 600))
      assert.equal(retained.applyForwarded(entry), false)
      const session = sessions.held.get('reader') ?? assert.fail()
      session.deliver(entry, session.subscriptions.get('#') ?? assert.fail())
      await harness.clock.advance(1000)
      assert.equal(retained.applyUnrouted(entry), true)
      await harness.clock.advance(5000)
      assert.deepEqual(await received(), ['early'])
    })

    it('is one that anti-entropy stores after its forward and an older one were delivered but not stored', async () => {
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      const { retained, sessions } = harness.broker
      const session = sessions.held.get('reader') ?? assert.fail()
      const [older, newer] = ['older', 'newer'].map(text => entryOf(text, 1, retained.hybridClock.next()))
      await harness.clock.advance(1000)
      for (const entry of [newer!, older!])
        session.deliver(entry, session.subscriptions.get('#') ?? assert.fail())
      await received()
      retained.applyUnrouted(newer!)
      await harness.clock.advance(5000)
      assert.deepEqual(await received(), ['newer', 'older', 'newer'])
    })

    describe('if the node remembers a write that it has not stored', () => {
      const forward = (entry: RetainedEntry) => harness.localRouter.deliverOrdinary(entry)
      const entriesOf = (qos: QoS, ...texts: string[]): RetainedEntry[] =>
        texts.map(text => entryOf(text, qos, harness.broker.retained.hybridClock.next()))

      async function storeThroughAntiEntropy(entry: RetainedEntry): Promise<void> {
        Object.assign(harness.forwarder, {
          whenFlushed: (onProgress: (offline: []) => void) => onProgress([]),
        })
        harness.broker.retained.applyUnrouted({ ...entry, stamp: { ...entry.stamp } })
        await harness.clock.advance(5000)
      }

      beforeEach(() => harness.clock.advance(1000))

      it('is the stored one after an older deletion that another subscriber has received too', async () => {
        const other = await harness.connect('other')
        await harness.subscribe(other, '#')
        await harness.clock.advance(1000)
        const [deletion, stored] = entriesOf(1, '', 'stored')
        for (const entry of [stored!, deletion!]) {
          forward(entry)
          await received()
          await receiveAll(harness, other)
        }
        await harness.clock.advance(1000)
        await storeThroughAntiEntropy(stored!)
        assert.deepEqual(await received(), ['stored', '', 'stored'])
      })

      describe('because its stamp was too far ahead', () => {
        async function forwardAhead(entry: RetainedEntry): Promise<void> {
          const ahead = { ...entry, stamp: { ...entry.stamp, time: entry.stamp.time + timeOfWallMs(60_000) } }
          assert.equal(harness.broker.retained.applyForwarded(ahead), false)
          forward(ahead)
          await received()
          await harness.clock.advance(1000)
        }

        for (const qos of [0, 1] as const)
          for (const text of ['early', ''])
            it(`is not repeated when "${text}" at QoS ${qos} is stored with a corrected stamp`, async () => {
              await write('first', 0)
              const [entry] = entriesOf(qos, text)
              await forwardAhead(entry!)
              await storeThroughAntiEntropy(entry!)
              assert.deepEqual(await received(), ['first', text])
            })

        it('is another write of the same publisher that is stored instead', async () => {
          const [early, other] = entriesOf(1, 'early', 'other')
          await forwardAhead(early!)
          await storeThroughAntiEntropy(other!)
          assert.deepEqual(await received(), ['early', 'other'])
        })

        it('is a write with the same payload and other properties that is stored instead', async () => {
          const [early, other] = entriesOf(1, 'same', 'same')
          await forwardAhead(early!)
          await storeThroughAntiEntropy({ ...other!, properties: Uint8Array.of(0x01, 1) })
          assert.deepEqual(await received(), ['same', 'same'])
        })
      })

      /** Sends the writes from the reader's queue, in the form that they have after a migration. */
      async function sendFromRestoredQueue(...entries: RetainedEntry[]): Promise<void> {
        reader.vanish()
        await harness.clock.advance(20_000)
        const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
        for (const publication of entries) {
          const queued = { ...withQueuedStamp({ publication, target: undefined }), stamp: undefined }
          session.deliver(queued, session.subscriptions.get('#') ?? assert.fail())
        }
        reader = await harness.connect('reader', PERSISTENT)
        await received()
      }

      for (const older of [[''], ['older'], ['oldest', '']])
        it(`is the stored one after a restored queue has sent it before ${JSON.stringify(older)}`, async () => {
          const outdated = entriesOf(1, ...older)
          const [stored] = entriesOf(1, 'stored')
          if (older[0] === 'older') harness.broker.retained.apply(outdated[0]!)
          await sendFromRestoredQueue(stored!, ...outdated)
          await storeThroughAntiEntropy(stored!)
          assert.deepEqual(await received(), ['stored', ...older, 'stored'])
        })

      it('is not repeated if a restored queue has already sent a repeat', async () => {
        const [older, stored] = entriesOf(1, 'older', 'stored')
        await sendFromRestoredQueue(stored!, older!, repeatOf(stored!) as RetainedEntry)
        await storeThroughAntiEntropy(stored!)
        assert.deepEqual(await received(), ['stored', 'older', 'stored'])
      })

      describe('and that is a recent one from a migration tail', () => {
        function sendFromTail(publication: RetainedEntry): Promise<string[]> {
          const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
          const queued = { ...withQueuedStamp({ publication, target: undefined }), stamp: undefined }
          session.queue.holdFrom = session.queue.nextPosition
          session.deliver(queued, session.subscriptions.get('#') ?? assert.fail())
          session.queue.holdFrom = Infinity
          session.pump()
          return received()
        }

        for (const newer of ['newer', ''])
          it(`is not repeated if an older QoS 0 write is stored after "${newer}" has been sent`, async () => {
            const [older] = entriesOf(0, 'older')
            const [stored] = entriesOf(1, newer)
            await sendFromTail(stored!)
            await storeThroughAntiEntropy(older!)
            await storeThroughAntiEntropy(stored!)
            assert.deepEqual(await received(), [newer])
          })

        for (const topic of ['status', 'other'])
          it(`is not repeated if an earlier tail has sent a write to "${topic}" almost a minute ago`, async () => {
            await sendFromTail({ ...entriesOf(1, 'earlier')[0]!, topic })
            await harness.clock.advance(59_000)
            const [older] = entriesOf(0, 'older')
            const [stored] = entriesOf(1, 'newer')
            await sendFromTail(stored!)
            await harness.clock.advance(2000)
            await storeThroughAntiEntropy(older!)
            await storeThroughAntiEntropy(stored!)
            assert.deepEqual(await received(), ['earlier', 'newer'])
          })

        it('is a newer QoS 0 write whose forward was lost', async () => {
          await sendFromTail(entriesOf(1, 'older')[0]!)
          await storeThroughAntiEntropy(entriesOf(0, 'stored')[0]!)
          assert.deepEqual(await received(), ['older', 'stored'])
        })

        it('is repeated only to another subscriber if it has QoS 0 and its forward was lost', async () => {
          const other = await harness.connect('other')
          await harness.subscribe(other, '#')
          await harness.clock.advance(1000)
          const [stored] = entriesOf(0, 'stored')
          await sendFromTail({ ...stored!, qos: 1 })
          await storeThroughAntiEntropy(stored!)
          assert.deepEqual(await received(), ['stored'])
          assert.deepEqual(payloadsOf(await receiveAll(harness, other)), ['stored'])
        })
      })

      it('is not repeated because another session’s queue has sent an older one', async () => {
        const other = await harness.connect('other')
        await harness.subscribe(other, '#')
        await harness.clock.advance(1000)
        const [older, stored] = entriesOf(1, 'older', 'stored')
        const session = harness.broker.sessions.held.get('other') ?? assert.fail()
        session.deliver(stored!, session.subscriptions.get('#') ?? assert.fail())
        await receiveAll(harness, other)
        await sendFromRestoredQueue(stored!, older!)
        await storeThroughAntiEntropy(stored!)
        assert.deepEqual(await received(), ['stored', 'older', 'stored'])
        assert.deepEqual(payloadsOf(await receiveAll(harness, other)), ['stored'])
      })

      describe('and that is an old deletion from another session’s queue', () => {
        let deletion: RetainedEntry
        let older: RetainedEntry

        function sendDeletionToOther(): void {
          const session = harness.broker.sessions.held.get('other') ?? assert.fail()
          const subscription = session.subscriptions.get('#') ?? assert.fail()
          harness.broker.repeats.sentFromQueue(session, deletion, subscription)
        }

        async function agreeWithPeers(): Promise<void> {
          const sharing = { agreedAgoMs: 0, storedUnrouted: () => false, hasDeliveredNewer: () => false }
          const lookups = { recentOf: () => undefined, mayBeAhead: () => false }
          Object.assign(harness.broker.retained, { sharing: { ...sharing, ...lookups } })
          Object.assign(harness.forwarder, {
            whenFlushed: (onProgress: (offline: []) => void) => onProgress([]),
          })
          await harness.clock.advance(10_000)
        }

        beforeEach(async () => {
          await harness.subscribe(await harness.connect('other'), '#')
          const time = timeOfWallMs(harness.clock.wallNow() - 2 * harness.broker.retained.tombstoneTtlMs)
          deletion = entryOf('', 1, time)
          older = entryOf('older', 1, time - 1)
        })

        it('is that deletion after anti-entropy has discarded the message', async () => {
          harness.broker.retained.apply(older)
          forward(older)
          assert.deepEqual(await received(), ['older'])
          harness.broker.retained.discardOutdated(older)
          sendDeletionToOther()
          await agreeWithPeers()
          assert.deepEqual(await received(), ['older', ''])
        })

        for (const isForwarded of [false, true])
          it(`is a single deletion after an older forward, if its own forward ${isForwarded ? 'follows' : 'is lost'}`, async () => {
            sendDeletionToOther()
            forward(older)
            assert.deepEqual(await received(), ['older'])
            if (isForwarded) forward(deletion)
            await agreeWithPeers()
            assert.deepEqual(await received(), ['older', ''])
          })
      })

      it('is the stored one after an older deletion has been repeated', async () => {
        const [oldest, deletion, stored] = entriesOf(1, 'oldest', '', 'stored')
        await harness.clock.advance(20_000)
        for (const entry of [stored!, deletion!, oldest!]) {
          forward(entry)
          await received()
        }
        await storeThroughAntiEntropy(stored!)
        assert.deepEqual(await received(), ['stored', '', 'oldest', '', 'stored'])
      })

      it('is a QoS 0 write whose forward was lost, although it has been repeated to another subscriber', async () => {
        const other = await harness.connect('other')
        await harness.subscribe(other, '#')
        await harness.clock.advance(1000)
        const [older] = entriesOf(1, 'older')
        const [stored] = entriesOf(0, 'stored')
        const session = harness.broker.sessions.held.get('other') ?? assert.fail()
        const subscription = session.subscriptions.get('#') ?? assert.fail()
        harness.broker.repeats.sentFromQueue(session, stored!, subscription)
        forward(older!)
        assert.deepEqual(payloadsOf(await receiveAll(harness, other)), ['older', 'stored'])
        await storeThroughAntiEntropy(stored!)
        assert.deepEqual(await received(), ['older', 'stored'])
      })
    })

    it('is not repeated if the node of a migrated publisher forwards it again with its first stamp', async () => {
      const { retained } = harness.broker
      const id = { incarnation: 1, number: 1_000_000 }
      const entry = { ...entryOf('once', 2, retained.hybridClock.next()), id }
      retained.apply(entry)
      for (const incarnation of [id.incarnation, 2])
        harness.localRouter.deliverOnce(entry, id, { nodeId: `node-${incarnation}`, incarnation })
      assert.deepEqual(await received(), ['once'])
    })

    it('is repeated without waiting for a forward that the queue has already sent', async () => {
      const { retained, sessions } = harness.broker
      const session = sessions.held.get('reader') ?? assert.fail()
      const [older, newer] = ['older', 'newer'].map(text => entryOf(text, 1, retained.hybridClock.next()))
      reader.vanish()
      await harness.clock.advance(1000)
      for (const entry of [newer!, older!])
        session.deliver(entry, session.subscriptions.get('#') ?? assert.fail())
      retained.applyUnrouted(newer!)
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['newer', 'older', 'newer'])
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      await harness.clock.advance(5000)
      assert.deepEqual(await received(), ['newer', 'older', 'newer'])
    })

    it('is not repeated ahead of its forward, although a restart has ended the wait for that', async () => {
      reader.vanish()
      const time = timeOfWallMs(harness.clock.wallNow() - 5000)
      const entries = ['1', '2', '3'].map((text, index) => entryOf(text, 1, time + index))
      harness.broker.retained.applyUnrouted(entries[2]!)
      await harness.clock.advance(1000)
      harness = await harness.afterCrash()
      await harness.clock.advance(100)
      for (const entry of entries) {
        harness.localRouter.deliverOrdinary(entry)
        await harness.settle()
      }
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['1', '2', '3'])
    })

    for (const isOffline of [false, true])
      it(`is a deletion that has outlived its tombstone, and is ${isOffline ? 'queued' : 'sent'} before an older write`, async () => {
        if (isOffline) reader.vanish()
        await harness.settle()
        const time = timeOfWallMs(harness.clock.wallNow() - 2 * harness.broker.retained.tombstoneTtlMs)
        harness.localRouter.deliverOrdinary(entryOf('', 1, time))
        await harness.clock.advance(30_000)
        harness.localRouter.deliverOrdinary(entryOf('older', 1, time - 1))
        if (isOffline) {
          await harness.clock.advance(120_000)
          reader = await harness.connect('reader', PERSISTENT)
        }
        assert.deepEqual(await received(), ['', 'older', ''])
      })

    it('is repeated once for each of two subscription identifiers', async () => {
      harness = new MqttHarness({ inflightMax: 1, overlappingSubscriptions: 'separate' })
      device = await harness.connect('device')
      reader = await harness.connect('reader', PERSISTENT)
      for (const [index, topic] of ['#', 'status'].entries()) {
        const properties = { subscriptionIdentifier: index + 1 }
        reader.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }], properties })
        await harness.settle()
      }
      await publish(harness, device, 'other', 'in flight')
      await write('stored', 1)
      harness.localRouter.deliverOrdinary(entryOf('older', 1, timeOfWallMs(harness.clock.wallNow() - 5000)))
      await harness.settle()
      assert.deepEqual((await received()).slice(1), [
        'stored',
        'stored',
        'older',
        'older',
        'stored',
        'stored',
      ])
    })

    it('is a deletion from before the start whose tombstone is gone when the queue is sent', async () => {
      reader.vanish()
      await harness.settle()
      const time = timeOfWallMs(harness.clock.wallNow() - 5000)
      harness.broker.retained.apply(entryOf('', 1, time))
      harness.localRouter.deliverOrdinary(entryOf('older', 1, time - 1))
      await harness.settle()
      harness.broker.retained.discard('status')
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['older', ''])
    })

    it('is not repeated if it follows in the queue', async () => {
      reader.vanish()
      for (const payload of ['1', '2', '3']) await write(payload, 1)
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['1', '2', '3'])
    })

    for (const waitMs of [2000, 120_000])
      it(`is not followed by a deletion if the stored one expired ${waitMs} ms ago`, async () => {
        reader.vanish()
        await write('older', 1)
        await write('expiring', 1, { properties: { messageExpiryInterval: 1 } })
        await harness.clock.advance(1000 + waitMs)
        reader = await harness.connect('reader', PERSISTENT)
        assert.deepEqual(await received(), ['older'])
      })

    it('is not followed by a deletion if the stored one expires and is swept before its repeat', async () => {
      const { retained, repeats, sessions } = harness.broker
      const session = sessions.held.get('reader') ?? assert.fail()
      const older = entryOf('older', 1, retained.hybridClock.next())
      await write('expiring', 1, { properties: { messageExpiryInterval: 1 } })
      await harness.clock.advance(1000)
      session.history.tails = [{ from: 'previous', token: { epoch: 1, revision: 1 }, position: 0 }]
      repeats.sentFromQueue(session, older, session.subscriptions.get('#') ?? assert.fail())
      retained.sweep(Infinity)
      await harness.settle()
      assert.ok(retained.tombstones.droppedOf('status'))
      repeats.flush(session)
      assert.deepEqual(await received(), ['expiring'])
    })
  })

  for (const isIndexShared of [false, true])
    describe(isIndexShared ? 'on a worker without an index' : 'in a cluster', () => {
      let world: ClusterWorld
      let watcher: SimClient
      let first: SimClient
      let second: SimClient
      const watcherNode = isIndexShared ? 'node-0.w1' : 'node-0'
      const received = (): string[] => world.receivedBy('watcher')

      beforeEach(async () => {
        world = await ClusterWorld.start(1, isIndexShared ? { workers: 2, retained: { isIndexShared } } : {})
        if (isIndexShared) {
          await world.clock.advance(20_000)
          assert.notEqual(world.node(watcherNode).broker?.mqtt.retained.sharing?.view, undefined)
        }
        watcher = await world.subscribe('watcher', watcherNode, 'light')
        first = await world.connect('first', 'node-1')
        second = await world.connect('second', 'node-2')
      })

      /** The first writer's message reaches the watcher after the second writer's, which is newer. */
      async function race(qos: QoS, more: { isEmpty?: boolean; isLarge?: boolean } = {}): Promise<void> {
        world.conditions.block('node-1', watcherNode)
        first.publish('light', 1, { retain: true })
        await world.clock.advance(100)
        second.publish('light', qos, { retain: true, ...more })
        await world.clock.advance(100)
        world.conditions.unblock('node-1', watcherNode)
        await world.clock.advance(12_000)
      }

      for (const qos of [0, 1, 2] as const)
        it(`is the stored one at QoS ${qos}, although an older write arrives after it`, async () => {
          await race(qos)
          assert.deepEqual(received(), ['second-1', 'first-1', 'second-1'])
        })

      it('is a large stored message', async () => {
        await race(1, { isLarge: true })
        assert.deepEqual(received(), ['second-1', 'first-1', 'second-1'])
      })

      it('is the stored deletion', async () => {
        await race(1, { isEmpty: true })
        assert.deepEqual(received(), ['', 'first-1', ''])
      })

      it('is not repeated after a migration whose tail has put the older write first', async () => {
        watcher.dropConnection(false)
        watcher.connect('node-2')
        while (!watcher.isConnected) await world.clock.advance(0.1)
        world.conditions.block(watcherNode, 'node-2')
        await world.clock.advance(100)
        world.conditions.block('node-1', 'node-2')
        for (const writer of [first, second]) {
          writer.publish('light', 1, { retain: true })
          await world.clock.advance(100)
        }
        for (const node of ['node-1', watcherNode]) {
          world.conditions.unblock(node, 'node-2')
          await world.clock.advance(1000)
        }
        await world.clock.advance(12_000)
        assert.deepEqual(received(), ['first-1', 'second-1'])
      })

      it('is never an outdated QoS 0 write that has given up waiting for a migration tail', async () => {
        watcher.dropConnection(false)
        watcher.connect('node-2')
        while (!watcher.isConnected) await world.clock.advance(0.1)
        world.conditions.block(watcherNode, 'node-2')
        await world.clock.advance(100)
        first.publish('light', 0, { retain: true })
        await world.clock.advance(100)
        second.publish('light', 1, { retain: true })
        await world.clock.advance(limits.heldMsMax + 1000)
        world.conditions.unblock(watcherNode, 'node-2')
        await world.clock.advance(12_000)
        assert.deepEqual(received(), ['second-1'])
      })

      it('is not repeated at QoS 2', async () => {
        watcher.subscribe({ filter: '+', qos: 2, barrier: 'all' })
        await world.clock.advance(500)
        await race(2)
        assert.deepEqual(received(), ['second-1', 'first-1'])
      })

      it('is the stored one after a will that is too old to be retained', async () => {
        const socket = world.node('node-1').dial({ onData() {}, onClose() {} }) ?? assert.fail()
        const will = { topic: 'light', retain: true, qos: 1, payload: Buffer.from('will') } as const
        socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0, will }))
        await world.clock.advance(2000)
        world.node('node-1').crash('killed by the test')
        await world.clock.advance(2000)
        second.publish('light', 1, { retain: true })
        await world.clock.advance(30_000)
        assert.deepEqual(received(), ['second-1', 'will', 'second-1'])
      })

      it('is a QoS 0 write whose forward was lost with its link', async () => {
        first.publish('light', 1, { retain: true })
        await world.clock.advance(1000)
        world.conditions.block('node-2', watcherNode)
        await world.clock.advance(20_000)
        second.publish('light', 0, { retain: true })
        await world.clock.advance(10_000)
        world.conditions.unblock('node-2', watcherNode)
        await world.clock.advance(20_000)
        assert.deepEqual(received(), ['first-1', 'second-1'])
      })

      it('is a QoS 0 deletion whose forward was lost, although a newer subscription has received it', async () => {
        first.publish('light', 1, { retain: true })
        await world.clock.advance(1000)
        const links = ['node-1', 'node-2', 'node-1.w1', 'node-2.w1'].flatMap(from =>
          ['node-0', watcherNode].map(to => [from, to] as const),
        )
        for (const link of links) world.conditions.block(...link)
        await world.clock.advance(20_000)
        second.publish('light', 0, { retain: true, isEmpty: true })
        await world.subscribe('newcomer', watcherNode, 'light')
        await world.clock.advance(5000)
        for (const link of links) world.conditions.unblock(...link)
        await world.clock.advance(30_000)
        assert.deepEqual(received(), ['first-1', ''])
      })
    })

  it('is not repeated if its node’s clock is set back just after another wrong clock was corrected', async () => {
    const world = await ClusterWorld.start(1)
    await world.subscribe('watcher', 'node-0', 'light')
    const writer = await world.connect('writer', 'node-1')
    world.jumpWallClock('node-1', -86_400_000)
    await world.clock.advance(5000)
    writer.publish('light', 0, { retain: true })
    await world.clock.advance(100)
    world.jumpWallClock('node-1', 86_400_000)
    world.jumpWallClock('node-0', -600_000)
    await world.clock.advance(30_000)
    assert.deepEqual(world.receivedBy('watcher'), ['writer-1'])
  })

  describe('after a publisher has retransmitted a QoS 2 write in a failover', () => {
    let world: ClusterWorld
    let host: string
    let other: string
    let first: SimClient
    let second: SimClient

    beforeEach(async () => {
      world = await ClusterWorld.start(2)
      ;[host = ''] = world.node('node-0').broker!.coordinator.replication.records.inSyncHostsOf('node-0')
      other = host === 'node-1' ? 'node-2' : 'node-1'
      first = await world.connect('first', 'node-0')
      second = await world.connect('second', host)
    })

    /** Only the replica's host gets the first writer's message before node-0 is lost. The second writer then overwrites it. */
    async function failOver(beforeRetransmission = (): unknown => undefined): Promise<void> {
      world.conditions.block('node-0', other)
      first.publish('light', 2, { retain: true })
      await world.clock.advance(100)
      first.dropConnection(false)
      world.node('node-0').shouldRestart = false
      world.node('node-0').crash('killed by the test')
      second.publish('light', 1, { retain: true })
      await world.clock.advance(15_000)
      await beforeRetransmission()
      first.connect(host)
      await world.clock.advance(15_000)
    }

    it('is that write, which is stored again because no node may have it', async () => {
      await world.subscribe('watcher', other, 'light')
      await failOver()
      await world.subscribe('newcomer', other, 'light')
      assert.deepEqual(world.receivedBy('watcher'), ['second-1', 'first-1'])
      assert.deepEqual(world.receivedBy('newcomer'), ['first-1'])
    })

    for (const where of ['the replica’s host', 'the failed node'])
      it(`is that write although a subscriber on ${where} had received it`, async () => {
        await world.subscribe('blocker', other, 'light')
        const watcher = await world.subscribe(
          'watcher',
          where === 'the failed node' ? 'node-0' : host,
          'light',
        )
        world.clock.schedule(200, () => watcher.connect(host))
        world.clock.schedule(90, () => watcher.dropConnection(false))
        await failOver()
        assert.deepEqual(world.receivedBy('watcher').slice(-2), ['second-1', 'first-1'])
      })

    for (const qos of [0, 1] as const)
      it(`is that write at QoS ${qos} if the topic awaits another forward and the session migrates right afterwards`, async () => {
        await world.subscribe('blocker', other, 'light')
        const watcher = await world.connect('watcher', host)
        watcher.subscribe({ filter: 'light', qos, barrier: 'all' })
        await world.clock.advance(5000)
        await failOver(() => {
          // Simulates a write that arrives through anti-entropy.
          const { retained } = world.node(host).broker!.mqtt
          const stored = retained.entryOf('light') ?? assert.fail()
          retained.applyUnrouted({ ...stored, stamp: { ...stored.stamp, time: retained.hybridClock.next() } })
          world.clock.schedule(200, () => {
            watcher.dropConnection(false)
            watcher.connect(other)
          })
        })
        assert.deepEqual(world.holdersOf('watcher'), [other])
        assert.deepEqual(world.receivedBy('watcher'), ['first-1', 'second-1', 'first-1'])
      })

    it('is that write although the session of a subscriber that had received it is migrating', async () => {
      await world.subscribe('blocker', other, 'light')
      const watcher = await world.subscribe('watcher', host, 'light')
      await failOver(async () => {
        const session = world.node(host).broker!.mqtt.sessions.held.get('watcher') ?? assert.fail()
        watcher.dropConnection(false)
        watcher.connect(other)
        while (session.departure === undefined) await world.clock.advance(0.1)
        world.conditions.block(host, other)
        world.clock.schedule(500, () => world.conditions.unblock(host, other))
      })
      assert.deepEqual(world.receivedBy('watcher').slice(-2), ['second-1', 'first-1'])
    })
  })
})
