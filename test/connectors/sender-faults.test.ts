import assert from 'node:assert/strict'
import type { SendFailure, SendResult } from '../../core/ports/connectors.ts'
import { PIPELINE, ScriptedSender, SINK, TIMEOUT_MS, type Numbered } from './scripted-sender.ts'

const failure = (outcome: SendFailure['outcome'], rest = {}): SendFailure => ({
  outcome,
  error: outcome,
  ...rest,
})
const ERRORS = {
  'an error response': failure('failed'),
  'a reset': failure('suspect'),
  'a timeout': 'hang',
} as const
const TOPICS = { 'one topic': () => 't', 'seven topics': (number: number) => `t/${number % 7}` }
const range = (from: number, count: number, step = 1): number[] =>
  Array.from({ length: count }, (_, at) => from + at * step)

function poisoned(numbers: readonly number[], result: SendResult | 'hang'): ScriptedSender['respond'] {
  const poison = new Set(numbers)
  return batch => (batch.some(({ number }) => poison.has(number)) ? result : 'accepted')
}

/** A token bucket that holds `size` tokens and refills in `refillMs`. Returns a function that takes tokens. */
function bucket({ clock }: ScriptedSender, size: number, refillMs: number): (cost: number) => boolean {
  let [tokens, atMs] = [size, clock.now()]
  return cost => {
    tokens = Math.min(size, tokens + ((clock.now() - atMs) / refillMs) * size)
    atMs = clock.now()
    if (cost > tokens) return false
    tokens -= cost
    return true
  }
}

