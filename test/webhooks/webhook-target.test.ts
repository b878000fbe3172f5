import assert from 'node:assert/strict'
import { DiskShare, PAUSE_AT_SHARE_MS } from '../../core/disk-share.ts'
import { rowsUnder } from '../../core/key-ranges.ts'
import { limits } from '../../core/limits.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { microtaskDrainer } from '../../sim/world/ambient.ts'
import { detachFromRevisions } from '../../src/data-tools/stored-sessions.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { StoreWebhookJournal, WEBHOOKS_PREFIX } from '../../src/storage/store-webhook-journal.ts'
import { jsonOf } from '../../src/webhooks/stored-events.ts'
import { UNCONFIGURED_MS_MAX } from '../../src/webhooks/webhook-target.ts'
import { Webhooks } from '../../src/webhooks/webhooks.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { FakeReceiver, numberedTopics, webhookMetric, type ReceivedEvent } from './fake-receiver.ts'

const HOUR_MS = 3_600_000
const MIB = 1024 * 1024

describe('a webhook', () => {
  let clock: VirtualClock
  let store: MemoryStore
  let receiver: FakeReceiver
  let webhooks: Webhooks
  let diskShare: DiskShare
  let pausedCount: number
  let room: { isFull: boolean; isDiskDepleted: boolean }
  let lossText: string | undefined
  let logged: unknown[]
  let rowsRead: number
  let random: SeededRandom
  /** The topics of the dead letters; undefined while their queue is unavailable. */
  let deadLetters: (string | undefined)[] | undefined

  /** Starts a process on the store. */
  async function start(names = ['crm']): Promise<void> {
    const log = (_message: string, fields?: object): void =>
      void logged.push((fields as { event: string }).event)
    const recovery = { recover: () => Promise.resolve(false), lossCount: 0 }
    const journal = new StoreWebhookJournal(new JournalWriter(store, recovery))
    const readRows = journal.readRows.bind(journal)
    journal.readRows = async function* (...range) {
      for await (const row of readRows(...range)) {
        rowsRead++
        yield row
      }
    }
    diskShare = new DiskShare(clock)
    const events = ['message.published' as const]
    const configs = names.map(name => ({ name, url: '', secret: 'some secret text', events, topics: ['#'] }))
    webhooks = new Webhooks(
      { nodeId: 'node-0', cluster: 'test', webhooks: configs },
      {
        clock,
        random,
        logger: { ...silentLogger, info: log, warn: log },
        journal,
        room,
        requests: { ask: () => Promise.reject(new Error('no peers')), serve: () => undefined },
        lossFile: { read: async () => lossText, write: async text => void (lossText = text) },
        callerOf: () => receiver,
      },
    )
    await Promise.all([webhooks.restore(), clock.advance(100)])
    webhooks.start({
      timeline: clock,
      diskShare,
      isMigrating: () => false,
      peers: () => [],
      deadLetter: async (_webhook, _batchId, events) => {
        deadLetters?.push(
          ...events.map(event => (JSON.parse(jsonOf(Buffer.from(event))) as ReceivedEvent).topic),
        )
        return deadLetters !== undefined
      },
    })
  }

  async function stop(): Promise<void> {
    await Promise.all([webhooks.stop(), clock.advance(3000)])
    diskShare.stop()
  }

  beforeEach(async () => {
    clock = new VirtualClock(microtaskDrainer())
    store = new MemoryStore({ clock })
    random = new SeededRandom(1)
    receiver = new FakeReceiver()
    pausedCount = 0
    room = { isFull: false, isDiskDepleted: false }
    lossText = undefined
    logged = []
    rowsRead = 0
    deadLetters = []
    await start()
  })

  function publish(topics: readonly string[], payload = Buffer.from('x'), isAcknowledged = false): void {
    const acceptance = isAcknowledged
      ? ({
          requireCommitted: () => undefined,
          hold: () => pausedCount++,
          releaseHold: () => pausedCount--,
        } as unknown as Acceptance)
      : undefined
    for (const topic of topics)
      webhooks.published?.(
        { topic, payload, qos: 0, retain: false, publisher: 'a' } as unknown as Publication,
        acceptance,
      )
  }

  const metric = (name: string): number | undefined => webhookMetric(webhooks, name)

  async function storedKeys(): Promise<string[]> {
    const keys: string[] = []
    for await (const [key] of rowsUnder(store, WEBHOOKS_PREFIX)) keys.push(key)
    return keys
  }

  it('batches events that arrive together', async () => {
    publish(['a'])
    await clock.advance(100)
    publish(['b'])
    await clock.advance(1000)
    publish(['c'])
    await clock.advance(1000)
    assert.deepEqual(
      receiver.requests.map(({ events }) => events.map(({ topic }) => topic)),
      [['a', 'b'], ['c']],
    )
    assert.deepEqual(
      [metric('events_sent_total'), metric('events_waiting'), metric('backlog_bytes')],
      [3, 0, 0],
    )
  })

  it('sends payloads with line breaks and binary payloads unchanged', async () => {
    publish(['a\nb'], Buffer.from('\n"two\nlines"'))
    publish(['binary'], Buffer.of(0xff, 0x0a))
    publish(['empty'], Buffer.of())
    await clock.advance(1000)
    assert.deepEqual(
      receiver.accepted.map(({ topic, payload }) => [topic, payload]),
      [
        ['a\nb', '\n"two\nlines"'],
        ['binary', '/wo='],
        ['empty', ''],
      ],
    )
  })

  it('retries a batch under the same id, in order, with a backoff of up to a minute', async () => {
    receiver.status = undefined
    publish(['a'])
    await clock.advance(HOUR_MS)
    const { requests } = receiver
    assert.ok(requests.length >= 60 && requests.length <= 130, String(requests.length))
    assert.equal(new Set(requests.map(({ id }) => id)).size, 1)
    publish(['b'])
    receiver.status = 200
    await clock.advance(61_000)
    assert.deepEqual(receiver.summary, ['a', 'b'])
    assert.deepEqual(logged, ['webhook.request-failed', 'webhook.recovered'])
  })

  for (const [value, delayMs] of [
    ['90', 90_000],
    ['99999999', HOUR_MS],
  ] as const)
    it(`waits ${delayMs} ms after Retry-After: ${value}`, async () => {
      receiver.status = 429
      receiver.headers = { 'retry-after': value }
      publish(['a'])
      await clock.advance(delayMs)
      assert.equal(receiver.requests.length, 1)
      receiver.status = 200
      await clock.advance(1000)
      assert.deepEqual(receiver.summary, ['a'])
    })

  it('keeps a long backlog through an outage and a restart, without reading it at the start', async () => {
    receiver.status = 503
    const topics = numberedTopics(12_000)
    publish(topics, Buffer.alloc(1500, 'x'), true)
    await clock.advance(1000)
    await stop()
    rowsRead = 0
    await start()
    assert.ok(rowsRead < topics.length / 10, String(rowsRead))
    assert.equal(metric('events_waiting'), topics.length)
    receiver.status = 200
    await clock.advance(60_000)
    assert.deepEqual(receiver.summary, topics)
    assert.ok(receiver.requests.every(({ events }) => events.length <= limits.webhookBatchEventsMax))
    assert.deepEqual(await storedKeys(), [`${WEBHOOKS_PREFIX}crm/state`])
  }).timeout(20_000)

  it('repeats an unanswered request after a restart with the same id and events', async () => {
    receiver.status = () => new Promise(() => undefined)
    publish(['a', 'b'])
    await clock.advance(1000)
    publish(['c'])
    await stop()
    receiver.status = 200
    await start()
    await clock.advance(1000)
    assert.deepEqual(receiver.requests[1], receiver.requests[0])
    assert.deepEqual(receiver.summary, ['a', 'b', 'c'])
  })

  it('drops unacknowledged events at its share of the disk, and reports them in their place, also after a restart', async () => {
    receiver.status = 503
    diskShare.spareBytes = 60 * MIB
    const topics = numberedTopics(25)
    publish(topics, Buffer.alloc(MIB, 'x'))
    assert.equal(metric('events_dropped_total'), 5)
    assert.deepEqual(logged, ['webhook.queue-full'])
    await stop()
    await start()
    receiver.status = 200
    await clock.advance(10_000)
    publish(['later'])
    await clock.advance(1000)
    assert.deepEqual(receiver.summary, [...topics.slice(0, 20), '5 dropped', 'later'])
  }).timeout(20_000)

  it('pauses publishers at its share, and releases them when the receiver has made room', async () => {
    diskShare.spareBytes = 0
    const topics = numberedTopics(18)
    publish(topics, Buffer.alloc(MIB, 'x'), true)
    assert.equal(pausedCount, 2)
    await clock.advance(300)
    assert.deepEqual([pausedCount, receiver.summary], [0, topics])
  })

  it('refuses publishers after a futile pause, and bounds the events that cannot be refused', async () => {
    receiver.status = 503
    room.isDiskDepleted = true
    publish(numberedTopics(5), Buffer.alloc(MIB, 'x'), true)
    assert.deepEqual([pausedCount, webhooks.refuses('a')], [1, false])
    await clock.advance(PAUSE_AT_SHARE_MS + 1000)
    assert.deepEqual([pausedCount, webhooks.refuses('a'), webhooks.refuses('$other')], [0, true, false])
    publish(numberedTopics(30), Buffer.alloc(MIB, 'x'), true)
    assert.deepEqual([metric('events_waiting'), metric('events_dropped_total')], [20, 15])
  })

  for (const rejection of [400, 413, 422])
    it(`dead-letters only the event that is rejected with ${rejection}, and delivers the rest of its batch`, async () => {
      receiver.status = events => (events.some(({ topic }) => topic === 'bad') ? rejection : 200)
      publish(['a', 'b', 'bad', 'c'])
      await clock.advance(2000)
      assert.deepEqual([receiver.summary, deadLetters], [['a', 'b', 'c'], ['bad']])
      assert.deepEqual([metric('events_dropped_total'), metric('events_rejected_total')], [0, 1])
      assert.deepEqual(logged, ['webhook.rejected'])
    })

  it('returns to large batches after it has found an invalid event', async () => {
    receiver.status = events => (events.some(({ topic }) => topic === 'bad') ? 400 : 200)
    publish(['bad', ...numberedTopics(2000)])
    await clock.advance(2000)
    assert.equal(receiver.summary.length, 2000)
    assert.ok(receiver.requests.length < 30, String(receiver.requests.length))
  })

  it('dead-letters whole batches while invalid events have caused a long backlog', async () => {
    receiver.status = 400
    publish(numberedTopics(80), Buffer.alloc(100_000, 'x'))
    await clock.advance(2000)
    assert.deepEqual(deadLetters, numberedTopics(80))
    assert.notEqual(receiver.requests[1]?.events[0]?.topic, 'orders/0')
  })

  it('keeps a rejected event until its dead letter is stored, without sending it again', async () => {
    receiver.status = 400
    deadLetters = undefined
    publish(['bad'])
    await clock.advance(10_000)
    assert.deepEqual(webhooks.awaited, ['crm:rejected'])
    deadLetters = []
    await clock.advance(2000)
    assert.deepEqual([deadLetters, webhooks.awaited, receiver.requests.length], [['bad'], [], 1])
  })

  it('delivers later events while a dead letter cannot be stored, and keeps that one through a restart', async () => {
    receiver.status = events => (events.some(({ topic }) => topic === 'bad') ? 400 : 200)
    deadLetters = undefined
    publish(['a', 'bad', 'b'])
    await clock.advance(2000)
    assert.deepEqual([receiver.summary, webhooks.awaited.length], [['a', 'b'], 1])
    const requestCount = receiver.requests.length
    await stop()
    await start()
    await clock.advance(2000)
    deadLetters = []
    await clock.advance(2000)
    assert.deepEqual([deadLetters, receiver.requests.length, webhooks.awaited], [['bad'], requestCount, []])
  })

  it('splits batches rejected with 413, keeps the order, and keeps using the smaller batch size', async () => {
    receiver.status = events => (events.length > 40 ? 413 : 200)
    const topics = numberedTopics(1000)
    publish(topics)
    await clock.advance(1000)
    assert.deepEqual([receiver.summary, metric('failures_total')], [topics, 4])
  })

  it('keeps a rejected loss report for later, without retrying in a loop', async () => {
    await stop()
    lossText = JSON.stringify({ crm: { count: 2, isEstimate: false } })
    receiver.status = 400
    await start()
    for (const topic of ['a', 'b']) {
      publish([topic])
      await clock.advance(HOUR_MS)
    }
    assert.ok(receiver.requests.length <= 7, String(receiver.requests.length))
    receiver.status = 200
    publish(['c'])
    await clock.advance(1000)
    assert.deepEqual(
      [receiver.summary, deadLetters],
      [
        ['2 dropped', 'c'],
        ['a', 'b'],
      ],
    )
  })

  it('keeps its backlog when its data is restored into another cluster', async () => {
    receiver.status = 503
    publish(['a'])
    await stop()
    await Promise.all([detachFromRevisions(store), clock.advance(100)])
    receiver.status = 200
    await start()
    await clock.advance(1000)
    assert.deepEqual(receiver.summary, ['a'])
  })

  it('sends the waiting events at shutdown', async () => {
    publish(['last'])
    await stop()
    assert.deepEqual([receiver.summary, webhooks.awaited, logged], [['last'], [], []])
  })

  for (const [what, lost, expected] of [
    ['an earlier event', 1, ['a', '1 dropped', 'c']],
    ['the last event', 2, ['a', 'b', '1 dropped']],
    ['the state', 3, ['a', 'b', 'c']],
  ] as const)
    it(`goes on after a damaged disk has lost ${what} of its backlog`, async () => {
      receiver.status = 503
      publish(['a', 'b', 'c'], undefined, true)
      await stop()
      store.append([{ type: 'del', key: (await storedKeys())[lost] as string }])
      await clock.advance(100)
      await start()
      receiver.status = 200
      await clock.advance(5000)
      assert.deepEqual([receiver.summary, metric('backlog_bytes')], [expected, 0])
    })

  it('reports the losses that release 0.7.0 has counted, once', async () => {
    await stop()
    lossText = JSON.stringify({
      crm: { count: 7, isEstimate: true },
      removed: { count: 1, isEstimate: false },
    })
    await start()
    publish(['a'])
    await clock.advance(1000)
    assert.deepEqual(
      [receiver.summary, receiver.accepted[0]?.estimated, lossText],
      [['7 dropped', 'a'], true, undefined],
    )
  })

  describe('that is removed from the configuration', () => {
    const topics = numberedTopics(1200)

    beforeEach(async () => {
      receiver.status = 503
      publish(topics)
      await stop()
      receiver.status = 200
      await start([])
      await clock.advance(1000)
    })

    it('gets its events if it is configured again', async () => {
      assert.ok(logged.includes('webhook.unconfigured'))
      await stop()
      await start()
      await clock.advance(1000)
      assert.deepEqual(receiver.summary, topics)
    })

    it('leaves nothing on disk after a day, even if the node restarts meanwhile', async () => {
      await stop()
      await clock.advance(UNCONFIGURED_MS_MAX - 60_000)
      await start([])
      await clock.advance(30_000)
      assert.equal(metric('events_waiting'), topics.length)
      await clock.advance(30_000)
      assert.deepEqual([await storedKeys(), metric('events_dropped_total')], [[], topics.length])
    })

    it('leaves nothing on a depleted disk', async () => {
      room.isDiskDepleted = true
      await clock.advance(3000)
      assert.deepEqual(await storedKeys(), [])
    })
  })
})
