import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { RunningTrace } from '../support/running-trace.ts'

const times = (count: number, outcome: string): string[] => Array.from({ length: count }, () => outcome)

describe('trace at limits, compared with what subscribers receive on three nodes', function () {
  this.timeout(120_000)
  const persistent = { clean: false, properties: { sessionExpiryInterval: 600 } }
  let mesh: RealMesh
  let trace: RunningTrace

  const publish = (topic: string, payload: string | Buffer, qos: 0 | 1) =>
    mesh.node(0).publish({ topic, payload, qos })

  /** Returns the client, and the first bytes of each payload that it gets. */
  async function connect(index: number, clientId: string, options = {}) {
    const client = mesh.dial(index, clientId, options)
    const inbox: string[] = []
    client.on('message', (_topic, payload) => inbox.push(payload.toString('utf8', 0, 8)))
    await new Promise(resolve => client.once('connect', resolve))
    return { client, inbox }
  }

  before(async () => {
    mesh = await RealMesh.start({
      config: {
        ...strictBarrier,
        limits: { publishesPerSecond: 1, publishExcess: 'refuse' },
        queues: { sessionMessagesMax: 2, sessionDrop: 'oldest' },
        sessions: { drainTimeoutMs: 0 },
      },
    })
  })

  beforeEach(async () => {
    trace = await RunningTrace.start(mesh.node(0).adminUrl, { filter: 't/#', count: 1000 })
  })

  afterEach(async () => {
    await trace.stop()
    await mesh.endClients()
  })

  after(() => mesh.close())

  it('shows which message a full queue drops from disk', async () => {
    const { client } = await connect(1, 'away', persistent)
    await client.subscribeAsync('t/old/+', { qos: 1 })
    await client.endAsync()
    await until(async () => {
      const response = await fetch(`${mesh.node(1).adminUrl}/api/v1/explain?topic=t/old/1`)
      return (await response.text()).includes('the client is offline')
    })
    for (const name of ['1', '2', '3']) await publish(`t/old/${name}`, name, 1)
    const spans = await trace.shows(...times(3, 'away queued'), 'away not-delivered full')
    const dropped = spans.find(({ attributes }) => attributes['grapevine.reason'] === 'full')
    assert.equal(dropped?.attributes['messaging.destination.name'], 't/old/1')
    const { inbox } = await connect(1, 'away', persistent)
    await until(() => inbox.includes('3'))
    assert.deepEqual(inbox, ['2', '3'])
  })

  it('shows a message above its publisher’s rate limit', async () => {
    const { client, inbox } = await connect(2, 'reader')
    await client.subscribeAsync(['t/fast', 'end'])
    const publisher = await mesh.connect(0, 'publisher')
    const results = await Promise.allSettled(
      times(20, 'x').map(payload => publisher.publishAsync('t/fast', payload, { qos: 1 })),
    )
    const acceptedCount = results.filter(({ status }) => status === 'fulfilled').length
    assert.ok(acceptedCount < results.length)
    await trace.shows(
      ...times(acceptedCount, 'reader sent'),
      ...times(results.length - acceptedCount, 'stopped refused: the client exceeds its publish rate limit'),
    )
    await publish('end', 'end', 1)
    await until(() => inbox.includes('end'))
    assert.equal(inbox.length - 1, acceptedCount)
  })

  it('shows the QoS 0 messages that a client misses because it reads too slowly', async () => {
    const { client, inbox } = await connect(0, 'stuck')
    await client.subscribeAsync(['t/large', 'end'], { qos: 1 })
    const socket = client.stream as Socket
    socket.pause()
    const outcomes = async () =>
      (await trace.read()).spans.flatMap(
        ({ attributes }) => attributes['grapevine.reason'] ?? attributes['grapevine.outcome'] ?? [],
      )
    await until(async () => {
      for (let i = 0; i < 10; i++) await publish('t/large', Buffer.alloc(200_000), 0)
      return (await outcomes()).includes('too-slow')
    })
    const sentCount = (await outcomes()).filter(outcome => outcome === 'sent').length
    socket.resume()
    await publish('end', 'end', 1)
    await until(() => inbox.includes('end'))
    assert.equal(inbox.length - 1, sentCount)
  })
})
