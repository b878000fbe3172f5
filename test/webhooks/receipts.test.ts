import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import type { WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { DropReceipt } from '../../core/ports/operator/receipts.ts'
import { editDirectory } from '../../sim/world/directory-admin.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { DelayWorld } from '../connectors/delay/delay-world.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { documentedWebhooks } from './documented-events.ts'
import { FakeReceiver } from './fake-receiver.ts'

type Received = Partial<DropReceipt> & { readonly event: string; readonly atMs: number }

/** The id ends like the mark of a repeated retained message in a stored queue. */
const BACKEND = 'back,r'
const DEVICE = { clientId: '4711', clean: false, properties: { sessionExpiryInterval: 30 } }

describe('receipts', function () {
  this.timeout(60_000)
  let cluster: DelayWorld
  let receiver: FakeReceiver

  async function start(
    options: Partial<WorldOptions> = {},
    events: WebhookEvent[] = ['message.acknowledged', 'message.dropped'],
  ): Promise<void> {
    receiver = new FakeReceiver()
    const webhook = {
      name: 'crm',
      url: '',
      secret: 'some secret text',
      events,
      topics: ['cmd/#', '$tenant/+/cmd/#'],
    }
    const world = await ClusterWorld.start(2, options, prepared => {
      prepared.webhooks = { of: () => [webhook], callerOf: () => receiver }
    })
    cluster = new DelayWorld(world)
  }

  afterEach(async () => {
    assert.deepEqual(cluster.world.uncaughtErrors, [])
    const { schemas } = await documentedWebhooks()
    for (const event of receiver.accepted) schemas.get(event.event)!.parse(event)
  })

  const node = (index: number) => cluster.world.nodes[index]!
  const receipts = () => receiver.accepted as readonly object[] as readonly Received[]
  const outcomes = () => receipts().map(({ topic, reason = 'acknowledged' }) => `${topic} ${reason}`)
  const backend = (connect: Partial<IConnectPacket> = {}) =>
    cluster.connect(node(1), { clientId: BACKEND, ...connect })
  const offlineDevice = async () => {
    ;(await cluster.subscribe(node(0), '#', DEVICE)).drop()
    await cluster.pass(0.5)
  }

  /** Checks that every receipt names the device and the backend, and was queued right after `sentAtMs`. */
  function assertOrigins(sentAtMs: number): void {
    for (const { subscriber, subscriberType, publisher, queuedAtMs } of receipts()) {
      assert.deepEqual([subscriberType, subscriber, publisher], ['client', '4711', BACKEND])
      assert(Math.abs(Number(queuedAtMs) - sentAtMs) < 500, `queued at ${queuedAtMs}, sent at ${sentAtMs}`)
    }
  }

  for (const qos of [1, 2] as const)
    it(`report an acknowledgement at QoS ${qos} when it arrives, for the selected topics only`, async () => {
      await start()
      const device = await cluster.subscribe(node(0), '#', DEVICE)
      device.pause()
      const sender = await backend()
      const sentAtMs = cluster.world.clock.wallNow()
      sender.publish('other', 'x', { qos })
      sender.publish('cmd/open', 'x', { qos, properties: { correlationData: Buffer.of(0, 255) } })
      await cluster.pass(5)
      assert.deepEqual([device.topics.length, outcomes()], [2, []])
      device.resume()
      await cluster.pass(1)
      assert.deepEqual(outcomes(), ['cmd/open acknowledged'])
      assertOrigins(sentAtMs)
      assert.equal(receipts()[0]?.correlationData, 'AP8=')
      assert(receipts()[0]!.atMs >= sentAtMs + 4900)
    })

  it('report a refusal and an oversized message as drops', async () => {
    await start()
    const device = await cluster.subscribe(node(0), '#', {
      ...DEVICE,
      properties: { maximumPacketSize: 200 },
    })
    device.pause()
    const sender = await backend()
    sender.publish('cmd/large', 'x'.repeat(300))
    sender.publish('cmd/bad')
    await cluster.pass(1)
    device.send({ cmd: 'puback', messageId: device.messages[0]!.messageId!, reasonCode: 0x99 })
    await cluster.pass(1)
    assert.partialDeepStrictEqual(receipts(), [
      { event: 'message.dropped', topic: 'cmd/large', reason: 'too-large', wasSent: false },
      { event: 'message.dropped', topic: 'cmd/bad', reason: 'refused', reasonCode: 0x99, wasSent: true },
    ])
  })

  it('keep their origin on disk, through a restart and a migration, also for a retained message', async () => {
    await start()
    await offlineDevice()
    const sender = await backend()
    const sentAtMs = cluster.world.clock.wallNow()
    sender.publish('cmd/plain')
    sender.publish('cmd/retained', 'x', { retain: true })
    sender.publish('cmd/brief', 'x', { properties: { messageExpiryInterval: 2 } })
    await cluster.pass(0.5)
    node(0).restart('keep')
    await cluster.pass(15)
    await cluster.connect(node(2), DEVICE)
    await cluster.pass(3)
    assert.deepEqual(outcomes().sort(), [
      'cmd/brief expired',
      'cmd/plain acknowledged',
      'cmd/retained acknowledged',
    ])
    assertOrigins(sentAtMs)
  })

  for (const [reason, end] of Object.entries({
    'session-expired': () => cluster.pass(40),
    'session-replaced': () => cluster.connect(node(2), { clientId: '4711', clean: true }),
  }))
    it(`report each message of a long backlog once as ${reason}`, async () => {
      await start()
      await offlineDevice()
      const sender = await backend()
      const sentAtMs = cluster.world.clock.wallNow()
      const topics = Array.from({ length: 700 }, (_, index) => `cmd/${index}`)
      for (const topic of topics) sender.publish(topic)
      await cluster.pass(1)
      await end()
      await cluster.pass(10)
      assert.deepEqual(outcomes().sort(), topics.map(topic => `${topic} ${reason}`).sort())
      assertOrigins(sentAtMs)
    })

  it('report the messages of a session that expires after the failover of its node', async () => {
    await start()
    await offlineDevice()
    const sender = await backend()
    const sentAtMs = cluster.world.clock.wallNow()
    sender.publish('cmd/open')
    await cluster.pass(27)
    node(0).shouldRestart = false
    node(0).loseMachine()
    await cluster.pass(60)
    assert.deepEqual(outcomes(), ['cmd/open session-expired'])
    assertOrigins(sentAtMs)
  })

  it('report a message that a promoted replica drops', async () => {
    await start({ queueBytesMax: 1024 })
    await offlineDevice()
    const sender = await backend()
    node(0).shouldRestart = false
    node(0).loseMachine()
    await cluster.pass(1)
    sender.publish('cmd/large', 'x'.repeat(2000))
    await cluster.pass(15)
    assert.partialDeepStrictEqual(receipts(), [{ nodeId: 'node-0', reason: 'full', publisher: BACKEND }])
  })

  it('name a queue, for a message that was done or purged', async () => {
    await start({ queues: [{ ...defaults, name: 'jobs', filters: ['cmd/#'], partitions: 2 }] })
    const sender = await backend()
    sender.publish('cmd/old')
    await cluster.pass(1)
    for (const owner of cluster.world.nodes)
      await cluster.run(
        ({ features: { queues } }) => queues.purge('jobs', queues.records.partsOf('jobs')),
        owner,
      )
    await cluster.subscribe(node(2), '$queue/jobs')
    sender.publish('cmd/new')
    await cluster.pass(2)
    assert.deepEqual(outcomes(), ['cmd/old purged', 'cmd/new acknowledged'])
    for (const { subscriberType, subscriber, queuedAtMs } of receipts())
      assert.deepEqual([subscriberType, subscriber, typeof queuedAtMs], ['queue', 'jobs', 'number'])
  })

  it("have a tenant's full names, between the workers of a node", async () => {
    await start({ users: { acls: [] }, nodes: 2, workers: 2 })
    await cluster.run(
      () =>
        editDirectory(node(0), async ({ tenants, users }) => {
          await tenants.put('acme', {}, {})
          return users.put('acme:u', { passwordHash: PASSWORD_HASH, superuser: true }, {})
        }),
      node(0),
    )
    await cluster.subscribe(node(0), 'cmd/#', { ...DEVICE, username: 'acme:u' })
    ;(await backend({ username: 'acme:u' })).publish('cmd/open')
    await cluster.pass(1)
    assert.partialDeepStrictEqual(receipts(), [
      {
        subscriber: '$tenant/acme/4711',
        publisher: `$tenant/acme/${BACKEND}`,
        topic: '$tenant/acme/cmd/open',
      },
    ])
  })

  it('do not reach a webhook that has not named them, and nothing observes deliveries for it', async () => {
    await start({}, ['message.published'])
    await cluster.subscribe(node(0), '#', DEVICE)
    ;(await backend()).publish('cmd/open')
    await cluster.pass(1)
    assert.deepEqual(
      receiver.accepted.map(({ event }) => event),
      ['message.published'],
    )
    assert.equal(node(0).broker?.parts.receipts.isActive, false)
  })
})
