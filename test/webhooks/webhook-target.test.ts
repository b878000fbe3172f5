import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { limits } from '../../core/limits.ts'
import { WebhookTarget, type QueuedEvent } from '../../src/webhooks/webhook-target.ts'
import { silentLogger } from '../support/silent-logger.ts'

const HOUR_MS = 3_600_000

describe('WebhookTarget', () => {
  let clock: VirtualClock
  let target: WebhookTarget
  /** The receiver's HTTP status, or a function of the event names that returns it; undefined if unreachable. */
  let status: number | undefined | ((names: readonly string[]) => number | Promise<number>)
  let requests: { readonly id: string | undefined; readonly events: readonly unknown[] }[]
  let lines: string[]

  beforeEach(() => {
    clock = new VirtualClock()
    status = 200
    requests = []
    lines = []
    const log = (message: string): void => void lines.push(message)
    target = new WebhookTarget(
      {
        name: 'crm',
        secret: 'some secret text',
        cluster: 'test',
        lossEvent: ({ count }) => event(`${count} dropped`),
      },
      {
        ...{ clock, random: new SeededRandom(1), logger: { ...silentLogger, info: log, warn: log } },
        caller: {
          close: () => undefined,
          post: (body, headers) => {
            const { events } = JSON.parse(body.toString()) as { events: { name: string }[] }
            requests.push({ id: headers['webhook-id'], events })
            if (typeof status === 'function') return Promise.resolve(status(events.map(({ name }) => name)))
            return status === undefined
              ? Promise.reject(new Error('cannot be reached'))
              : Promise.resolve(status)
          },
        },
      },
    )
  })

  const event = (name: string, bytes = 100): QueuedEvent => ({ bytes, toJSON: () => ({ name }) })
  const offer = (name: string, bytes?: number): void => target.offer(() => event(name, bytes))
  const names = (index: number) => requests[index]?.events.map(each => (each as { name: string }).name)

  it('batches events that arrive together', async () => {
    offer('a')
    offer('b')
    await clock.advance(1000)
    offer('c')
    await clock.advance(1000)
    assert.deepEqual([names(0), names(1), requests.length], [['a', 'b'], ['c'], 2])
    assert.deepEqual(target.stats, { sent: 3, dropped: 0, failures: 0 })
  })

  it('retries a batch under the same id, in order, with a backoff of up to a minute', async () => {
    status = undefined
    offer('a')
    await clock.advance(HOUR_MS)
    assert.ok(requests.length >= 60 && requests.length <= 130, String(requests.length))
    assert.equal(new Set(requests.map(({ id }) => id)).size, 1)
    offer('b')
    status = 200
    await clock.advance(60_000)
    assert.deepEqual([names(requests.length - 2), names(requests.length - 1)], [['a'], ['b']])
    assert.deepEqual(
      lines.map(line => /request failed|recovered/.exec(line)?.[0]),
      ['request failed', 'recovered'],
    )
  })

  it('bounds the queue while the receiver is down, and reports how many events were dropped', async () => {
    status = 503
    offer('first')
    await clock.advance(1000)
    let made = 0
    for (let i = 0; i < limits.webhookEventsMax * 3; i++)
      target.offer(() => {
        made++
        return event(`${i}`)
      })
    assert.equal(made, limits.webhookEventsMax)
    assert.equal(target.queuedCount, limits.webhookEventsMax)
    assert.equal(target.stats.dropped, limits.webhookEventsMax * 2)
    assert.equal(lines.filter(line => line.includes('queue is full')).length, 1)
    status = 200
    do await clock.advance(60_000)
    while (target.stats.sent < limits.webhookEventsMax + 2)
    const all = requests.filter(({ id }, index) => requests.findIndex(other => other.id === id) === index)
    const got = all.flatMap(({ events }) => events as { name: string }[]).map(({ name }) => name)
    assert.equal(got.length, limits.webhookEventsMax + 2)
    assert.equal(got.at(-1), `${limits.webhookEventsMax * 2} dropped`)
    assert.ok(all.every(({ events }) => events.length <= limits.webhookBatchEventsMax))
  })

  it('bounds the queue in bytes', async () => {
    status = 503
    for (let i = 0; i < 100; i++) offer('large', 1024 * 1024)
    assert.equal(target.queuedCount, limits.webhookBytesMax / 1024 / 1024)
  })

  /** Makes the receiver accept the batches for which `judge` returns 200. Returns the names of the accepted events. */
  const accept = (judge: (names: readonly string[]) => number): string[] => {
    const accepted: string[] = []
    status = batch => {
      if (judge(batch) === 200) accepted.push(...batch)
      return judge(batch)
    }
    return accepted
  }

  /** Advances the clock until the queue is empty, for at most 100 s. A single `advance` runs too few microtasks for all requests. */
  const settle = async (): Promise<void> => {
    for (let i = 0; i < 100 && target.undelivered.count > 0; i++) await clock.advance(1000)
  }

  for (const rejection of [400, 413, 422])
    it(`drops an event rejected with ${rejection}, and logs and reports the loss`, async () => {
      const accepted = accept(batch => (batch.includes('bad') ? rejection : 200))
      offer('bad')
      await clock.advance(1000)
      offer('good')
      await clock.advance(1000)
      assert.deepEqual(accepted, ['1 dropped', 'good'])
      assert.deepEqual(target.stats, { sent: 2, dropped: 1, failures: 1 })
      assert.match(lines.join(), /rejected/)
    })

  it('splits batches rejected with 413, keeps the order, and keeps using the smaller batch size', async () => {
    const accepted = accept(batch => (batch.length > 40 ? 413 : 200))
    const sent = Array.from({ length: 1000 }, (_, i) => `${i}`)
    for (const name of sent) offer(name)
    await settle()
    assert.deepEqual(accepted, sent)
    assert.deepEqual(target.stats, { sent: 1000, dropped: 0, failures: 4 })
  })

  it('drops only the oversized event of a batch, and sends a loss report in its place', async () => {
    const accepted = accept(batch => (batch.includes('huge') ? 413 : 200))
    for (const name of ['a', 'b', 'huge', 'c']) offer(name, name === 'huge' ? 200_000 : 100)
    await clock.advance(1000)
    assert.deepEqual(accepted, ['a', 'b', '1 dropped', 'c'])
  })

  it('adds the count of a rejected loss report to the next report, without retrying in a loop', async () => {
    status = 400
    for (const name of ['a', 'b']) {
      offer(name)
      await clock.advance(HOUR_MS)
    }
    assert.ok(requests.length <= 5, String(requests.length))
    const accepted = accept(() => 200)
    offer('c')
    await clock.advance(1000)
    assert.deepEqual(accepted, ['2 dropped', 'c'])
  })

  it('flushes the queue at shutdown', async () => {
    offer('last')
    await target.close()
    assert.deepEqual([names(0), target.undelivered.count, lines], [['last'], 0, []])
  })

  for (const [what, response] of [
    ['is unreachable', undefined],
    ['hangs', () => new Promise<number>(() => {})],
  ] as const)
    it(`counts and logs every event lost at shutdown when the receiver ${what}`, async () => {
      status = response
      const count = limits.webhookEventsMax + 7
      for (let i = 0; i < count; i++) offer('lost')
      await Promise.all([target.close(), clock.advance(3000)])
      assert.deepEqual([requests.length, target.stats.dropped, target.undelivered.count], [1, count, count])
      assert.match(lines.at(-1) ?? '', /not delivered before shutdown/)
    })

  it('aborts a request that outlasts shutdown, and reports its events as lost instead of retried', async () => {
    const request = Promise.withResolvers<number>()
    let isAborted = false
    const close = (): void => {
      isAborted = true
      request.reject(new Error('aborted'))
    }
    const logger = { ...silentLogger, warn: (message: string) => void lines.push(message) }
    const hanging = new WebhookTarget(
      { name: 'crm', secret: 'some secret text', cluster: 'test', lossEvent: () => event('dropped') },
      { clock, random: new SeededRandom(1), logger, caller: { post: () => request.promise, close } },
    )
    hanging.offer(() => event('a'))
    await Promise.all([hanging.close(), clock.advance(60_000)])
    assert.deepEqual(
      [isAborted, hanging.stats.dropped, hanging.stats.failures, lines.length],
      [true, 1, 0, 1],
    )
    assert.match(lines[0] ?? '', /not delivered before shutdown/)
  })
})
