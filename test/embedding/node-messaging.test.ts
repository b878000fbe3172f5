import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { limits } from '../../core/limits.ts'
import { NodeMessaging } from '../../src/embedding/node-messaging.ts'
import type { OutgoingMessage, ReceivedMessage, SubscribeOptions, Subscription } from '../../src/grapevine.ts'
import { ClientDirectory } from '../../src/mqtt/connection/client-directory.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import { MemoryLogger } from '../listeners/support/components.ts'
import { defaultOptions, MqttHarness } from '../mqtt/support/mqtt-harness.ts'

describe('the in-process client behind node.publish() and node.subscribe()', () => {
  let harness: MqttHarness
  let logger: MemoryLogger
  let node: NodeMessaging

  function start(options: Partial<MqttOptions> = {}, ready = Promise.resolve()): void {
    harness = new MqttHarness(options)
    logger = new MemoryLogger()
    const ports = { clock: harness.clock, random: new SeededRandom(3), logger, ready }
    node = new NodeMessaging(harness.broker, ports)
  }
  beforeEach(() => start())

  /** Returns an object whose `state` is 'pending' until the promise settles, then 'resolved' or the error code. */
  function watch(promise: Promise<unknown>): { state: string } {
    const watched = { state: 'pending' }
    promise.then(
      () => (watched.state = 'resolved'),
      (error: unknown) => (watched.state = (error as { code: string }).code),
    )
    return watched
  }

  async function settled<T>(promise: Promise<T>): Promise<T> {
    const watched = watch(promise)
    await harness.settle()
    assert.notEqual(watched.state, 'pending')
    return promise
  }

  async function collect(filter: string, options?: SubscribeOptions): Promise<ReceivedMessage[]> {
    const messages: ReceivedMessage[] = []
    await settled(node.subscribe(filter, message => messages.push(message), options))
    return messages
  }

  const texts = (messages: readonly { payload: unknown }[]): string[] =>
    messages.map(({ payload }) => String(payload))
  const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i))
  const publishAll = (payloads: string[], qos: 0 | 1 | 2 = 1) =>
    Promise.all(payloads.map(payload => node.publish({ topic: 't', payload, qos })))
  const directory = () => new ClientDirectory(harness.broker.sessions, harness.timeline, {})

  it('opens no connection until it is used', async () => {
    await harness.settle()
    assert.equal(harness.broker.sessions.connectionCount, 0)
  })

  for (const qos of [0, 1, 2] as const)
    it(`delivers more messages than Receive Maximum in order at QoS ${qos}`, async () => {
      const client = await harness.connect('network')
      await harness.subscribe(client, 't', 0)
      const messages = await collect('t', { qos })
      await settled(publishAll(numbers(90), qos))
      assert.deepEqual(texts(messages), numbers(90))
      assert.ok(messages.every(message => message.qos === qos))
      assert.deepEqual(texts(client.of('publish')), numbers(90))
      assert.equal(harness.broker.stats.queued.messages, 0)
    })

  it('carries binary payloads, properties and retained messages, and copies the payload', async () => {
    const payload = new Uint8Array([0, 255, 128])
    const common = { contentType: 'x/y', responseTopic: 'reply', messageExpiryInterval: 60 }
    const userProperties = { a: ['1', '2'], '': '' }
    const properties = { ...common, correlationData: new Uint8Array([7]), userProperties }
    const published = node.publish({ topic: 't', payload, qos: 1, retain: true, properties })
    payload.fill(1)
    await settled(published)
    const [message] = await collect('#')
    assert.deepEqual(
      {
        ...message,
        properties: { ...message?.properties, userProperties: { ...message?.properties.userProperties } },
      },
      {
        topic: 't',
        payload: Buffer.from([0, 255, 128]),
        qos: 1,
        retain: true,
        properties: { ...common, correlationData: Buffer.from([7]), userProperties },
      },
    )
    await settled(node.publish({ topic: 't', payload: '', properties: { userProperties: {} } }))
  })

  it('resolves a QoS 1 publish only once the node is no longer suspended', async () => {
    await settled(publishAll(['connects']))
    harness.ownership.mayAct = false
    const publish = watch(publishAll(['waits']))
    await harness.clock.advance(5000)
    assert.equal(publish.state, 'pending')
    harness.ownership.mayAct = true
    harness.broker.sessions.setSuspended(false)
    await harness.settle()
    assert.equal(publish.state, 'resolved')
  })

  it('waits until the node is ready, and rejects waiting and later calls when the node stops', async () => {
    start({}, new Promise(() => undefined))
    const calls = [watch(publishAll(['a'])), watch(node.subscribe('t', () => undefined))]
    await harness.clock.advance(60_000)
    assert.deepEqual(calls, [{ state: 'pending' }, { state: 'pending' }])
    await settled(node.close())
    assert.deepEqual(calls, [{ state: 'NODE_UNAVAILABLE' }, { state: 'NODE_UNAVAILABLE' }])
    await assert.rejects(publishAll(['a']), { code: 'NODE_UNAVAILABLE', message: /stopped/ })
  })

  it('rejects the publishes in flight after a long suspension, and accepts new ones when it ends', async () => {
    await settled(publishAll(['connects']))
    harness.ownership.mayAct = false
    const publishes = numbers(40).map(payload => watch(publishAll([payload])))
    await harness.settle()
    await harness.clock.advance(defaultOptions.suspendHoldMs)
    assert.ok(publishes.every(({ state }) => state === 'NODE_UNAVAILABLE'))
    await assert.rejects(settled(publishAll(['refused'])), { code: 'NODE_UNAVAILABLE', message: /suspended/ })
    harness.ownership.mayAct = true
    await settled(publishAll(['accepted']))
  })

  it('rejects an invalid message without failing the others', async () => {
    start({ packetBytesMax: 100_000, retainAvailable: false })
    const messages = await collect('#')
    const valid = { topic: 't', payload: 'x', qos: 1 }
    const cases: readonly (readonly [unknown, string, RegExp])[] = [
      ['t', 'MESSAGE_INVALID', /expected an object/],
      [undefined, 'MESSAGE_INVALID', /expected an object/],
      [{ ...valid, topic: '' }, 'TOPIC_INVALID', /empty/],
      [{ ...valid, topic: 'a/+' }, 'TOPIC_INVALID', /wildcard/],
      [{ ...valid, topic: '$SYS/brokers/n/clients/c/connected' }, 'TOPIC_INVALID', /reserved/],
      [{ ...valid, topic: 'ü'.repeat(40_000) }, 'TOPIC_INVALID', /too long/],
      [{ ...valid, payload: { a: 1 } }, 'MESSAGE_INVALID', /JSON\.stringify/],
      [{ ...valid, payload: Buffer.alloc(100_000) }, 'MESSAGE_INVALID', /mqtt\.packetBytesMax/],
      [{ ...valid, qos: 3 }, 'MESSAGE_INVALID', /qos/],
      [{ ...valid, retain: true }, 'MESSAGE_INVALID', /mqtt\.retainAvailable/],
      [{ ...valid, properties: { contentType: 5 } }, 'MESSAGE_INVALID', /contentType/],
      [{ ...valid, properties: { responseTopic: '#' } }, 'MESSAGE_INVALID', /response topic/],
      [
        { ...valid, payload: Buffer.of(255), properties: { payloadFormatIndicator: true } },
        'MESSAGE_INVALID',
        /UTF-8/,
      ],
    ]
    const before = publishAll(['before'])
    for (const [message, code, text] of cases)
      await assert.rejects(node.publish(message as OutgoingMessage), { code, message: text })
    await settled(Promise.all([before, publishAll(['after'])]))
    assert.deepEqual(texts(messages), ['before', 'after'])
  })

  it('rejects an invalid or refused subscription and leaves no connection', async () => {
    start({ wildcardAvailable: false })
    const subscribe = (filter: unknown, handler: unknown = () => undefined, options?: object) =>
      settled(node.subscribe(filter as string, handler as () => void, options))
    for (const filter of ['', 'a/#/b', '$share/g', '$share/\u0000/a', 'ü'.repeat(40_000), 5])
      await assert.rejects(subscribe(filter), { code: 'TOPIC_INVALID' })
    await assert.rejects(subscribe('t', 'handler'), TypeError)
    await assert.rejects(subscribe('t', undefined, { qos: 3 }), TypeError)
    await assert.rejects(subscribe('t', undefined, { concurrency: 0 }), TypeError)
    await assert.rejects(subscribe('#'), { code: 'SUBSCRIPTION_REFUSED', message: /mqtt\.wildcardAvailable/ })
    await harness.clock.advance(5000)
    assert.equal(harness.broker.stats.connectionsAccepted, 1)
    assert.equal(harness.broker.sessions.connectionCount, 0)
  })

  it('is exempt from authentication, the publish rate limit and per-address limits', async () => {
    const perClient = { publishesPerSecond: 1, publishBytesPerSecond: 0, publishExcess: 'refuse' } as const
    const perUser = {
      userConnectionsMax: 0,
      userConnectsPerSecond: 0,
      clientConnectsPerMinute: 0,
      flappingBanMs: 0,
    }
    start({
      anonymous: false,
      limits: { ...perClient, ...perUser, addressConnectionsMax: 1, addressConnectsPerSecond: 1 },
    })
    const messages = await collect('t')
    await settled(publishAll(numbers(5)))
    assert.deepEqual(texts(messages), numbers(5))
  })

  it('has a client id that a network client cannot use', async () => {
    await collect('t')
    const [clientId = ''] = harness.broker.sessions.held.loaded.keys()
    const client = await harness.connect(clientId)
    assert.equal(client.of('connack')[0]?.reasonCode, 0x85)
    assert.equal(harness.broker.sessions.held.get(clientId)?.isConnected, true)
  })

  it('runs at most `concurrency` calls of a handler at a time', async () => {
    const running: (() => void)[] = []
    await settled(
      node.subscribe('t', () => new Promise<void>(done => running.push(done)), { concurrency: 3 }),
    )
    await settled(publishAll(numbers(6)))
    assert.equal(running.length, 3)
    running[1]?.()
    await harness.settle()
    assert.equal(running.length, 4)
  })

  it('slows publishers down to the pace of a slow handler, and loses nothing', async () => {
    const seen: ReceivedMessage[] = []
    const slow = (message: ReceivedMessage) =>
      new Promise<void>(done => harness.clock.schedule(10, () => (seen.push(message), done())))
    await settled(node.subscribe('t', slow))
    const publishes = watch(publishAll(numbers(400)))
    await harness.clock.advance(2000)
    assert.equal(publishes.state, 'pending')
    await harness.clock.advance(3000)
    assert.equal(publishes.state, 'resolved')
    assert.deepEqual(texts(seen), numbers(400))
  })

  it('keeps delivering to a handler that repeatedly fails, and logs one error with its stack', async () => {
    const seen: string[] = []
    await settled(
      node.subscribe('t', ({ payload }) => {
        if (seen.push(String(payload)) % 2 === 1) throw new Error('broken handler')
        return Promise.reject(Object.create(null) as Error)
      }),
    )
    await settled(publishAll(numbers(20)))
    assert.deepEqual(seen, numbers(20))
    assert.equal(logger.lines.length, 1)
    assert.match(String(logger.lines[0]?.fields['error']), /broken handler\n +at /)
  })

  it('does not permanently block publishers, other subscribers or the shutdown if a handler never returns', async () => {
    await settled(node.subscribe('t', () => new Promise(() => undefined)))
    const others = await collect('t')
    await settled(publishAll(numbers(20)))
    await harness.clock.advance(1500)
    await settled(publishAll(numbers(400).slice(20)))
    assert.deepEqual(texts(others), numbers(400))
    assert.equal(harness.broker.stats.queued.messages, defaultOptions.queueMessagesMax)
    await harness.clock.advance(120_000)
    assert.equal(logger.lines.filter(({ message }) => message.includes('has not returned')).length, 1)
    await settled(node.close())
    assert.equal(harness.broker.sessions.connectionCount, 0)
  })

  it('resolves publishes blocked by backpressure within 1.6 s if a handler never returns', async () => {
    await settled(node.subscribe('t', () => new Promise(() => undefined)))
    const publishes = watch(publishAll(numbers(400)))
    await harness.clock.advance(1600)
    assert.equal(publishes.state, 'resolved')
  })

  it('bounds the QoS 0 messages that wait for a handler', async () => {
    const gate = Promise.withResolvers<void>()
    let bytes = 0
    await settled(node.subscribe('t', ({ payload }) => ((bytes += payload.length), gate.promise)))
    await settled(publishAll(new Array<string>(400).fill('x'.repeat(32_768)), 0))
    gate.resolve()
    await harness.settle()
    assert.ok(bytes < limits.clientOutputBytesMax * 1.1)
    assert.equal(bytes / 32_768 + harness.broker.stats.droppedSlowConsumer, 400)
  })

  it('resolves subscribe() before the first handler call, even if messages arrive before SUBACK', async () => {
    start({ subackBarrier: 'all' })
    harness.barrier.isHeld = true
    let calls = 0
    const subscribed = node.subscribe('t', () => (calls++, new Promise(() => undefined))).then(() => calls)
    await harness.settle()
    await settled(publishAll(numbers(3)))
    harness.barrier.asked[0]?.settle(true)
    assert.equal(await settled(subscribed), 0)
    assert.equal(calls, 1)
  })

  it('stops calling a handler that unsubscribes itself', async () => {
    let calls = 0
    const subscription: Subscription = await settled(
      node.subscribe('t', async () => (calls++, await subscription.unsubscribe())),
    )
    await settled(publishAll(numbers(5)))
    await settled(subscription.unsubscribe())
    assert.equal(calls, 1)
    assert.equal(harness.local.subscriptionCount, 0)
  })

  it('is skipped by a rebalance, is disconnected last by a drain, and subscribes again when the drain is cancelled', async () => {
    const messages = await collect('t')
    await harness.connect('network')
    directory().setDraining(true)
    assert.deepEqual(directory().dismiss(10), ['network'])
    assert.deepEqual(directory().dismiss(10, 'rebalance'), [])
    assert.equal(directory().dismiss(10).length, 1)
    await harness.clock.advance(5000)
    assert.equal(harness.broker.sessions.sessionCount, 0)
    await assert.rejects(settled(publishAll(['refused'])), { code: 'NODE_UNAVAILABLE', message: /draining/ })
    directory().setDraining(false)
    await harness.clock.advance(1100)
    await settled(publishAll(['again']))
    assert.deepEqual(texts(messages), ['again'])
  })
})
