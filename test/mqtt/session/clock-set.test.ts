import assert from 'node:assert/strict'
import type { Store } from '../../../core/ports/storage/store.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { storeTimelineMemory } from '../../../src/storage/store-timeline-memory.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const DAY_MS = 86_400_000
const FORWARD = { byMs: 14 * DAY_MS, how: 'forward by two weeks' }
const BACK = { byMs: -DAY_MS, how: 'back by a day' }
const expiring = (seconds: number) => ({ properties: { messageExpiryInterval: seconds } })

describe('Expiry and the wall clock:', () => {
  let harness: MqttHarness

  beforeEach(() => {
    harness = new MqttHarness()
  })

  /** Connects a client, subscribes it to `news` and drops it without DISCONNECT. */
  async function leave(clientId: string, expirySeconds: number, willDelaySeconds?: number): Promise<void> {
    const will = {
      topic: 'gone',
      payload: Buffer.from(clientId),
      qos: 1 as const,
      retain: false,
      properties: { willDelayInterval: willDelaySeconds ?? 0 },
    }
    const client = await harness.connect(clientId, {
      clean: false,
      properties: { sessionExpiryInterval: expirySeconds },
      ...(willDelaySeconds === undefined ? {} : { will }),
    })
    await harness.subscribe(client, 'news')
    client.vanish()
    await harness.settle()
  }

  async function publish(
    topic: string,
    payload: string,
    expirySeconds: number,
    retain = false,
  ): Promise<void> {
    const publisher = await harness.connect('publisher')
    const properties = expiring(expirySeconds)
    publisher.send({
      cmd: 'publish',
      topic,
      payload,
      qos: 1,
      messageId: 1,
      dup: false,
      retain,
      ...properties,
    })
    await harness.settle()
  }

  /** Connects a client and subscribes it to `filter`, if given. Returns the expiry intervals of the messages it receives, by payload. */
  async function arriving(clientId: string, filter?: string): Promise<Record<string, number | undefined>> {
    const properties = { sessionExpiryInterval: 3600 }
    const client = await harness.connect(clientId, { clean: false, properties })
    if (filter !== undefined) await harness.subscribe(client, filter)
    return Object.fromEntries(
      client
        .of('publish')
        .map(({ payload, properties: given }) => [String(payload), given?.messageExpiryInterval]),
    )
  }

  for (const { byMs, how } of [FORWARD, BACK]) {
    describe(`when the clock is set ${how},`, () => {
      it('a session still ends after its expiry interval', async () => {
        await leave('x', 60)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(58_000)
        assert.ok(harness.broker.sessions.held.has('x'))
        await harness.clock.advance(4000)
        assert.ok(!harness.broker.sessions.held.has('x'))
      })

      it('[MQTT-3.1.2-8] a will is published when its delay ends', async () => {
        const watcher = await harness.connect('watcher')
        await harness.subscribe(watcher, 'gone')
        await leave('x', 3600, 30)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(28_000)
        assert.equal(watcher.of('publish').length, 0)
        await harness.clock.advance(4000)
        assert.equal(watcher.of('publish').length, 1)
      })

      it('[MQTT-3.3.2-6] a queued message is sent with its remaining expiry interval', async () => {
        await leave('x', 3600)
        await publish('news', 'queued', 60)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(20_000)
        assert.deepEqual(await arriving('x'), { queued: 40 })
      })

      it('[MQTT-3.3.2-5] a queued message that has expired is not sent', async () => {
        await leave('x', 3600)
        await publish('news', 'queued', 60)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(61_000)
        assert.deepEqual(await arriving('x'), {})
      })

      it('[MQTT-3.3.2-6] a retained message lasts for its expiry interval', async () => {
        await publish('price', '42', 60, true)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(20_000)
        assert.deepEqual(await arriving('x', 'price'), { 42: 40 })
        await harness.clock.advance(41_000)
        assert.deepEqual(await arriving('y', 'price'), {})
      })

      it('a retained-message tombstone is kept for its TTL', async () => {
        await publish('price', '42', 60, true)
        await publish('price', '', 60, true)
        harness.clock.jumpWallClock(byMs)
        await harness.clock.advance(DAY_MS - 120_000)
        assert.equal(harness.broker.retained.entryCount, 1)
        await harness.clock.advance(240_000)
        assert.equal(harness.broker.retained.entryCount, 0)
      })

      it('newer retained messages and deletions replace older ones', async () => {
        await publish('price', '1', 3600, true)
        harness.clock.jumpWallClock(byMs)
        await publish('price', '2', 3600, true)
        assert.deepEqual(Object.keys(await arriving('x', 'price')), ['2'])
        await publish('price', '', 3600, true)
        assert.deepEqual(await arriving('y', 'price'), {})
      })
    })
  }

  describe('after a node restart,', () => {
    let store: Store

    beforeEach(async () => {
      store = new MemoryStore({ clock: { defer: queueMicrotask } })
      await start(0)
    })

    /** Restarts the node on the same store, with the wall clock `aheadMs` after the start of simulated time. */
    async function start(aheadMs: number): Promise<void> {
      harness = new MqttHarness({}, store, false)
      harness.clock.jumpWallClock(aheadMs)
      await harness.timeline.resume(storeTimelineMemory(new JournalWriter(store)))
      await harness.broker.restore()
      const stored = harness.broker.sessions.held.get('x')?.token
      const token = stored ?? { epoch: 1, revision: 1 }
      harness.ownership.answer = () => ({
        status: 'claimed',
        token,
        resumableToken: stored,
        isTransferred: false,
      })
      harness.broker.serve('0.0.0')
    }

    it('queued messages keep their remaining expiry intervals, less the downtime, although the clock had been set forward', async () => {
      await leave('x', 600)
      await publish('news', 'short', 300)
      await publish('news', 'long', 600)
      harness.clock.jumpWallClock(FORWARD.byMs)
      await harness.clock.advance(100_000)
      // Down for five minutes.
      await start(FORWARD.byMs + 400_000)
      const { long, short } = await arriving('x')
      assert.equal(short, undefined)
      assert.ok(Math.abs((long ?? 0) - 200) <= 1, `${long} s are left`)
    })

    it('a session that expired while the node was down is removed', async () => {
      await leave('x', 600)
      await start(500_000)
      assert.ok(harness.broker.sessions.held.has('x'))
      await start(700_000)
      await harness.clock.advance(2000)
      assert.ok(!harness.broker.sessions.held.has('x'))
    })
  })
})
