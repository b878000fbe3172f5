import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import type { NodeEvent, ReceivedMessage } from '../../src/grapevine.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { documentedWebhooks } from '../webhooks/documented-events.ts'
import { polling } from '../support/polling.ts'

const { until } = polling({ timeoutMs: 50_000, intervalMs: 10 })

describe('two embedded nodes with an ACL and presence events', function () {
  this.timeout(60_000)
  let directory: string
  let mesh: RealMesh

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-embedded-'))
    const aclFile = join(directory, 'acl')
    await writeFile(aclFile, 'topic readwrite open/#\ntopic read $SYS/brokers/+/clients/visible/+\n')
    mesh = await RealMesh.start({
      nodeIds: ['a', 'b'],
      store: 'shared',
      config: {
        mqtt: { host: '127.0.0.1', port: 0, ws: { host: '127.0.0.1', port: 0 }, presenceEvents: true },
        auth: { anonymous: true, aclFile },
        ...strictBarrier,
        queues: { declared: [{ name: 'jobs' }] },
      },
    })
  })
  after(async () => {
    await mesh.close()
    await rm(directory, { recursive: true })
  })

  async function collect(index: number, filter: string): Promise<ReceivedMessage[]> {
    const messages: ReceivedMessage[] = []
    await mesh.node(index).subscribe(filter, message => messages.push(message))
    return messages
  }

  it('pass in-process messages from one node to the other in order, on a topic that the ACL denies', async () => {
    const messages = await collect(1, 'private/#')
    const payloads = Array.from({ length: 2000 }, (_, i) => String(i))
    await Promise.all(payloads.map(payload => mesh.node(0).publish({ topic: 'private/x', payload, qos: 1 })))
    await until(() => messages.length === payloads.length)
    assert.deepEqual(
      messages.map(({ payload }) => String(payload)),
      payloads,
    )
  })

  it('consume a queue, which retries a message whose handler threw', async () => {
    const attempts: unknown[] = []
    await mesh.node(1).subscribe('$queue/jobs', ({ properties }) => {
      if (attempts.push(properties.userProperties?.['attempt']) === 1) throw new Error('try again')
    })
    await mesh.node(1).publish({ topic: '$queue/jobs/1', payload: 'job', qos: 1 })
    await until(() => attempts.length === 2)
    assert.deepEqual(attempts, ['1', '2'])
  })

  it('reject a publish or subscription to a queue that does not exist', async () => {
    const node = mesh.node(0)
    const expected = { message: /the queue does not exist/ }
    await assert.rejects(node.publish({ topic: '$queue/none/1', payload: '', qos: 2 }), {
      ...expected,
      code: 'MESSAGE_REFUSED',
    })
    await assert.rejects(collect(0, '$queue/none'), { ...expected, code: 'SUBSCRIPTION_REFUSED' })
  })

  it('emit client, subscription and session events in the webhook format for network clients only, even if another handler throws', async () => {
    const node = mesh.node(0)
    const events: NodeEvent[] = []
    const record = (event: NodeEvent): number => events.push(event)
    const names = [
      'client.connected',
      'subscription.made',
      'subscription.removed',
      'client.disconnected',
      'session.ended',
    ] as const
    node.on('client.connected', () => assert.fail('a broken listener'))
    for (const name of names) node.on(name, record)
    await (await node.subscribe('open/x', () => undefined)).unsubscribe()
    const client = await mesh.connect(0, 'sensor')
    await client.subscribeAsync('open/x')
    await client.unsubscribeAsync('open/x')
    await client.endAsync()
    await until(() => events.length >= names.length)
    for (const name of names) node.off(name, record)
    await mesh.connect(0, 'unheard')
    assert.deepEqual(
      events.map(({ event }) => event),
      names,
    )
    const { schemas } = await documentedWebhooks()
    for (const event of events) schemas.get(event.event)!.parse(event)
    assert.throws(
      () => node.on('publish' as 'node.left', record),
      /no event "publish"; use one of .*message\.published/,
    )
  })

  it('emit message.published with the publisher and a binary payload', async () => {
    const seen: unknown[] = []
    mesh
      .node(0)
      .on(
        'message.published',
        ({ topic, payload, clientId }) => topic === 'open/y' && seen.push([clientId, payload]),
      )
    await (await mesh.connect(0, 'publisher')).publishAsync('open/y', Buffer.of(255), { qos: 1 })
    await mesh.node(0).publish({ topic: 'open/y', payload: 'own', qos: 1 })
    assert.deepEqual(seen, [
      ['publisher', Buffer.of(255)],
      [null, Buffer.from('own')],
    ])
  })

  it('deliver to a client on the other node only the presence events that the ACL lets it read', async () => {
    const watcher = await mesh.connect(1, 'watcher')
    const events: [string, { sockport: number; ipaddress: string }][] = []
    watcher.on('message', (topic, payload) => events.push([topic, JSON.parse(String(payload)) as never]))
    await watcher.subscribeAsync('$SYS/brokers/#', { qos: 1 })
    await mesh.connect(0, 'hidden')
    await (await mesh.connect(0, 'visible')).endAsync()
    await until(() => events.length >= 2)
    const port = Number(new URL(mesh.node(0).listeners[0] ?? '').port)
    assert.deepEqual(
      events.map(([topic, { ipaddress, sockport }]) => [topic, ipaddress, sockport]),
      ['connected', 'disconnected'].map(event => [
        `$SYS/brokers/a/clients/visible/${event}`,
        '127.0.0.1',
        port,
      ]),
    )
  })

  it('report the listener port in the presence event of a WebSocket client', async () => {
    const events = await collect(0, '$SYS/brokers/+/clients/browser/+')
    const url = new URL(mesh.node(1).listeners[1] ?? '')
    const client = await connectAsync(url.href, { clientId: 'browser', reconnectPeriod: 0 })
    await client.endAsync()
    await until(() => events.length >= 1)
    assert.equal(events[0]?.topic, '$SYS/brokers/b/clients/browser/connected')
    assert.equal((JSON.parse(String(events[0].payload)) as { sockport: number }).sockport, Number(url.port))
  })

  it('let one of them drain and stop while it has an in-process subscription open', async () => {
    const left: string[] = []
    mesh.node(1).on('node.left', ({ member }) => left.push(member))
    await collect(0, 'open/#')
    await mesh.endClients()
    assert.equal((await mesh.node(0).drain({ timeoutMs: 50_000 })).state, 'drained')
    await mesh.node(0).stop()
    await assert.rejects(mesh.node(0).publish({ topic: 't', payload: '' }), { code: 'NODE_UNAVAILABLE' })
    await until(() => left.includes('a'))
  })
})
