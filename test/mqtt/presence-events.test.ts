import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('presence events', () => {
  let harness: MqttHarness
  let watcher: MemoryClient

  async function start(presenceEvents: boolean): Promise<void> {
    harness = new MqttHarness({ presenceEvents })
    watcher = await harness.connect('watcher')
    await harness.subscribe(watcher, '$SYS/brokers/+/clients/+/+', 0)
  }
  beforeEach(() => start(true))

  const topics = (): string[] =>
    watcher.of('publish').map(({ topic }) => topic.replace('$SYS/brokers/self/clients/', ''))
  const events = (): Record<string, unknown>[] =>
    watcher.of('publish').map(({ payload }) => JSON.parse(String(payload)) as Record<string, unknown>)

  it('are not published if mqtt.presenceEvents is off', async () => {
    await start(false)
    await harness.connect('c')
    assert.deepEqual(topics(), [])
  })

  it('have the fields that EMQX documents', async () => {
    const client = await harness.connect('c', { username: 'u', keepalive: 30, clean: false }, 4)
    await harness.clock.advance(5000)
    const ts = Math.floor(harness.clock.wallNow())
    client.send({ cmd: 'disconnect' })
    await harness.settle()
    const connectedAt = events()[0]?.['ts'] as number
    assert.ok(connectedAt <= ts - 5000 && connectedAt > ts - 5010)
    const common = {
      node: 'self',
      clientid: 'c',
      username: 'u',
      ipaddress: 'memory',
      sockport: null,
      proto_name: 'MQTT',
      proto_ver: 4,
      connected_at: connectedAt,
    }
    assert.deepEqual(topics(), ['c/connected', 'c/disconnected'])
    assert.deepEqual(events(), [
      { ...common, ts: connectedAt, keepalive: 30, clean_start: false, expiry_interval: 3600, connack: 0 },
      { ...common, ts, disconnected_at: ts, reason: 'normal' },
    ])
  })

  for (const [reason, end] of Object.entries<(client: MemoryClient) => unknown>({
    tcp_closed: client => client.vanish(),
    keepalive_timeout: () => harness.clock.advance(20_000),
    kicked: () => harness.broker.sessions.disconnectMatching(({ clientId }) => clientId === 'c'),
    internal_error: client => client.sendBytes(Buffer.of(0, 0)),
  }))
    it(`give the reason ${reason}`, async () => {
      await end(await harness.connect('c', { keepalive: 10 }))
      await harness.settle()
      assert.deepEqual(
        events().map(event => event['reason']),
        [undefined, reason],
      )
    })

  it('report a takeover before the connection that caused it', async () => {
    await harness.connect('c')
    await harness.connect('c')
    assert.deepEqual(topics(), ['c/connected', 'c/disconnected', 'c/connected'])
    assert.equal(events()[1]?.['reason'], 'takenover')
  })

  it('report connected before disconnected if DISCONNECT arrives together with CONNECT', async () => {
    const packets = [generate({ cmd: 'connect', clientId: 'c' }), generate({ cmd: 'disconnect' })]
    harness.events.length = 0
    harness.open(4).sendBytes(Buffer.concat(packets))
    await harness.settle()
    assert.deepEqual(topics(), ['c/connected', 'c/disconnected'])
    assert.deepEqual(
      harness.events.map(({ kind }) => kind),
      ['connected', 'disconnected', 'session-ended'],
    )
  })

  it('are not published for a refused connection', async () => {
    harness.ownership.mayAct = false
    await harness.connect('c')
    assert.deepEqual(topics(), [])
  })

  it('escape "/", "+", "#" and "%" so that a client id is a single topic level', async () => {
    const clientIds = ['victim/connected', '+', '#', 'a/b', 'a%2Fb', 'ü $']
    for (const clientId of clientIds) await harness.connect(clientId)
    const levels = ['victim%2Fconnected', '%2B', '%23', 'a%2Fb', 'a%252Fb', 'ü $']
    assert.deepEqual(
      topics(),
      levels.map(level => `${level}/connected`),
    )
    assert.deepEqual(
      events().map(event => event['clientid']),
      clientIds,
    )
  })

  it('cannot be published by a client', async () => {
    const topic = '$SYS/brokers/self/clients/victim/connected'
    watcher.send({ cmd: 'publish', topic, payload: '{}', qos: 1, messageId: 1, dup: false, retain: false })
    await harness.settle()
    assert.equal(watcher.of('puback')[0]?.reasonCode, 0x87)
    assert.deepEqual(topics(), [])
  })

  it('report clients disconnected by a node crash in batches, and the disconnection of a returning client before its new connection', async () => {
    const { presence } = harness.broker
    const record = {
      token: { epoch: 1, revision: 1 },
      expiryIntervalSeconds: 60,
      disconnectedAtMs: undefined,
    }
    for (let i = 0; i < 1200; i++) presence?.restored({ session: { ...record, clientId: `c${i}` } })
    await harness.connect('c1199', { clean: false, properties: { sessionExpiryInterval: 60 } })
    assert.deepEqual(topics(), ['c1199/disconnected', 'c1199/connected'])
    presence?.start()
    assert.ok(topics().length < 1000)
    await harness.settle()
    assert.equal(topics().length, 1201)
    assert.equal(new Set(topics()).size, 1201)
  })
})
