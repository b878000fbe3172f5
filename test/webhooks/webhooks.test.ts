import assert from 'node:assert/strict'
import { webhookEvents } from '../../core/ports/operator/node-events.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { documentedWebhooks } from './documented-events.ts'

interface ReceivedEvent {
  readonly event: string
  readonly nodeId: string
  readonly [name: string]: unknown
}

const SECRET = 'whsec_bXkgc2VjcmV0IGZvciB0aGUgY3Jt'

describe('webhooks', function () {
  this.timeout(30_000)
  let crm: AnsweringServer
  let alarms: AnsweringServer
  let mesh: RealMesh

  before(async () => {
    crm = await AnsweringServer.start(() => ({ status: 204 }))
    alarms = await AnsweringServer.start(() => ({ body: 'thank you' }))
    const webhooks = [
      { name: 'crm', url: crm.url, secret: SECRET, events: [...webhookEvents] },
      {
        name: 'alarms',
        url: alarms.url,
        secret: 'just some words' + '!',
        events: ['message.published'],
        topics: ['alarm/+/state', 'exact'],
      },
    ]
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      store: 'shared',
      config: { webhooks, ...strictBarrier },
    })
  })

  after(async () => {
    await mesh?.close()
    await crm?.stop()
    await alarms?.stop()
  })

  const eventsReceivedBy = (server: AnsweringServer): ReceivedEvent[] =>
    server.requests.flatMap(({ json }) => (json as { events: ReceivedEvent[] }).events)

  /** Waits until the server has received a matching event, and returns it. */
  async function awaitEvent(
    server: AnsweringServer,
    wanted: Readonly<Record<string, unknown>>,
  ): Promise<ReceivedEvent> {
    for (;;) {
      const found = eventsReceivedBy(server).find(event =>
        Object.entries(wanted).every(([name, value]) => event[name] === value),
      )
      if (found !== undefined) return found
      await server.untilRequests(server.requests.length + 1)
    }
  }

  it('send every event type that can be subscribed to, signed and matching its documented schema', async () => {
    const { schemas, isGenuine } = await documentedWebhooks()
    assert.deepEqual([...schemas.keys()].sort(), [...webhookEvents, 'events.dropped'].sort())

    const kept = { clean: false, properties: { sessionExpiryInterval: 600 }, username: 'ann', password: 'x' }
    const first = await mesh.connect(0, 'roamer', kept)
    await first.subscribeAsync('$share/g/site/#', { qos: 1 })
    await first.unsubscribeAsync('$share/g/site/#')
    await first.publishAsync('site/1', 'grün', { qos: 1, retain: true })
    await first.publishAsync('site/2', Buffer.of(0xff))
    const second = await mesh.connect(1, 'roamer', kept)
    await second.endAsync()
    await (await mesh.connect(1, 'roamer')).endAsync()
    const small = await mesh.connect(0, 'small', { properties: { maximumPacketSize: 200 } })
    await small.subscribeAsync('sized', { qos: 1 })
    const sender = await mesh.connect(0, 'sender')
    for (const payload of ['fits', 'x'.repeat(300)]) await sender.publishAsync('sized', payload, { qos: 1 })
    await assert.rejects(mesh.connect(0, 'x'.repeat(5000)))
    for (const event of webhookEvents) if (event !== 'node.left') await awaitEvent(crm, { event })
    await mesh.node(1).stop()

    assert.equal((await awaitEvent(crm, { event: 'node.left' }))['member'], 'node-1')
    const names = new Set(eventsReceivedBy(crm).map(({ event }) => event))
    assert.deepEqual([...names].sort(), [...webhookEvents].sort())
    for (const event of eventsReceivedBy(crm)) schemas.get(event.event)?.parse(event)
    for (const { headers, text } of crm.requests) {
      assert.equal(isGenuine(headers, text, SECRET), true)
      assert.equal(isGenuine(headers, `${text} `, SECRET), false)
    }

    const {
      atMs: _,
      remote: __,
      ...connected
    } = await awaitEvent(crm, { event: 'client.connected', nodeId: 'node-1' })
    assert.deepEqual(connected, {
      event: 'client.connected',
      nodeId: 'node-1',
      clientId: 'roamer',
      username: 'ann',
      protocolVersion: 5,
      sessionPresent: true,
      keepAliveSeconds: 60,
      expirySeconds: 600,
    })
    assert.equal((await awaitEvent(crm, { event: 'client.taken-over' })).nodeId, 'node-0')
    assert.equal((await awaitEvent(crm, { topic: 'site/1' }))['payload'], 'grün')
    const binary = await awaitEvent(crm, { topic: 'site/2' })
    assert.deepEqual(
      [binary['payload'], binary['encoding'], binary['clientId']],
      ['/w==', 'base64', 'roamer'],
    )
  })

  it("send one event for each published message that matches their topics, with the id of the publisher's node", async () => {
    const [sensor, panel] = [await mesh.connect(0, 'sensor'), await mesh.connect(0, 'panel')]
    await panel.subscribeAsync('#', { qos: 1 })
    for (const topic of ['alarm/1/state', 'alarm/1/state/old', 'other', 'exact'])
      await sensor.publishAsync(topic, 'on', { qos: 1 })
    await awaitEvent(alarms, { topic: 'exact' })
    assert.deepEqual(
      eventsReceivedBy(alarms).map(({ topic, nodeId }) => [topic, nodeId]),
      [
        ['alarm/1/state', 'node-0'],
        ['exact', 'node-0'],
      ],
    )
    for (const { headers, text } of alarms.requests)
      assert.equal((await documentedWebhooks()).isGenuine(headers, text, 'just some words!'), true)
  })

  it('send the events that were waiting at shutdown after the next start', async () => {
    alarms.answer = () => ({ status: 503 })
    const sensor = await mesh.connect(0, 'sensor')
    for (const payload of ['1', '2', 'last']) await sensor.publishAsync('exact', payload, { qos: 1 })
    await mesh.node(0).stop()
    alarms.answer = () => ({})
    alarms.requests.length = 0
    await mesh.startAgain(0)
    await awaitEvent(alarms, { payload: 'last' })
    assert.deepEqual(
      eventsReceivedBy(alarms).map(({ payload }) => payload),
      ['1', '2', 'last'],
    )
    assert.equal((await awaitEvent(crm, { event: 'node.left', member: 'node-0' })).nodeId, 'node-0')
  })
})
