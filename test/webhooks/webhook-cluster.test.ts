import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { FakeReceiver, numberedTopics, webhookMetric } from './fake-receiver.ts'

/** More than one batch. */
const TOPICS = numberedTopics(limits.webhookBatchEventsMax + 100)
const CLEAN = { cleanStart: true, expirySeconds: 0 }
const LONGEST_BACKOFF_MS = 60_000

describe('webhook backlogs in a cluster', function () {
  this.timeout(60_000)
  let world: ClusterWorld
  let receiver: FakeReceiver
  let hasWebhook: (nodeId: string) => boolean

  beforeEach(() => {
    receiver = new FakeReceiver()
    receiver.status = 503
    hasWebhook = () => true
  })

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function start(
    copies: number,
    options: Partial<WorldOptions> = {},
    events: WebhookEvent[] = ['message.published'],
  ): Promise<void> {
    const webhook = {
      name: 'crm',
      url: '',
      secret: 'some secret text',
      events,
      topics: ['orders/#', '$queue/#'],
    }
    world = await ClusterWorld.start(copies, options, prepared => {
      prepared.webhooks = { of: nodeId => (hasWebhook(nodeId) ? [webhook] : []), callerOf: () => receiver }
    })
  }

  /** Publishes at QoS 1 on the first node, and returns as soon as the last message is acknowledged. */
  async function publish(topics: readonly string[]): Promise<SimClient> {
    const client = await world.connect('device', 'node-0', CLEAN)
    client.disableReconnect()
    for (const topic of topics) while (!client.publish(topic, 1)) await world.clock.advance(1)
    while (client.outstanding > 0) await world.clock.advance(0.1)
    return client
  }

  const waitingOn = (nodeId: string): number =>
    webhookMetric(world.node(nodeId).broker, 'events_waiting') ?? 0
  const drainOf = (nodeId: string) => world.node(nodeId).broker?.control.drainStatus()

  async function recoverReceiver(): Promise<void> {
    receiver.status = 200
    await world.clock.advance(LONGEST_BACKOFF_MS + 1000)
  }

  it('acknowledges a message only after its event is committed', async () => {
    await start(1, { nodes: 1 })
    const client = await publish([])
    const { volume } = world.node('node-0').disk
    volume.hang()
    client.publish('orders/1', 1)
    await world.clock.advance(1000)
    assert.equal(client.outstanding, 1)
    volume.resume()
    while (client.outstanding > 0) await world.clock.advance(0.1)
    world.node('node-0').crash('killed')
    await recoverReceiver()
    assert.deepEqual(receiver.summary, ['orders/1'])
  })

  it('keeps a rejected event as a dead letter, which another node can redrive', async () => {
    receiver.status = events => (events.some(({ topic }) => topic !== 'orders/good') ? 422 : 200)
    await start(2)
    await publish(['orders/bad', 'orders/good'])
    await world.clock.advance(3000)
    const name = 'webhook.crm.dead-letters'
    const letters = () => world.nodes.flatMap(({ broker }) => broker?.features.queues.look(name, 10) ?? [])
    assert.deepEqual(
      letters().map(({ deadLetter }) => deadLetter),
      [{ source: 'webhook/crm', reason: 'rejected', error: 'answered with HTTP 422' }],
    )
    receiver.status = 200
    void world.node('node-1').broker?.features.queues.redrive(name, 1, new Set())
    await world.clock.advance(2000)
    assert.deepEqual([receiver.summary, letters()], [['orders/good', 'orders/bad'], []])
    assert.partialDeepStrictEqual(receiver.accepted[1], { nodeId: 'node-0', payload: 'device-1' })
  })

  it('keeps a rejected event that waits for its dead-letter queue through a failover', async () => {
    receiver.status = 422
    await start(2)
    const node = world.node('node-0')
    node.broker!.features.queues.deadLetters.store = () => Promise.resolve(false)
    await publish(['orders/bad'])
    await world.clock.advance(1000)
    node.shouldRestart = false
    node.crash('killed')
    await world.clock.advance(40_000)
    const statuses = world.nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
    assert.partialDeepStrictEqual(statuses, [{ name: 'webhook.crm.dead-letters', messages: 1 }])
    assert.equal(receiver.requests.length, 1)
  })

  it('keeps the events on their node through a planned restart', async () => {
    await start(2)
    await publish(TOPICS)
    world.node('node-0').restart('keep')
    await world.clock.advance(15_000)
    assert.equal(waitingOn('node-0'), TOPICS.length)
    await publish(['orders/last'])
    await recoverReceiver()
    assert.deepEqual(receiver.summary, [...TOPICS, 'orders/last'])
  })

  it('moves the events of a draining node while the receiver is down, with the id of the pending request', async () => {
    await start(1)
    await publish(TOPICS)
    await world.clock.advance(30_000)
    receiver.accept(receiver.requests[0] as never)
    world.node('node-0').drain()
    await world.clock.advance(5000)
    assert.equal(drainOf('node-0')?.state, 'drained')
    world.node('node-0').loseMachine()
    await recoverReceiver()
    assert.deepEqual(receiver.summary, TOPICS)
    assert.ok(receiver.accepted.every(({ nodeId }) => nodeId === 'node-0'))
  })

  it('moves the later events of a drain too, so that they do not overtake the backlog', async () => {
    receiver.status = () => new Promise(resolve => world.clock.schedule(2000, () => resolve(200)))
    await start(1, {}, ['message.published', 'client.refused'])
    const topics = numberedTopics(4 * limits.webhookBatchEventsMax)
    await publish(topics)
    world.node('node-0').drain()
    while (waitingOn('node-0') > 0) await world.clock.advance(100)
    ;(await world.connect('late', 'node-0')).disableReconnect()
    await world.clock.advance(15_000)
    assert.deepEqual(receiver.summary, [...topics, 'client.refused'])
  })

  it('delivers the events of a node that is permanently lost', async () => {
    await start(2)
    await publish(TOPICS)
    world.node('node-0').loseMachine()
    await world.clock.advance(30_000)
    await recoverReceiver()
    assert.deepEqual(receiver.summary, TOPICS)
  })

  it('moves the events of a draining worker to another machine', async () => {
    await start(1, { nodes: 2, workers: 2 })
    await publish(TOPICS)
    world.node('node-0').drain()
    await world.clock.advance(5000)
    assert.deepEqual(
      [waitingOn('node-0.w1'), waitingOn('node-1') + waitingOn('node-1.w1')],
      [0, TOPICS.length],
    )
  })

  it('prefers a member that has the webhook', async () => {
    hasWebhook = nodeId => nodeId !== 'node-1'
    await start(1)
    await publish(TOPICS)
    world.node('node-0').drain()
    await world.clock.advance(3000)
    assert.deepEqual([waitingOn('node-1'), waitingOn('node-2')], [0, TOPICS.length])
  })

  it('returns the events to the only node that has the webhook, after its failover', async () => {
    hasWebhook = nodeId => nodeId === 'node-0'
    await start(2)
    await publish(TOPICS)
    const node = world.node('node-0')
    node.shouldRestart = false
    node.loseMachine()
    await world.clock.advance(30_000)
    assert.equal(waitingOn('node-1') + waitingOn('node-2'), TOPICS.length)
    node.boot()
    await recoverReceiver()
    assert.deepEqual([receiver.summary, waitingOn('node-1') + waitingOn('node-2')], [TOPICS, 0])
  })

  it('passes the events on when a node restarts without the webhook', async () => {
    await start(1)
    await publish(TOPICS)
    hasWebhook = nodeId => nodeId !== 'node-0'
    world.node('node-0').crash('killed')
    await recoverReceiver()
    assert.deepEqual(receiver.summary, TOPICS)
  })

  it('makes a drain wait while neither the receiver nor a member can take the events', async () => {
    await start(1, { nodes: 2 })
    const { broker } = world.node('node-0')
    const peer = broker?.coordinator.members.find(({ nodeId }) => nodeId === 'node-1')
    Object.assign(peer ?? {}, { protocolLevel: 4 })
    await publish(['orders/1'])
    world.node('node-0').drain()
    await world.clock.advance(3000)
    assert.match(drainOf('node-0')?.waitingFor ?? '', /webhook crm/)
    await recoverReceiver()
    assert.deepEqual([drainOf('node-0')?.state, receiver.summary], ['drained', ['orders/1']])
  })

  it('completes a drain while refused clients keep causing events', async () => {
    receiver.status = () => new Promise(resolve => world.clock.schedule(300, () => resolve(200)))
    await start(1, {}, ['client.refused'])
    world.node('node-0').drain()
    for (let i = 0; i < 15; i++) (await world.connect(`device-${i}`, 'node-0')).disableReconnect()
    assert.ok(waitingOn('node-0') > 0)
    assert.equal(drainOf('node-0')?.state, 'drained')
  })

  it('refuses only matching messages at its share, and accepts clients', async () => {
    await start(1, { nodes: 1 }, ['message.published', 'client.connected'])
    world.capacityOf('node-0').level = 'depleted'
    const client = await world.connect('device', 'node-0', CLEAN)
    const sent = numberedTopics(80)
    for (const topic of [...sent, 'other']) {
      client.publish(topic, 1, { isLarge: true, isImage: true })
      while (client.outstanding > 0) await world.clock.advance(20)
    }
    const acknowledged = world.history.publishes
      .filter(({ acknowledgedMs }) => acknowledgedMs !== undefined)
      .map(({ topic }) => topic)
    assert.equal(acknowledged.pop(), 'other')
    assert.ok(acknowledged.length > 0 && acknowledged.length < sent.length, String(acknowledged.length))
    assert.equal((await world.connect('another', 'node-0', CLEAN)).isConnected, true)
    assert.match(JSON.stringify(world.node('node-0').broker?.healthReport()), /the webhook crm holds/)
    await recoverReceiver()
    assert.deepEqual(receiver.summary, ['client.connected', ...acknowledged, '1 dropped'])
  })
})
