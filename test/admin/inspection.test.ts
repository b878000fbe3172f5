import assert from 'node:assert/strict'
import type { SessionDetailsView } from '../../src/schemas/admin/sessions.ts'
import type { StatsView } from '../../src/schemas/admin/stats.ts'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { TopicsView } from '../../src/schemas/admin/topics.ts'
import { limits } from '../../core/limits.ts'
import { runCli } from '../cli/run-cli.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'
import { eventually } from '../support/polling.ts'

const [OPERATOR, VIEWER] = ['the-token-of-ann-herself', 'the-token-of-the-wall']
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }

describe('inspecting a cluster through the admin API', () => {
  let mesh: RealMesh

  before(async () => {
    const admin = { port: 0, operators: [`ann=${OPERATOR}`], viewers: [`wall=${VIEWER}`] }
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', config: { admin } })
  })
  afterEach(() => mesh.endClients())
  after(() => mesh.close())

  const call = (path: string, token = OPERATOR, init: RequestInit = {}): Promise<Response> =>
    fetch(mesh.node(0).adminUrl + path, {
      headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
      ...init,
    })
  const get = async <T>(path: string, token?: string): Promise<T> =>
    (await (await call(path, token)).json()) as T
  const session = (clientId: string, token?: string) =>
    get<SessionDetailsView>(`/nodes/node-1/api/v1/sessions/${clientId}`, token)
  const topics = (query: Record<string, string>, token?: string) =>
    get<TopicsView>(`/api/v1/topics?${new URLSearchParams(query)}`, token)
  const rawClient = (): Promise<RawClient> =>
    RawClient.open(Number(mesh.node(1).mqttAddress.split(':')[1]), 5)

  describe('the topic tree', () => {
    it('shows retained messages, and live messages published on either node', async () => {
      const [near, far] = [await mesh.connect(0, 'near'), await mesh.connect(1, 'far')]
      await near.publishAsync('site/lamp', 'on', { qos: 1, retain: true })
      await topics({ filter: 'site/#' })
      await near.publishAsync('site/door', 'open', { qos: 1 })
      await far.publishAsync('site/door', 'open', { qos: 1 })
      far.publish('site/wind', '7')
      await far.publishAsync('elsewhere', 'x', { qos: 1 })
      const view = await topics({ filter: 'site/#' })
      assert.deepEqual(
        view.topics.map(({ topic, count, payload, retain }) => [topic, count, payload, retain]),
        [
          ['site/lamp', 0, 'on', true],
          ['site/door', 2, 'open', false],
          ['site/wind', 1, '7', false],
        ],
      )
      assert.deepEqual(
        [view.topics[2]?.publisher, view.more, view.unresponsive, view.outdated],
        ['far', false, [], []],
      )
    })

    it('encodes binary payloads as base64, and truncates large text at a character boundary', async () => {
      const client = await mesh.connect(1, 'camera')
      await topics({ filter: 'odd/#' })
      await client.publishAsync('odd/binary', Buffer.from([0xff, 0, 0xfe]), { qos: 1 })
      await client.publishAsync('odd/large', '€'.repeat(349_000), { qos: 1 })
      const shown = async (query: Record<string, string>) =>
        (await topics({ filter: 'odd/#', ...query })).topics.map(({ bytes, encoding, payload }) => [
          bytes,
          encoding,
          payload,
        ])
      assert.deepEqual(await shown({}), [
        [3, 'base64', '/wD+'],
        [1_047_000, 'text', '€'.repeat(26)],
      ])
      assert.deepEqual((await shown({ topic: 'odd/large' }))[1], [1_047_000, 'text', '€'.repeat(1365)])
    })

    it('withholds payloads from a viewer, also in requests forwarded to another node', async () => {
      const client = await mesh.connect(1, 'safe')
      await client.publishAsync('vault/stored', 'secret', { qos: 1, retain: true })
      await topics({ filter: 'vault/#' })
      await client.publishAsync('vault/live', 'secret', { qos: 1 })
      for (const path of [
        '/api/v1/topics',
        '/nodes/node-1/api/v1/topics',
        '/nodes/node-1/api/v1/topics/here',
      ]) {
        const view = await get<TopicsView>(`${path}?filter=vault/%23&topic=vault/live`, VIEWER)
        assert.ok(
          view.topics.some(({ topic, bytes }) => topic === 'vault/live' && bytes === 6),
          path,
        )
        assert.ok(
          view.topics.every(({ payload }) => payload === null),
          path,
        )
      }
    })

    it('refuses an invalid or shared filter', async () => {
      for (const filter of ['a/#/b', '', '$share/group/a', 'x'.repeat(2000)])
        assert.equal((await call(`/api/v1/topics?${new URLSearchParams({ filter })}`)).status, 400, filter)
    })
  })

  describe('the details of a session', () => {
    it('list its subscriptions and its in-flight and queued messages, in the API and the CLI', async () => {
      const pump = await rawClient()
      await pump.connect({ clientId: 'pump', properties: { receiveMaximum: 2 } })
      const subscriptions = [
        { topic: 'pump/#', qos: 2, nl: true },
        { topic: '$share/crew/jobs', qos: 1 },
      ] as const
      pump.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [...subscriptions],
        properties: { subscriptionIdentifier: 9 },
      })
      await pump.expect('suback')
      const sender = await mesh.connect(1, 'sender')
      await sender.publishAsync('pump/first', 'one', { qos: 2 })
      await sender.publishAsync('pump/second', 'two\u001b[31m', { qos: 1 })
      await sender.publishAsync('pump/third', Buffer.from([0xff, 1]), { qos: 1 })
      const [first, second] = [await pump.expect('publish'), await pump.expect('publish')]
      pump.send({ cmd: 'pubrec', messageId: first.messageId ?? 0 })
      await pump.expect('pubrel')

      const options = { retainAsPublished: false, identifier: 9 }
      assert.deepEqual((await session('pump')).contents, {
        subscriptions: [
          { filter: 'pump/#', qos: 2, noLocal: true, ...options },
          { filter: '$share/crew/jobs', qos: 1, noLocal: false, ...options },
        ],
        inflight: [
          { topic: null, qos: 2, packetId: first.messageId, bytes: 0, payload: '', encoding: 'text' },
          {
            topic: 'pump/second',
            qos: 1,
            packetId: second.messageId,
            bytes: 8,
            payload: 'two\u001b[31m',
            encoding: 'text',
          },
        ],
        queued: [
          { topic: 'pump/third', qos: 1, packetId: null, bytes: 2, payload: '/wE=', encoding: 'base64' },
        ],
      })
      const { inflight = [], queued = [] } = (await session('pump', VIEWER)).contents ?? {}
      assert.deepEqual(
        [...inflight, ...queued].map(({ payload }) => payload),
        [null, null, null],
      )

      const { stdout } = await runCli([
        'sessions',
        'pump',
        '--admin',
        mesh.node(0).adminUrl,
        '--token',
        OPERATOR,
      ])
      assert.match(stdout, /^pump\/# +2 +no local, id 9$/m)
      assert.match(stdout, /^pump\/second +1 +8 +two\\u\{1b\}\[31m$/m)
      assert.match(stdout, /^QUEUED .*\npump\/third +1 +2 +0xff01$/m)
      await pump.drop()
    })

    it('list the first stored messages of an offline client without consuming any', async () => {
      const sleeper = await rawClient()
      await sleeper.connect({ clientId: 'sleeper', ...PERSISTENT })
      await sleeper.subscribe('sleeper/#', { qos: 1 })
      await sleeper.disconnect()
      const sender = await mesh.connect(1, 'sender')
      const names = Array.from({ length: 60 }, (_, index) => `sleeper/${index}`)
      // The first message is so large that the others need a second read from the store.
      for (const name of names)
        await sender.publishAsync(name, name === names[0] ? Buffer.alloc(1_000_000) : name, { qos: 1 })

      const { local, contents } = await session('sleeper')
      assert.equal(local?.queued, 60)
      assert.deepEqual(
        contents?.subscriptions.map(({ filter }) => filter),
        ['sleeper/#'],
      )
      assert.deepEqual(
        contents?.queued.map(({ topic }) => topic),
        names.slice(0, limits.shownMessagesMax),
      )
      assert.equal(contents?.queued[0]?.payload?.length, limits.shownPayloadBytesMax)

      const received: string[] = []
      await new Promise<void>(resolve => {
        mesh.dial(1, 'sleeper', PERSISTENT).on('message', topic => {
          if (received.push(topic) === names.length) resolve()
        })
      })
      assert.deepEqual(received, names)
    })
  })

  it('lists the in-flight messages of a queue consumer, and does not count the queue as a session', async () => {
    const body = JSON.stringify({ filters: ['work/#'], partitions: 4 })
    assert.equal((await call('/api/v1/queues/work', OPERATOR, { method: 'PUT', body })).status, 201)
    const worker = await rawClient()
    await worker.connect({ clientId: 'worker' })
    await worker.subscribe('$queue/work', { qos: 1 })
    await (await mesh.connect(1, 'boss')).publishAsync('work/1', 'paint', { qos: 1 })
    await worker.expect('publish')
    assert.deepEqual(
      (await session('worker')).contents?.inflight.map(({ payload }) => payload),
      ['paint'],
    )
    for (const node of ['node-0', 'node-1']) {
      const { cluster } = await get<NodeStatusView>(`/nodes/${node}/api/v1/status`)
      const { sessions } = await get<{ sessions: unknown[] }>(`/nodes/${node}/api/v1/sessions`)
      const metrics = await (await call(`/nodes/${node}/metrics`)).text()
      assert.equal(cluster.local.sessions, sessions.length)
      assert.match(metrics, new RegExp(`^grapevine_mqtt_sessions ${sessions.length}$`, 'm'))
    }
    await worker.drop()
  })

  it('records message rates and propagation times while no dashboard is open, and reports memory use per node', async () => {
    const client = await mesh.connect(1, 'echo')
    await client.subscribeAsync('echo', { qos: 1 })
    await client.publishAsync('echo', 'x', { qos: 1 })
    const stats = await eventually(async () => {
      const view = await get<StatsView>('/api/v1/stats', VIEWER)
      const { received, sent, propagationMs } = view.history
      assert.ok([received, sent, propagationMs].every(series => series.some(Boolean)))
      return view
    })
    assert.deepEqual(
      stats.nodes.map(({ nodeId, memoryBytes }) => [nodeId, memoryBytes > 0]),
      [
        ['node-0', true],
        ['node-1', true],
      ],
    )
  })
})
