import assert from 'node:assert/strict'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import { PIPELINED_LIMITS, SINK_LIMITS } from '../../sim/world/sim-destination.ts'
import type { SendFailure, SendLimits } from '../../core/ports/connectors.ts'
import { ConnectorStage, out, upTo } from './connector-stage.ts'

const REJECT = { outcome: 'reject', error: 'invalid record' } as const
const FAILED = { outcome: 'failed', error: 'HTTP 500' } as const
const RETRY = { outcome: 'retry', error: 'overloaded' } as const
const SUSPECT = { outcome: 'suspect', error: 'closed by the remote broker' } as const

describe('A connector on one simulated node', function () {
  this.timeout(30_000)
  let stage: ConnectorStage

  async function start(limits: SendLimits, changes: Partial<ConnectorDefinition> = {}): Promise<void> {
    stage = await new ConnectorStage(1, limits).start(changes)
    if (changes.deadLetters !== undefined) await stage.declare({ name: changes.deadLetters })
  }

  afterEach(() => assert.deepEqual(stage.world.uncaughtErrors, []))

  it('passes on the QoS, retain flag, retained timestamp, expiry and publisher, with distinct ids', async () => {
    await start(SINK_LIMITS)
    const publisher = await stage.publisher()
    publisher.publish('t/a', 0)
    publisher.publish('t/a', 0, { retain: true })
    publisher.publish('t/b', 2, { expirySeconds: 60 })
    publisher.publish('other', 1)
    await stage.pass(1)
    const { stored } = stage.destination
    assert.deepEqual(
      stored.map(one => [
        one.topic,
        one.qos,
        one.retain,
        one.stamp !== undefined,
        one.publisher,
        one.properties,
      ]),
      [
        ['t/a', 0, false, false, 'p', undefined],
        ['t/a', 0, true, true, 'p', undefined],
        ['t/b', 2, false, false, 'p', undefined],
      ],
    )
    assert.equal(Math.round((stored[2]?.expiresInMs ?? 0) / 1000), 60)
    assert.equal(new Set(stored.map(({ id }) => id)).size, 3)
    assert.deepEqual(
      [stage.status.state, stage.status.queue.messages, stage.status.queue.done],
      ['connected', 0, 3],
    )
  })

  it("passes on the publisher's expiry, not its own maxAgeMs, also after a restart", async () => {
    await start(SINK_LIMITS, { maxAgeMs: 3_600_000 })
    stage.destination.isDown = true
    const publisher = await stage.publisher()
    for (const options of [{}, { expirySeconds: 600 }, { expirySeconds: 7200 }])
      publisher.publish('t/a', 1, options)
    await stage.pass(1)
    stage.ownerOf('out').crash('test')
    stage.destination.isDown = false
    await stage.pass(20)
    const minutes = stage.destination.stored.map(
      ({ expiresInMs }) => expiresInMs && Math.round(expiresInMs / 60_000),
    )
    assert.deepEqual(minutes, [undefined, 10, 120])
  })

  it('fills its in-flight window with messages of a single topic', async () => {
    await start(PIPELINED_LIMITS)
    stage.destination.roundTripMs = 1000
    await stage.send(20)
    await stage.pass(0.5)
    assert.deepEqual([stage.received, stage.status.inflight], [upTo(16), 16])
  })

  it('resends in order when a message times out with another in flight', async () => {
    await start(PIPELINED_LIMITS)
    let isFirst = true
    stage.destination.respond = () => (isFirst && !(isFirst = false) ? 'lost' : 'accepted')
    await stage.send(2)
    assert.deepEqual(stage.received, [])
    await stage.pass(3)
    assert.deepEqual(stage.received, [1, 2])
  })

  it('reconnects and resends a message whose acknowledgement times out, and counts it as sent only once it is acknowledged', async () => {
    await start(SINK_LIMITS)
    stage.destination.respond = () => 'silent'
    await stage.send(1)
    await stage.pass(5)
    const { state, lastError, queue } = stage.status
    assert.deepEqual([state, queue.messages, queue.done], ['failing', 1, 0])
    assert.equal(lastError?.text, 'timeout: no acknowledgement after 2000 ms')
    assert.ok(stage.destination.opens.length > 1)
    stage.destination.respond = () => 'accepted'
    await stage.pass(5)
    assert.deepEqual([stage.status.state, stage.status.queue.done], ['connected', 1])
    assert.equal(new Set(stage.destination.stored.map(({ id }) => id)).size, 1)
  })

  it('resends a message with a retryable error before later messages, on the same connection', async () => {
    await start(SINK_LIMITS)
    stage.destination.respond = () => RETRY
    await stage.send(20)
    await stage.pass(2)
    stage.destination.respond = () => 'accepted'
    await stage.pass(5)
    assert.deepEqual([stage.received, stage.destination.opens.length], [upTo(20), 1])
  })

  it('dead-letters no message during a 70 s outage of the destination', async () => {
    await start(SINK_LIMITS, { deadLetters: 'dead' })
    stage.destination.isDown = true
    await stage.send(20)
    await stage.pass(70)
    assert.deepEqual(
      [stage.status.lastError?.text, stage.statusOf('dead')?.messages],
      ['connection refused', 0],
    )
    stage.destination.isDown = false
    await stage.pass(11)
    assert.deepEqual(stage.received, upTo(20))
  })

  it('bisects rejected batches, and dead-letters only the poison messages', async () => {
    await start(SINK_LIMITS, { deadLetters: 'dead' })
    stage.destination.respond = batch =>
      batch.includes('p-6') || batch.includes('p-7') ? REJECT : 'accepted'
    await stage.send(20)
    await stage.pass(2)
    assert.deepEqual(stage.received, upTo(20).toSpliced(5, 2))
    assert.deepEqual([stage.statusOf('dead')?.messages, stage.status.lastError?.text], [2, 'invalid record'])
  })

  it('keeps a rejected message in its default dead-letter queue if none is configured', async () => {
    await start(SINK_LIMITS)
    stage.destination.respond = batch => batch.map(payload => (payload === 'p-2' ? REJECT : 'accepted'))
    await stage.send(3)
    await stage.pass(1)
    assert.deepEqual(
      [stage.received, stage.statusOf('out.dead-letters')?.messages, stage.status.queue.messages],
      [[1, 3], 1, 0],
    )
  })

  describe('whose destination fails some messages while it accepts others', () => {
    const failing = new Set<string>()
    const attempts: string[] = []
    const letterCount = (name = 'out.dead-letters') => stage.statusOf(name)?.messages

    /** Sends p-1 and p-2, which fail, and then healthy messages until both are dead letters. */
    async function failTwo(failure: SendFailure, changes = {}, expirySeconds?: number): Promise<void> {
      await start(SINK_LIMITS, changes)
      failing.add('p-1').add('p-2')
      attempts.length = 0
      stage.destination.respond = batch => {
        attempts.push(...batch)
        return batch.some(payload => failing.has(payload)) ? failure : 'accepted'
      }
      const publisher = await stage.publisher()
      for (const topic of ['t/b', 't/c']) publisher.publish(topic, 1, expirySeconds ? { expirySeconds } : {})
      while (stage.status.queue.deadLetters < 2) await stage.send(1)
    }

    it('delivers them by itself after the outage, with their ids and topics', async () => {
      await failTwo(FAILED)
      await stage.pass(30)
      assert.deepEqual([letterCount(), stage.status.state], [2, 'connected'])
      failing.clear()
      await stage.pass(60)
      const late = stage.destination.stored.slice(-2)
      assert.deepEqual(late.map(({ topic, publisher }) => `${topic} ${publisher}`).sort(), ['t/b p', 't/c p'])
      assert.deepEqual(late.map(({ id }) => id.split('-').at(-1)).sort(), ['1', '2'])
      assert.deepEqual([letterCount(), stage.status.queue.done], [0, stage.received.length])
    })

    it('retries a poison message less and less often, without delaying any other', async () => {
      await failTwo(FAILED)
      failing.delete('p-2')
      attempts.length = 0
      for (let round = 0; round < 30; round++) {
        await stage.send(1, { topic: 't/b' })
        assert.equal(stage.status.queue.messages, 0)
        await stage.pass(5)
      }
      const retryCount = attempts.filter(payload => payload === 'p-1').length
      assert.ok(retryCount >= 2 && retryCount <= 6, `${retryCount} retries`)
      assert.deepEqual([letterCount(), stage.received.includes(2)], [1, true])
    })

    it('goes on after the connection has closed during a retry', async () => {
      await failTwo(FAILED)
      stage.destination.respond = () => 'lost'
      await stage.pass(20)
      stage.destination.respond = () => 'accepted'
      await stage.send(1)
      await stage.pass(120)
      assert.deepEqual([letterCount(), stage.status.queue.messages, stage.status.inflight], [0, 0, 0])
    })

    for (const [what, ...setup] of [
      ['are rejected', REJECT],
      ['have an expiry', FAILED, {}, 3600],
      ['are in a configured dead-letter queue', FAILED, { deadLetters: 'dead' }],
    ] as const)
      it(`leaves them to the operator if they ${what}`, async () => {
        await failTwo(...(setup as Parameters<typeof failTwo>))
        failing.clear()
        await stage.pass(30)
        assert.equal(letterCount() ?? letterCount('dead'), 2)
      })
  })

  it('dead-letters messages that always make the destination disconnect, but only after a later message is accepted', async () => {
    await start(PIPELINED_LIMITS, { deadLetters: 'dead' })
    stage.destination.respond = ([payload]) => (payload === 'p-2' || payload === 'p-3' ? SUSPECT : 'accepted')
    await stage.send(3)
    await stage.pass(45)
    assert.deepEqual([stage.received, stage.statusOf('dead')?.messages], [[1], 0])
    await stage.send(4)
    await stage.pass(45)
    assert.deepEqual([stage.received, stage.statusOf('dead')?.messages], [[1, 4, 5, 6, 7], 2])
  })

  it('dead-letters no message while the destination temporarily disconnects on every message', async () => {
    await start(PIPELINED_LIMITS, { deadLetters: 'dead' })
    stage.destination.respond = () => SUSPECT
    await stage.send(10)
    await stage.pass(45)
    stage.destination.respond = () => 'accepted'
    await stage.pass(12)
    assert.deepEqual(
      [stage.received.toSorted((a, b) => a - b), stage.statusOf('dead')?.messages],
      [upTo(10), 0],
    )
  })

  it('no longer treats an accepted later message as proof of a poison message once a connection attempt times out', async () => {
    await start(PIPELINED_LIMITS, { deadLetters: 'dead' })
    const { destination } = stage
    destination.respond = () => SUSPECT
    await stage.send(1)
    await stage.pass(45)
    // `p-2` is sent ahead of `p-1` as a probe and is accepted. Then `p-1` gets no response, and attempts to reconnect time out.
    destination.respond = ([payload]) => {
      if (payload === 'p-2') return 'accepted'
      if (!stage.received.includes(2)) return SUSPECT
      destination.roundTripMs = 5000
      return 'lost'
    }
    await stage.send(1)
    await stage.pass(45)
    assert.deepEqual(
      [stage.received, stage.status.lastError?.text],
      [[2], 'timeout: no connection after 2000 ms'],
    )
    destination.roundTripMs = 10
    destination.respond = () => SUSPECT
    await stage.pass(30)
    assert.deepEqual([stage.status.lastError?.text, stage.statusOf('dead')?.messages], [SUSPECT.error, 0])
  })

  it('sends a redriven dead letter with its original topic, id and retain flag, and the redrive reaches no other queue', async () => {
    await start(SINK_LIMITS, { deadLetters: 'dead' })
    await stage.declare({ name: 'witness', filters: ['t/#'] })
    const { destination } = stage
    destination.respond = () => (destination.stored.length === 0 ? 'silent' : REJECT)
    ;(await stage.publisher()).publish('t/a', 0, { retain: true })
    await stage.pass(4)
    assert.equal(stage.statusOf('dead')?.messages, 1)
    destination.respond = () => 'accepted'
    await stage.run(({ features }) => features.queues.redrive('dead', 1, new Set(['out', 'witness'])))
    await stage.pass(1)
    const [first, redriven] = destination.stored.map(message => ({ ...message, atMs: 0 }))
    assert.deepEqual(redriven, first)
    assert.deepEqual([stage.statusOf('dead')?.messages, stage.statusOf('witness')?.messages], [0, 1])
  })

  it('limits its send rate to publishesPerSecond', async () => {
    await start(SINK_LIMITS, { publishesPerSecond: 5 })
    await stage.send(20)
    await stage.pass(2)
    assert.ok(stage.received.length >= 9 && stage.received.length <= 12, `${stage.received.length} sent`)
    await stage.pass(3)
    assert.deepEqual(stage.received, upTo(20))
  })

  it('does not send messages that expired or were dropped during an outage', async () => {
    await start(SINK_LIMITS, { maxAgeMs: 30_000, maxBytes: 1024 })
    stage.destination.isDown = true
    await stage.send(3)
    await stage.pass(32)
    await stage.send(20)
    const { expired, dropped, messages } = stage.status.queue
    assert.deepEqual([expired, dropped + messages, dropped > 0], [3, 20, true])
    stage.destination.isDown = false
    await stage.pass(11)
    assert.deepEqual([stage.received, stage.status.queue.done], [upTo(23).slice(-messages), messages])
  })

  it('keeps the backlog when its definition is updated, and refuses a stale revision', async () => {
    await start(SINK_LIMITS)
    stage.destination.isDown = true
    await stage.send(10)
    assert.equal(await stage.apply({}), 'unchanged')
    assert.equal(await stage.apply({ filters: ['u/#'] }, 0), 'updated')
    assert.match(JSON.stringify(await stage.apply({}, 0)), /conflict.*has revision 1, not 0/)
    assert.match(JSON.stringify(await stage.apply({ type: 'other' })), /type cannot be changed/)
    await stage.send(1, { topic: 'u/a' })
    await stage.send(1)
    stage.destination.isDown = false
    await stage.pass(5)
    assert.deepEqual(stage.received, upTo(11))
  })

  it('gives clients no access to its queue', async () => {
    await start(SINK_LIMITS)
    stage.destination.isDown = true
    for (const kind of ['$queue', '$stream'])
      stage.client(kind, () => ({ reasonCode: 0, delayMs: 0 }), 'out', kind).connect()
    await stage.send(1)
    await stage.send(1, { topic: '$queue/out/t/a' })
    await stage.pass(2)
    assert.deepEqual([stage.got('$queue'), stage.got('$stream'), stage.status.queue.messages], [[], [], 1])
  })

  it('enqueues only messages that its driver selects, and keeps secrets out of errors', async () => {
    stage = new ConnectorStage(1)
    const type = {
      createDriver: (_: unknown, context: { readSecret(file: string): Promise<string> }) =>
        Promise.resolve({
          wants: ({ topic }: { topic: string }) => topic !== 't/unwanted',
          open: async () => Promise.reject(new Error(`wrong password ${await context.readSecret('key')}\n`)),
        }),
    }
    stage.world.connectors = { readSecret: () => Promise.resolve('hunter2'), types: new Map([['sim', type]]) }
    await stage.start()
    for (const topic of ['t/unwanted', 't/a']) await stage.send(1, { topic })
    const redacted = 'wrong password ***\\u{a}'
    assert.deepEqual([stage.status.queue.messages, stage.status.lastError?.text], [1, redacted])
    assert.equal(await stage.run(({ features }) => features.connectors.test(out)), redacted)
    assert.ok(!stage.world.trace.lines.join().includes('hunter2'))
  })
})