describe('A sender', function () {
  this.timeout(60_000)

  describe('with a slow or rate-limited destination', () => {
    it('sends full batches, each once, while nothing fails', async () => {
      const run = new ScriptedSender(SINK)
      run.enqueue(10_000)
      await run.assertDrains(1)
      assert.equal(run.requestsMs.length, 10)
    })

    it('shrinks batches that time out, and then rarely exceeds the timeout again', async () => {
      const run = new ScriptedSender(SINK)
      run.latencyMs = ({ length }) => 5 * length
      run.enqueue(20_000)
      await run.assertDrains(110)
      assert.equal(run.duplicates, 1000)
    })

    it('returns to full batches after a timeout, even if every response takes half of the timeout', async () => {
      const run = new ScriptedSender(SINK)
      run.latencyMs = () => TIMEOUT_MS / 2
      run.respond = () => (run.requestsMs.length === 1 ? 'hang' : 'accepted')
      run.enqueue(20_000)
      await run.assertDrains(60)
    })

    it("shrinks batches for the destination's own shorter timeout", async () => {
      const run = new ScriptedSender(SINK)
      run.latencyMs = ({ length }) => Math.min(1500, 5 * length)
      run.respond = ({ length }) => (length > 300 ? failure('failed', { isTimeout: true }) : 'accepted')
      run.enqueue(10_000)
      await run.assertDrains(60)
      assert.equal(run.sender.status().failures, 1)
    })

    for (const [what, size, refillMs, outcome, count, seconds] of [
      ['messages', 100, 1000, 'throttled', 6000, 100],
      ['messages', 5, 1000, 'throttled', 300, 150],
      ['requests', 1, 1000, 'throttled', 20_000, 45],
      ['requests', 1, 10_000, 'throttled', 20_000, 700],
      ['requests', 1, 1000, 'failed', 20_000, 60],
      ['messages', 100, 1000, 'failed', 6000, 150],
    ] as const)
      it(`keeps up with a limit of ${size} ${what} per ${refillMs} ms that is reported as ${outcome}`, async () => {
        const run = new ScriptedSender(SINK)
        const take = bucket(run, size, refillMs)
        run.respond = ({ length }) => (take(what === 'messages' ? length : 1) ? 'accepted' : failure(outcome))
        run.enqueue(count)
        await run.assertDrains(seconds)
      })

    it('sends no request before retryAfterMs has passed', async () => {
      const run = new ScriptedSender(SINK)
      run.respond = () =>
        run.clock.now() < 200_000 ? failure('throttled', { retryAfterMs: 20_000 }) : 'accepted'
      run.enqueue(50)
      await run.assertDrains(230)
      assert.deepEqual(
        run.requestsMs.slice(1, 11).filter((ms, at) => ms - (run.requestsMs[at] ?? 0) < 20_000),
        [],
      )
    })
  })

  for (const [topics, topicOf] of Object.entries(TOPICS))
    for (const [error, result] of Object.entries(ERRORS))
      describe(`with ${topics} and ${error}`, () => {
        for (const [where, poison] of Object.entries({
          first: [0],
          adjacent: [700, 701, 702],
          scattered: range(50, 20, 100),
        }))
          it(`rejects only the poison messages (${where})`, async () => {
            const run = new ScriptedSender(SINK)
            run.respond = poisoned(poison, result)
            run.enqueue(3000, topicOf)
            await run.assertDrains(result === 'hang' ? 40 * poison.length : 20, poison)
            assert.equal(run.duplicates, 0)
          })

        it('keeps a failing last message until one other message has been accepted', async () => {
          const run = new ScriptedSender(SINK)
          run.respond = poisoned([0], result)
          run.enqueue(1, topicOf)
          await run.pass(600)
          assert.deepEqual([run.backlog, run.sender.status().state], [1, 'failing'])
          run.enqueue(1, topicOf)
          await run.assertDrains(30, [0])
        })

        it('rejects nothing while every message fails, and backs off', async () => {
          const run = new ScriptedSender(SINK)
          run.respond = () => (run.clock.now() < 600_000 ? result : 'accepted')
          run.enqueue(3000, topicOf)
          await run.pass(599)
          assert.ok(run.requestsMs.length < 900, `${run.requestsMs.length} requests`)
          await run.pass(30)
          assert.deepEqual([run.backlog, run.rejected], [0, []])
        })

        it('rejects nothing if the destination fails half of the requests at random', async () => {
          for (const seed of range(1, 5)) {
            const run = new ScriptedSender(SINK, seed)
            run.respond = () => (run.random.fraction() < 0.5 ? result : 'accepted')
            run.enqueue(result === 'hang' ? 100 : 5000, topicOf)
            for (let passed = 0; passed < 900 && run.backlog > 0; passed += 5) await run.pass(5)
            assert.deepEqual([run.backlog, run.rejected], [0, []])
          }
        })
      })

  describe('during an outage', () => {
    for (const [topics, topicOf] of Object.entries(TOPICS))
      it(`keeps the order of ${topics}, whenever the error responses end`, async () => {
        for (const endMs of range(300, 20, 1700)) {
          const run = new ScriptedSender(SINK, endMs)
          run.latencyMs = () => 1
          run.respond = () => (run.clock.now() < endMs ? failure('failed') : 'accepted')
          run.enqueue(200, topicOf)
          await run.assertDrains(60)
        }
      })

    it('keeps the order of one topic in nearly all outages in which requests hang', async () => {
      let reordered = 0
      for (const endMs of range(1000, 100, 913)) {
        const run = new ScriptedSender(SINK, endMs)
        run.respond = () => (run.clock.now() < endMs ? 'hang' : 'accepted')
        run.enqueue(20)
        await run.pass(endMs / 1000 + 20)
        assert.equal(run.stored.length, 20)
        if (run.stored.some(({ number }, at) => number !== at)) reordered++
      }
      assert.ok(reordered <= 3, `${reordered} of 100 outages changed the order`)
    })

    it('rejects nothing behind a load balancer with one working server in three', async () => {
      const run = new ScriptedSender(SINK)
      run.respond = () => (run.requestsMs.length % 3 === 0 ? 'accepted' : failure('failed'))
      run.enqueue(3000, TOPICS['seven topics'])
      await run.assertDrains(120)
    })

    it('rejects nothing if the destination accepts one request every 20 s', async () => {
      const run = new ScriptedSender(SINK)
      const take = bucket(run, 1, 20_000)
      run.respond = () => (take(1) ? 'accepted' : failure('failed'))
      run.enqueue(3000, TOPICS['seven topics'])
      await run.pass(900)
      assert.deepEqual([run.rejected, run.stored.length > 30], [[], true])
    })

    it('isolates a message that crashes the destination', async () => {
      const run = new ScriptedSender(SINK)
      run.respond = batch => {
        if (batch.every(({ number }) => number !== 5)) return 'accepted'
        run.isDown = true
        run.clock.schedule(1000, () => (run.isDown = false))
        return failure('suspect')
      }
      run.enqueue(100)
      await run.assertDrains(120, [5])
    })

    it('isolates a message that is always throttled', async () => {
      const run = new ScriptedSender(SINK)
      run.respond = poisoned([5], failure('throttled'))
      run.enqueue(100)
      await run.assertDrains(90, [5])
    })

    it('sends other keys past an unavailable partition, and neither rejects nor repeats anything', async () => {
      const run = new ScriptedSender(SINK)
      run.respond = batch => batch.map(({ topic }) => (topic === 't/0' ? failure('unavailable') : 'accepted'))
      run.enqueue(40_000, number => `t/${number % 2}`)
      await run.pass(60)
      assert.deepEqual([run.stored.length, run.sender.status().state], [20_000, 'failing'])
      run.respond = () => 'accepted'
      await run.assertDrains(15)
      assert.deepEqual([run.duplicates, run.sender.status().state], [0, 'connected'])
    })
  })

  describe('with a pipelined destination', () => {
    const refusing =
      (isRefused: (message: Numbered) => boolean): ScriptedSender['respond'] =>
      batch =>
        batch.map(message => (isRefused(message) ? failure('refused') : 'accepted'))

    for (const [shape, deniedTopicOf] of Object.entries({
      'one topic': () => 'denied',
      'many topics': (number: number) => `denied/${number}`,
    }))
      it(`rejects 12,000 messages that are refused on ${shape} ahead of an accepted one, on the same connection`, async () => {
        const run = new ScriptedSender(PIPELINE)
        run.respond = refusing(({ topic }) => topic !== 't')
        run.enqueue(12_000, deniedTopicOf)
        run.enqueue(1)
        await run.pass(3)
        assert.equal(run.stored.length, 1)
        await run.assertDrains(15, range(0, 12_000))
        assert.equal(run.opens, 1)
      })

    it('keeps the backlog while everything is refused, even if QoS 0 messages are written meanwhile', async () => {
      const run = new ScriptedSender(PIPELINE)
      run.respond = batch => batch.map(({ topic }) => (topic === 't/0' ? 'written' : failure('refused')))
      run.enqueue(700, TOPICS['seven topics'])
      await run.pass(300)
      assert.deepEqual([run.backlog, run.sender.status().state], [600, 'failing'])
      run.respond = () => 'accepted'
      await run.assertDrains(15)
    })

    it('keeps the backlog if everything is refused after one message was rejected for its content', async () => {
      const run = new ScriptedSender(PIPELINE)
      run.respond = refusing(({ number }) => number === 3)
      run.enqueue(10)
      await run.assertDrains(2, [3])
      run.respond = refusing(() => true)
      run.enqueue(100)
      await run.pass(60)
      assert.equal(run.backlog, 100)
    })
  })
})
