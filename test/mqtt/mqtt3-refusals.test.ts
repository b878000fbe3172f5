import assert from 'node:assert/strict'
import type { Refusal } from '../../core/ports/local-publisher.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import type { QueuePort } from '../../src/mqtt/queue-port.ts'
import { reason } from '../../src/mqtt/reason-codes.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const BAD = 'not JSON'

describe('An MQTT 3 message that is not published', () => {
  let harness: MqttHarness
  let backend: MemoryClient
  let deadLetters: string[]

  beforeEach(async () => {
    deadLetters = []
    const queues: Partial<QueuePort> = {
      storeRefused: async (_publisher, { payload }) => deadLetters.push(Buffer.from(payload).toString()) > 0,
      createSession: () => undefined,
      storedForm: ({ subscriptions }) => subscriptions,
      holdConsumers: () => () => undefined,
      subscriptionsChanged: () => undefined,
      wouldMissQueue: () => false,
    }
    harness = new MqttHarness({}, undefined, true, undefined, queues as QueuePort)
    backend = await harness.connect('backend')
    await harness.subscribe(backend, '#', 0)
  })

  const delivered = (): string[] => backend.of('publish').map(({ payload }) => String(payload))

  function hookRefuses(refusal: Refusal): void {
    harness.broker.ingress.hook = {
      metrics: [],
      matches: () => true,
      call: (_origin, message) => (Buffer.from(message.payload).toString() === BAD ? refusal : message),
      whenWillsSettled: () => Promise.resolve(),
    }
  }

  function setRule(rule: object): void {
    const limits = { topicLevelsMax: 8, packetBytesMax: 1000 }
    const context = { clock: harness.clock, logger: silentLogger, limits }
    harness.broker.ingress.rules = compileRules([{ name: 'r', filters: ['#'], ...rule }], context)
  }

  /** Connects, sends the payloads without waiting, and returns how many were acknowledged. */
  async function send(payloads: readonly string[], qos: 1 | 2 = 1, clientId = 'device'): Promise<number> {
    const device = await harness.connect(clientId, {}, 4)
    for (const [index, payload] of payloads.entries())
      device.send({
        cmd: 'publish',
        topic: 't',
        payload,
        qos,
        messageId: index + 1,
        dup: false,
        retain: false,
      })
    await harness.settle()
    const count = device.of(qos === 1 ? 'puback' : 'pubrec').length
    assert.equal(device.isClosed, count < payloads.length)
    return count
  }

  /** Each client repeats `BAD` once per interval. Returns the seconds until the first acknowledgement. */
  async function secondsUntilAcknowledged(intervalSeconds: number, clientIds = ['device']): Promise<number> {
    for (let seconds = 0; seconds < 3600; seconds += intervalSeconds) {
      for (const clientId of clientIds) if ((await send([BAD], 1, clientId)) === 1) return seconds
      await harness.clock.advance(intervalSeconds * 1000)
    }
    return Infinity
  }

  const failures = {
    'the hook throws': () => hookRefuses(refusals.hookFailed),
    'a rule cannot be evaluated': () => setRule({ drop: true, where: 'json == 0' }),
  }
  for (const [cause, fail] of Object.entries(failures)) {
    for (const qos of [1, 2] as const)
      it(`is not acknowledged or overtaken at QoS ${qos} if ${cause}, and is published once that is fixed`, async () => {
        fail()
        assert.equal(await send(['1', BAD, '2'], qos), 1)
        harness.broker.ingress.hook = harness.broker.ingress.rules = undefined
        assert.equal(await send([BAD, '2'], qos), 2)
        assert.deepEqual(delivered(), ['1', BAD, '2'])
      })

    it(`is dead-lettered and logged after 30 seconds if ${cause} every time, which unblocks the device`, async () => {
      fail()
      assert.equal(await secondsUntilAcknowledged(2), 30)
      assert.equal(await send(['1']), 1)
      assert.deepEqual([delivered(), harness.broker.stats.publishesAbandoned], [['1'], 1])
      assert.deepEqual(deadLetters, [BAD])
      assert.partialDeepStrictEqual(harness.warnings.at(-1)?.fields, {
        event: 'client.publish-abandoned',
        clientId: 'device',
        topic: 't',
      })
      assert.equal(await send([BAD]), 0)
    })
  }

  it('gets five attempts from a device that retries slowly', async () => {
    hookRefuses(refusals.hookFailed)
    assert.equal(await secondsUntilAcknowledged(100), 400)
  })

  it('is retried for ten minutes while the hook fails for several clients', async () => {
    hookRefuses(refusals.hookFailed)
    assert.equal(await secondsUntilAcknowledged(10, ['a', 'b', 'c']), 600)
  })

  it('is retried for ten minutes if the hook times out', async () => {
    hookRefuses(refusals.hookBusy)
    assert.equal(await secondsUntilAcknowledged(10), 600)
  })

  it('does not make a failing hook give up the next message sooner', async () => {
    hookRefuses(refusals.hookFailed)
    await secondsUntilAcknowledged(10)
    assert.equal(await send([BAD]), 0)
  })

  it('does not delay a device again whose every message on the topic makes a rule fail', async () => {
    failures['a rule cannot be evaluated']()
    await secondsUntilAcknowledged(10)
    assert.equal(await send(['nor this', 'nor that']), 2)
  })

  it('is never given up at a limit', async () => {
    await harness.subscribe(await harness.connect('away', { clean: false }, 4), 't')
    harness.broker.sessions.held.stopServing(harness.broker.sessions.held.get('away') ?? assert.fail())
    harness.room.isFull = true
    assert.equal(await secondsUntilAcknowledged(300), Infinity)
  })

  const denials = {
    'the hook rejects it': () => hookRefuses({ reasonCode: reason.implementationSpecificError, detail: '' }),
    'a rule rejects it': () => setRule({ reject: 'error' }),
    'it violates a schema': () => setRule({ schema: { type: 'number' } }),
  }
  for (const [cause, deny] of Object.entries(denials))
    it(`is acknowledged at once if ${cause}`, async () => {
      deny()
      assert.deepEqual([await send([BAD]), delivered(), deadLetters], [1, [], []])
    })
})
