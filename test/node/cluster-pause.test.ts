import assert from 'node:assert/strict'
import { generate, parser, type Packet } from 'mqtt-packet'
import { ClusterWorld } from './support/cluster-world.ts'

describe('a pause of the whole cluster', () => {
  let world: ClusterWorld

  /** Pauses all nodes for a minute. `node-0` resumes `lateMs` after the others. */
  async function pauseAll(lateMs = 500): Promise<void> {
    for (const node of world.nodes) node.stop()
    await world.clock.advance(60_000)
    for (const node of world.nodes.slice(1)) node.continue(false)
    await world.clock.advance(lateMs)
    world.node('node-0').continue(false)
    await world.clock.advance(4000)
  }

  /** Connects a client that has a will, and that neither pings, acknowledges nor gives up. */
  async function connect(nodeId: string) {
    const received: Packet[] = []
    const packets = parser().on('packet', packet => received.push(packet))
    const socket = world.node(nodeId).dial({
      onData: chunk => void packets.parse(Buffer.from(chunk)),
      onClose: () => (client.isClosed = true),
    })
    const client = { received, isClosed: false, send: (packet: Packet) => socket?.send(generate(packet)) }
    const will = { topic: 'will', payload: Buffer.from(nodeId), qos: 1 } as const
    client.send({ cmd: 'connect', clientId: `at-${nodeId}`, clean: false, keepalive: 10, will })
    await world.clock.advance(200)
    return client
  }

  const logged = (event: string): string[] => world.trace.lines.filter(line => line.includes(`"${event}"`))

  it('does not fail over the node that resumes last', async () => {
    world = await ClusterWorld.start(2)
    await pauseAll()
    assert.deepEqual(logged('failover.started'), [])
    assert(world.nodes.every(node => node.isReady))
  })

  it('still fails over a node that was lost at that moment', async () => {
    world = await ClusterWorld.start(2)
    world.node('node-0').shouldRestart = false
    world.node('node-0').loseMachine()
    await pauseAll()
    assert.equal(logged('failover.started').length, 1)
  })

  it('does not count against the keep-alive', async () => {
    world = await ClusterWorld.start(1)
    const client = await connect('node-1')
    await pauseAll()
    assert(!client.isClosed)
    await world.clock.advance(12_000)
    assert(client.isClosed)
  })

  it('does not publish the wills of a node that paused first', async () => {
    world = await ClusterWorld.start(2)
    await connect('node-0')
    world.node('node-0').stop()
    await world.clock.advance(5000)
    assert.equal(logged('member.dead').length, 1)
    await pauseAll(3000)
    assert.deepEqual(
      world.nodes.map(({ broker }) => broker?.coordinator.duties.stats.published),
      [0, 0, 0],
    )
  })

  it('keeps a replica in sync whose confirmation was pending', async () => {
    world = await ClusterWorld.start(2)
    const client = await connect('node-1')
    for (const id of ['node-0', 'node-2']) world.node(id).stop()
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'news', qos: 1 }] })
    await world.clock.advance(20)
    await pauseAll()
    assert.deepEqual(logged('replica.lagging'), [])
  })

  it('does not time out a queue consumer', async () => {
    const sizes = { maxBytes: 1_000_000, inflightMax: 10, ackTimeoutMs: 30_000, attemptsMax: 1 }
    world = await ClusterWorld.start(1, { nodes: 1, queues: [{ name: 'jobs', filters: ['job'], ...sizes }] })
    const client = await connect('node-0')
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$queue/jobs', qos: 1 }] })
    client.send({
      cmd: 'publish',
      topic: 'job',
      payload: '1',
      qos: 1,
      messageId: 2,
      dup: false,
      retain: false,
    })
    await world.clock.advance(2000)
    assert(client.received.some(({ cmd }) => cmd === 'publish'))
    await pauseAll()
    const [queue] = world.node('node-0').broker!.features.queues.here()
    assert.deepEqual(
      queue?.consumers.map(({ inflight, isSilent }) => [inflight, isSilent]),
      [[1, false]],
    )
  })
})
