import assert from 'node:assert/strict'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { FIRST_WILL_NUMBER } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { payloadsOf, PERSISTENT, publish, receiveAll, subscribe } from './support/subscriber.ts'

describe('Delivery at QoS 0', () => {
  let harness: MqttHarness
  let device: MemoryClient
  let reader: MemoryClient

  const write = (topic: string, payload: string, qos: QoS) =>
    publish(harness, device, topic, payload, { qos, retain: true })
  const sentSoFar = (): string[] => payloadsOf(reader.of('publish'))
  const received = async (): Promise<string[]> =>
    (await receiveAll(harness, reader)).map(({ payload, qos }) => `${String(payload)} at ${qos}`)

  beforeEach(async () => {
    harness = new MqttHarness({ inflightMax: 1, queueWindow: 4, overlappingSubscriptions: 'separate' })
    device = await harness.connect('device')
    reader = await harness.connect('reader', PERSISTENT)
  })

  describe('of a retained write that arrives after the stored one', () => {
    function entryOf(text: string, qos: QoS): RetainedEntry {
      const stamp = { time: harness.broker.retained.hybridClock.next(), origin: 1 }
      const message = { topic: 'blind', payload: Buffer.from(text), qos, retain: true, publisher: '' }
      return { ...message, properties: undefined, expiresAtMs: undefined, stamp }
    }

    async function race(olderQos: QoS, stored: string, storedQos: QoS): Promise<void> {
      const older = entryOf('up', olderQos)
      await write('blind', stored, storedQos)
      harness.localRouter.deliverOrdinary(older)
    }

    for (const [olderQos, subscribedQos] of [
      [0, 0],
      [1, 0],
      [2, 0],
      [0, 1],
      [0, 2],
    ] as const)
      for (const stored of ['down', ''])
        it(`is skipped if it has QoS ${olderQos}, the subscription QoS ${subscribedQos}, and "${stored}" is stored`, async () => {
          await harness.subscribe(reader, 'blind', subscribedQos)
          await race(olderQos, stored, 0)
          assert.deepEqual(await received(), [`${stored} at 0`])
          assert.equal(harness.broker.stats.droppedOutdated, 1)
        })

    it('is not skipped if it equals the stored one, which then needs no repeat', async () => {
      await harness.subscribe(reader, 'blind', 0)
      await race(0, 'up', 0)
      assert.deepEqual(await received(), ['up at 0', 'up at 0'])
    })

    it('is followed by a repeat at QoS 1 if it cannot be skipped', async () => {
      await harness.subscribe(reader, 'blind', 1)
      await race(1, 'down', 0)
      assert.deepEqual(await received(), ['down at 0', 'up at 1', 'down at 1'])
    })

    it('is skipped for the QoS 0 one of two overlapping subscriptions', async () => {
      await subscribe(harness, reader, [{ topic: '#', qos: 1 }], 1)
      await subscribe(harness, reader, [{ topic: 'blind', qos: 0 }], 2)
      await race(1, 'down', 1)
      assert.deepEqual(await received(), ['down at 0', 'down at 1', 'up at 1', 'down at 1'])
    })

    it('is not followed by a repeat for a QoS 0 subscription that overlaps one at QoS 2', async () => {
      await subscribe(harness, reader, [{ topic: '#', qos: 2 }], 1)
      await subscribe(harness, reader, [{ topic: 'blind', qos: 0 }], 2)
      await race(1, 'down', 2)
      assert.deepEqual((await received()).toSorted(), ['down at 0', 'down at 2', 'up at 1'])
    })

    it('is not followed by a repeat of the will that has replaced it', async () => {
      const { localRouter, broker } = harness
      await harness.subscribe(reader, 'blind', 0)
      const status = entryOf('online', 1)
      const will = entryOf('offline', 1)
      broker.retained.apply(will)
      localRouter.deliverOnce(will, { incarnation: 9, number: FIRST_WILL_NUMBER }, undefined)
      localRouter.deliverOrdinary(status)
      localRouter.wills.repeatLatest(status, repeat => localRouter.deliverOrdinary(repeat))
      assert.deepEqual(await received(), ['offline at 0'])
    })
  })

  describe('while messages are queued', () => {
    async function queueJobs(count: number): Promise<void> {
      for (let job = 0; job < count; job++) await publish(harness, device, 'jobs', 'job')
    }

    for (const jobCount of [3, 20]) {
      it(`does not wait for ${jobCount} jobs on another topic`, async () => {
        await harness.subscribe(reader, '#')
        await queueJobs(jobCount)
        await write('temperature', '21', 0)
        await publish(harness, device, 'stop', 'stop', { qos: 0 })
        assert.deepEqual(sentSoFar(), ['job', '21', 'stop'])
      })

      it(`waits for a write of its topic behind ${jobCount} jobs, and delays no other topic`, async () => {
        await harness.subscribe(reader, '#')
        await queueJobs(jobCount)
        await write('status', 'offline', 1)
        await queueJobs(2)
        await write('status', 'online', 0)
        await publish(harness, device, 'status', 'event', { qos: 0 })
        await write('temperature', '21', 0)
        assert.deepEqual(sentSoFar(), ['job', '21'])
        await received()
        assert.deepEqual(sentSoFar().slice(jobCount + 1), ['offline', 'online', 'event', 'job', 'job'])
        assert.equal(harness.broker.stats.heldBytes, 0)
      })
    }

    it('waits for a write that was queued while the client was offline', async () => {
      await harness.subscribe(reader, '#')
      reader.vanish()
      await queueJobs(1)
      await write('status', 'offline', 1)
      reader = await harness.connect('reader', PERSISTENT)
      await write('status', 'online', 0)
      assert.deepEqual(await received(), ['job at 1', 'offline at 1', 'online at 0'])
    })

    it('does not wait behind another topic that began to wait earlier', async () => {
      await harness.subscribe(reader, '#')
      await queueJobs(1)
      for (const topic of ['a', 'b']) await write(topic, `old ${topic}`, 1)
      for (const topic of ['b', 'a']) await write(topic, `new ${topic}`, 0)
      await received()
      assert.deepEqual(sentSoFar(), ['job', 'old a', 'new a', 'old b', 'new b'])
    })

    it('does not wait for the queue with the retained messages of a new QoS 0 subscription', async () => {
      await harness.subscribe(reader, 'jobs')
      await write('plant/temperature', '21', 0)
      await queueJobs(3)
      await harness.subscribe(reader, 'plant/#', 0)
      await publish(harness, device, 'plant/stop', 'stop', { qos: 0 })
      assert.deepEqual(sentSoFar(), ['job', '21', 'stop'])
    })

    it('waits for a migration tail only with a write whose topic the tail may contain', async () => {
      await harness.subscribe(reader, 'status', 1)
      await harness.subscribe(reader, 'temperature', 0)
      const session = harness.broker.sessions.held.get('reader') ?? assert.fail()
      session.queue.holdFrom = session.queue.nextPosition
      await write('status', 'online', 0)
      await write('temperature', '21', 0)
      assert.deepEqual(sentSoFar(), ['21'])
      session.queue.holdFrom = Infinity
      session.pump()
      assert.deepEqual(await received(), ['21 at 0', 'online at 0'])
    })
  })
})
