import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { IClientOptions, IClientPublishOptions, MqttClient } from 'mqtt'
import type { QoS } from '../../core/qos.ts'
import type { ExplanationView } from '../../src/schemas/admin/routing.ts'
import { renderTrace } from '../../cli/views/trace-view.ts'
import { runCli } from '../cli/run-cli.ts'
import { eventually, until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { RunningTrace } from '../support/running-trace.ts'

const [OPERATOR, VIEWER] = ['the-token-of-the-operator', 'the-token-of-the-viewer']
const QUEUE_MESSAGES_MAX = 3
const PACKET_BYTES_MAX = 10_000

const ACL = `
pattern readwrite #
pattern readwrite $queue/#
pattern deny t/not-for/%c
`
const HOOKS = `export default {
  publishFilters: ['t/hook/#'],
  async onPublish({ topic }) {
    if (topic === 't/hook/drop') return { drop: true }
    return topic === 't/hook/move' ? { topic: 'moved/by-hook' } : { reject: 'payload-invalid' }
  },
}`
const RULES = [
  { name: 'noise', filters: ['t/noise'], drop: true },
  { name: 'numbers', filters: ['t/number'], where: 'int(json.value) > 0', drop: true },
  { name: 'lookup', filters: ['t/lookup'], where: 'json[json.key] > 0', drop: true },
  { name: 'refuse', filters: ['t/refused'], reject: 'payload-invalid' },
  { name: 'move', filters: ['t/old'], rewrite: 'moved/by-rule' },
]

/** Messages are published, and traces started, on node-0. Each link keeps its order, so a trace precedes the messages on every node. */
describe('trace and explain, compared with what subscribers receive on three nodes', function () {
  this.timeout(120_000)
  let directory: string
  let mesh: RealMesh
  let publisher: MqttClient
  let trace: RunningTrace
  let inboxes: Map<string, string[]>

  const cli = (...args: string[]) =>
    runCli([...args, '--admin', mesh.node(0).adminUrl ?? ''], { GRAPEVINE_ADMIN__TOKEN: OPERATOR })
  const publish = (topic: string, qos: QoS = 1, payload = 'x', options: IClientPublishOptions = {}) =>
    publisher.publishAsync(topic, payload, { qos, ...options })

  /** Connects a client with a persistent session, and collects its messages. */
  async function connect(index: number, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
    const properties = { sessionExpiryInterval: 600, ...options.properties }
    const client = mesh.dial(index, clientId, { clean: false, ...options, properties })
    const inbox = inboxes.getOrInsert(clientId, [])
    client.on('message', (topic, payload) => inbox.push(`${topic} ${String(payload).slice(0, 8)}`))
    await new Promise(resolve => client.once('connect', resolve))
    return client
  }

  async function subscribe(index: number, clientId: string, qos: QoS = 1, options: IClientOptions = {}) {
    const client = await connect(index, clientId, options)
    await client.subscribeAsync(['t/#', 'moved/#'], { qos })
    await client.subscribeAsync(`end/${clientId}`, { qos: 1 })
    return client
  }

  /** Leaves an offline session behind. */
  async function subscribeAndLeave(index: number, clientId: string, qos: QoS = 1): Promise<void> {
    await (await subscribe(index, clientId, qos)).endAsync()
    await until(async () =>
      (await explained('t/probe')).includes(`${clientId} ${qos > 0 ? 'queued' : 'not-delivered offline'}`),
    )
  }

  /** Returns everything that a connected client gets before a final message. It stops the trace, which must not show that message. */
  async function receivedBy(clientId: string): Promise<string[]> {
    await trace.stop()
    const inbox = inboxes.get(clientId)!
    await publish(`end/${clientId}`)
    await until(() => inbox.includes(`end/${clientId} x`))
    return inbox.slice(0, -1)
  }

  /** Returns `CLIENT OUTCOME [REASON]` for each subscriber in the cluster. */
  async function explained(topic: string, ...flags: string[]): Promise<string[]> {
    const { local, remote } = await eventually(async () => {
      const { stdout, stderr } = await cli('explain', topic, '--json', ...flags)
      assert.equal(stderr, '')
      const view = JSON.parse(stdout) as ExplanationView
      assert.deepEqual(view.unresponsive, [])
      return view
    })
    return [...local.clients, ...remote!.clients]
      .map(({ clientId, outcome, reason }) => [clientId, outcome, reason ?? []].flat().join(' '))
      .sort()
  }

  async function traceOnly(request: object): Promise<void> {
    await trace.stop()
    trace = await RunningTrace.start(mesh.node(0).adminUrl, request, VIEWER)
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-trace-'))
    const [aclFile, hooksFile] = [join(directory, 'acl'), join(directory, 'hooks.mjs')]
    await Promise.all([writeFile(aclFile, ACL), writeFile(hooksFile, HOOKS)])
    mesh = await RealMesh.start({
      config: {
        ...strictBarrier,
        admin: { port: 0, token: OPERATOR, viewers: [`viewer=${VIEWER}`] },
        auth: { anonymous: true, aclFile },
        hooks: { file: hooksFile, timeoutMs: 60_000 },
        mqtt: { host: '127.0.0.1', port: 0, packetBytesMax: PACKET_BYTES_MAX },
        queues: { sessionMessagesMax: QUEUE_MESSAGES_MAX },
        rules: RULES,
        sessions: { drainTimeoutMs: 0 },
      },
    })
  })

  beforeEach(async () => {
    inboxes = new Map()
    publisher = await mesh.connect(0, 'publisher')
    trace = await RunningTrace.start(mesh.node(0).adminUrl, { filter: 't/#' }, VIEWER)
  })

  afterEach(async () => {
    await trace.stop()
    await mesh.endClients()
    // A clean start ends the session.
    for (const clientId of inboxes.keys()) await (await mesh.connect(0, clientId)).endAsync()
  })

  after(async () => {
    await mesh.close()
    await rm(directory, { recursive: true })
  })

  it('shows a message as sent, and at QoS 1 and 2 as acknowledged', async () => {
    for (const qos of [0, 1, 2] as const) await subscribe(qos, `qos${qos}`, qos)
    assert.deepEqual(await explained('t/a', '--qos', '2'), ['qos0 sent', 'qos1 sent', 'qos2 sent'])
    await publish('t/a', 2)
    const spans = await trace.shows(
      'qos0 sent',
      'qos1 sent',
      'qos1 acknowledged',
      'qos2 queued',
      'qos2 sent',
      'qos2 acknowledged',
    )
    const sent = spans.filter(({ attributes }) => attributes['grapevine.outcome'] === 'sent')
    assert.deepEqual(
      sent.map(({ nodeId, attributes }) => `${nodeId} ${attributes['grapevine.qos']}`).sort(),
      ['node-0 0', 'node-1 1', 'node-2 2'],
    )
    assert.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1)
    for (const clientId of ['qos0', 'qos1', 'qos2']) assert.deepEqual(await receivedBy(clientId), ['t/a x'])
  })

  it('does not show a message as acknowledged until the client acknowledges it', async () => {
    const client = await subscribe(1, 'slow')
    const handled = Promise.withResolvers<() => void>()
    client.handleMessage = (_packet, done) => handled.resolve(done)
    await publish('t/a')
    const acknowledge = await handled.promise
    await trace.shows('slow sent')
    acknowledge()
    await trace.shows('slow sent', 'slow acknowledged')
  })

  it('shows a message as sent but unacknowledged if its session ends before the PUBACK', async () => {
    const client = await subscribe(1, 'hasty', 1, { clean: true, properties: { sessionExpiryInterval: 0 } })
    await new Promise<void>(resolve => {
      client.handleMessage = () => resolve()
      void publish('t/a')
    })
    client.stream.destroy()
    assert.match(
      renderTrace(await trace.shows('hasty sent', 'hasty unacknowledged session-closed')),
      /sent to hasty, not acknowledged: the session ended with its connection/,
    )
  })

  it('shows a message that the client rejects', async () => {
    await subscribe(1, 'picky', 1, { customHandleAcks: (_topic, _payload, _packet, done) => done(0x80) })
    await publish('t/a')
    await trace.shows('picky sent', 'picky not-delivered rejected')
  })

  it('shows that an offline client misses a message that is published or subscribed at QoS 0', async () => {
    await subscribeAndLeave(1, 'away')
    await subscribeAndLeave(2, 'away0', 0)
    assert.deepEqual(await explained('t/a', '--qos', '0'), [
      'away not-delivered offline',
      'away0 not-delivered offline',
    ])
    await publish('t/a', 0)
    await publish('t/b', 1)
    await trace.shows(
      'away not-delivered offline',
      'away queued',
      'away0 not-delivered offline',
      'away0 not-delivered offline',
    )
    await Promise.all([connect(1, 'away'), connect(2, 'away0')])
    assert.deepEqual(await receivedBy('away'), ['t/b x'])
    assert.deepEqual(await receivedBy('away0'), [])
  })

  it('follows a queued message to the node on which its client returns', async () => {
    await subscribeAndLeave(1, 'away')
    await publish('t/a')
    await trace.shows('away queued')
    await connect(2, 'away')
    const spans = await trace.shows('away queued', 'away sent', 'away acknowledged')
    assert.equal(spans.findLast(({ name }) => name === 'deliver')?.nodeId, 'node-2')
    assert.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1)
    assert.deepEqual(await receivedBy('away'), ['t/a x'])
  })

  it('shows a subscriber that the ACL denies the topic', async () => {
    await subscribe(1, 'barred')
    await subscribe(2, 'other')
    assert.deepEqual(await explained('t/not-for/barred'), ['barred not-delivered denied', 'other sent'])
    await publish('t/not-for/barred')
    await trace.shows('barred not-delivered denied', 'other sent', 'other acknowledged')
    assert.deepEqual(await receivedBy('barred'), [])
    assert.deepEqual(await receivedBy('other'), ['t/not-for/barred x'])
  })

  it('shows a publish that the ACL denies, at any QoS', async () => {
    await subscribe(1, 'reader')
    assert.deepEqual(await explained('t/not-for/publisher', '--publisher', 'publisher'), [
      'reader not-delivered denied',
    ])
    assert.match(
      (await cli('explain', 't/not-for/reader', '--publisher', 'reader')).stdout,
      /would not be published: the ACL/,
    )
    await publish('t/not-for/publisher', 0)
    await assert.rejects(publish('t/not-for/publisher'), /Not authorized/)
    const denied = 'stopped denied: the ACL does not allow the topic'
    await trace.shows(denied, denied)
    assert.deepEqual(await receivedBy('reader'), [])
  })

  it('names the rule that drops, rejects or fails on a message, without showing a viewer its payload', async () => {
    await subscribe(1, 'reader')
    assert.deepEqual(await explained('t/noise'), ['reader not-delivered rule'])
    await publish('t/noise')
    await assert.rejects(publish('t/number', 1, '{"value":"Confidential"}'))
    await assert.rejects(publish('t/number', 1, 'Confidential'))
    await assert.rejects(publish('t/lookup', 1, '{"key":"Confidential"}'))
    await assert.rejects(publish('t/refused'))
    const spans = await trace.shows(
      'stopped rule: dropped by the rule noise',
      'stopped rule: the rule numbers could not be evaluated; grapevine rules shows the error',
      'stopped rule: the rule numbers could not be evaluated: the payload is not JSON',
      'stopped rule: the rule lookup could not be evaluated: no such key',
      'stopped rule: rejected by the rule refuse',
    )
    assert.doesNotMatch(JSON.stringify(spans), /Confidential/)
    assert.deepEqual(await receivedBy('reader'), [])
  })

  it('shows that the hook drops or rejects a message', async () => {
    await subscribe(2, 'reader')
    await publish('t/hook/drop')
    await assert.rejects(publish('t/hook/reject'))
    await trace.shows(
      'stopped hook: dropped by the onPublish hook',
      'stopped hook: rejected by the onPublish hook: payload-invalid',
    )
    assert.deepEqual(await receivedBy('reader'), [])
  })

  it('follows a message that a rule or the hook moves out of the filter', async () => {
    await subscribe(1, 'reader', 0)
    await publish('t/old')
    await publish('t/hook/move')
    const spans = await trace.shows('reader sent', 'reader sent')
    await until(async () => (await trace.read()).spans.filter(({ name }) => name === 'publish').length === 2)
    assert.ok(spans.every(({ name, parentSpanId }) => name === 'publish' || parentSpanId !== null))
    const sentTo = (await trace.read()).spans.flatMap(
      ({ attributes }) => attributes['grapevine.published.topic'] ?? [],
    )
    assert.deepEqual(sentTo, ['t/old', 't/hook/move'])
    assert.deepEqual(await receivedBy('reader'), ['moved/by-rule x', 'moved/by-hook x'])
  })

  it('shows a message that exceeds the Maximum Packet Size of a client', async () => {
    await subscribe(1, 'small', 1, { properties: { maximumPacketSize: 200 } })
    assert.deepEqual(await explained('t/a', '--bytes', '500'), ['small not-delivered too-large'])
    assert.deepEqual(await explained('t/a', '--bytes', '50'), ['small sent'])
    await publish('t/a', 0, 'x'.repeat(500))
    await publish('t/a', 1, 'x'.repeat(500))
    await trace.shows('small not-delivered too-large', 'small not-delivered too-large')
    assert.deepEqual(await receivedBy('small'), [])
  })

  it('explains that a packet above mqtt.packetBytesMax is not published', async () => {
    await subscribe(1, 'reader')
    const headerBytes = 11
    const fitting = PACKET_BYTES_MAX - headerBytes
    assert.deepEqual(await explained('t/a', '--bytes', `${fitting}`), ['reader sent'])
    assert.deepEqual(await explained('t/a', '--bytes', `${fitting + 1}`), ['reader not-delivered too-large'])
    assert.match(
      (await cli('explain', 't/hook/move', '--bytes', '2000000')).stdout,
      /would not be published: a packet of \d+ bytes exceeds mqtt.packetBytesMax \(10000\), so the publisher is disconnected/,
    )
    await publish('t/a', 1, 'x'.repeat(fitting))
    assert.deepEqual(await receivedBy('reader'), ['t/a xxxxxxxx'])
  })

  it('explains that no ACL was checked for a publisher without a session', async () => {
    await subscribe(1, 'reader')
    const textFor = async (...args: string[]) => (await cli('explain', ...args)).stdout
    const notice = /no session of the publisher nobody was found, so no ACL was checked/
    assert.match(await textFor('t/a', '--publisher', 'nobody'), notice)
    assert.match(await textFor('t/noise', '--publisher', 'nobody'), notice)
    for (const clientId of ['', 'publisher', 'reader'])
      assert.doesNotMatch(await textFor('t/a', ...(clientId ? ['--publisher', clientId] : [])), /no ACL/)
  })

  for (const index of [0, 1])
    it(`explains why the only member of a shared subscription, on node-${index}, would not get a message`, async () => {
      const member = await connect(index, 'member', { properties: { maximumPacketSize: 200 } })
      await member.subscribeAsync('$share/g/t/#', { qos: 1 })
      const textFor = async (...args: string[]) => (await cli('explain', ...args)).stdout
      await until(async () => (await textFor('t/a')).includes(`next: node-${index}, client member`))
      assert.match(await textFor('t/not-for/member'), /^ {4}not delivered: no member may read the topic$/m)
      assert.match(
        await textFor('t/a', '--bytes', '500'),
        /^ {4}not delivered: it exceeds the Maximum Packet Size of every member that may read it$/m,
      )
    })

  it('does not explain a shared message as undelivered while a member on another node can take it', async () => {
    for (const index of [1, 2])
      await (await connect(index, `member${index}`)).subscribeAsync('$share/g/t/#', { qos: 1 })
    await eventually(async () => {
      const { stdout } = await cli('explain', 't/not-for/member1')
      assert.match(stdout, /next: .*; on node-1, no member may read the topic\)$/m)
    })
  })

  it('shows a message that expires in the queue', async () => {
    await subscribeAndLeave(2, 'away')
    await publish('t/a', 1, 'x', { properties: { messageExpiryInterval: 2 } })
    await trace.shows('away queued', 'away not-delivered expired')
    await connect(2, 'away')
    assert.deepEqual(await receivedBy('away'), [])
  })

  it('shows a message that a full queue drops', async () => {
    await subscribeAndLeave(1, 'away')
    for (const payload of ['1', '2', '3']) await publish('t/a', 1, payload)
    await until(async () => (await explained('t/a')).includes('away not-delivered full'))
    await publish('t/a', 1, '4')
    await trace.shows('away queued', 'away queued', 'away queued', 'away not-delivered full')
    await connect(1, 'away')
    await until(async () => (await explained('t/a')).includes('away sent'))
    assert.deepEqual(await receivedBy('away'), ['t/a 1', 't/a 2', 't/a 3'])
  })

  it('shows a queued message that ends with its session', async () => {
    await subscribeAndLeave(1, 'away')
    await publish('t/a')
    await subscribe(1, 'away', 1, { clean: true })
    await trace.shows('away queued', 'away not-delivered session-replaced')
    assert.deepEqual(await receivedBy('away'), [])
  })

  it('shows that No Local keeps a message from its publisher', async () => {
    const client = await connect(0, 'echo')
    await client.subscribeAsync(['t/#', 'end/echo'], { qos: 1, nl: true })
    assert.deepEqual(await explained('t/a', '--publisher', 'echo'), ['echo not-delivered no-local'])
    await client.publishAsync('t/a', 'x', { qos: 1 })
    await trace.shows('echo not-delivered no-local')
    assert.deepEqual(await receivedBy('echo'), [])
  })

  it('shows the member of a shared subscription, or that none may read the message', async () => {
    const member = await connect(1, 'member')
    await member.subscribeAsync(['$share/g/t/#', 'end/member'], { qos: 1 })
    await publish('t/a')
    await publish('t/not-for/member')
    await trace.shows('member sent', 'member acknowledged', '$share/g/t/# not-delivered group-empty')
    assert.deepEqual(await receivedBy('member'), ['t/a x'])
  })

  it('shows a message that a durable queue stores, and one for a missing queue', async () => {
    assert.equal((await cli('queues', 'create', 'jobs')).stderr, '')
    await traceOnly({ filter: '$queue/#' })
    await until(async () =>
      (await cli('explain', '$queue/jobs/a')).stdout.includes('acknowledgement would wait for\n'),
    )
    await publish('$queue/jobs/a')
    await assert.rejects(publish('$queue/missing/a'))
    await trace.shows('queue:jobs queued', 'stopped refused: the queue does not exist; create it first')
    assert.match(
      (await cli('explain', '$queue/missing/a')).stdout,
      /not be published: the queue does not exist/,
    )
  })

  it('follows one client as a publisher', async () => {
    await subscribe(1, 'reader', 0)
    const other = await mesh.connect(0, 'other')
    await traceOnly({ clientId: 'publisher' })
    await other.publishAsync('t/other', 'x', { qos: 1 })
    await publish('t/a', 0)
    await publish('t/not-for/publisher', 0)
    await trace.shows('reader sent', 'stopped denied: the ACL does not allow the topic')
    assert.deepEqual(await receivedBy('reader'), ['t/other x', 't/a x'])
  })

  it('follows one client as a recipient, including its earlier backlog', async () => {
    await subscribeAndLeave(1, 'device')
    await subscribe(1, 'neighbour')
    await publish('t/earlier')
    await traceOnly({ clientId: 'device' })
    await publish('t/missed', 0)
    await publish('t/not-for/device')
    const missed = ['device not-delivered offline', 'device not-delivered denied']
    await trace.shows(...missed)
    await connect(1, 'device')
    await trace.shows(...missed, 'device sent', 'device acknowledged')
    assert.deepEqual(await receivedBy('device'), ['t/earlier x'])
  })

  it('prints the outcomes in the CLI', async () => {
    await subscribeAndLeave(1, 'away')
    let isRunning = true
    const printed = cli('trace', '--client', 'publisher', '--count', '1', '--seconds', '100').finally(
      () => (isRunning = false),
    )
    await until(async () => {
      await publish('t/a', 0)
      return !isRunning
    })
    assert.match(
      (await printed).stdout,
      /^t\/a {2}QoS 0 {2}from publisher[^]*node-1 +not delivered to away: the client was offline/,
    )
    assert.match(
      (await printed).stderr,
      /the trace reached --count 1, so later messages and outcomes are not shown/,
    )
    assert.match(
      (await cli('explain', 't/a', '--qos', '0')).stdout,
      /away +node-1 +QoS 0 +t\/# +not delivered: the client is offline/,
    )
  })

  it('tells an operator what became of a message that they publish', async () => {
    await subscribe(1, 'reader')
    const outcomeOf = async (topic: string): Promise<string> => {
      const { code, stdout, stderr } = await cli('publish', topic, 'x')
      return `${code} ${stdout}${stderr}`.trim()
    }
    assert.equal(await outcomeOf('t/noise'), '0 not published to t/noise: dropped by the rule noise')
    assert.equal(
      await outcomeOf('t/hook/drop'),
      '0 not published to t/hook/drop: dropped by the onPublish hook',
    )
    assert.equal(await outcomeOf('t/old'), '0 published to moved/by-rule, rewritten from t/old')
    assert.match(await outcomeOf('$queue/missing/a'), /^1 .*queue is full, or not declared/)
    await until(() => inboxes.get('reader')!.length > 0)
    assert.deepEqual(await receivedBy('reader'), ['moved/by-rule x'])
  })
})
