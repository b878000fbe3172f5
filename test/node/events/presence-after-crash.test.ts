import assert from 'node:assert/strict'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { SocketListener } from '../../../sim/world/client-socket.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'
import { queueSchema } from '../../../src/schemas/queue-schema.ts'
import { InProcessClient } from '../../../src/mqtt/in-process/in-process-client.ts'

describe('presence events of a node that crashes or restarts', function () {
  this.timeout(60_000)
  let world: World
  let home: SimNode
  let other: SimNode
  /** The received events, each as its topic below `$SYS/brokers/<home>/` and its reason, if any. */
  let events: string[]

  async function connect(clientId: string, { nodeId }: SimNode, isPersistent: boolean): Promise<SimClient> {
    const { clock, trace } = world
    let dials = 0
    // The client cannot reconnect.
    const dial = (at: string, listener: SocketListener) =>
      dials++ === 0 ? world.node(at).dial(listener) : undefined
    const client = new SimClient(
      { clock, trace, history: new History(), nodeIds: [nodeId], dial },
      {
        clientId,
        version: 5,
        cleanStart: !isPersistent,
        expirySeconds: isPersistent ? 3600 : 0,
        willDelaySeconds: undefined,
      },
      new SeededRandom(1),
    )
    client.connect(nodeId)
    await clock.advance(500)
    return client
  }

  async function start(replicationFactor: number): Promise<void> {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    const queues = [{ ...queueSchema.parse({ name: 'q' }), partitions: 6 }]
    world = new World({
      seed: 1,
      nodes: 3,
      replicationFactor,
      latency,
      gossip,
      queues,
      isDetailed: false,
      presenceEvents: true,
    })
    ;[home, , other] = world.nodes as unknown as readonly [SimNode, SimNode, SimNode]
    for (const node of world.nodes) node.boot()
    await world.clock.advance(6000)
    assert.notEqual(
      home.broker?.features.queues.here().length,
      0,
      'the session of a queue must not be reported',
    )
    events = []
    const prefix = `$SYS/brokers/${home.nodeId}/`
    const watcher = new InProcessClient(
      { clock: world.clock, random: new SeededRandom(1), accept: stream => other.broker?.accept(stream) },
      {
        onMessage: ({ topic, payload }, acknowledge) => {
          const { reason = '' } = JSON.parse(String(payload)) as { reason?: string }
          events.push(`${topic.slice(prefix.length)} ${reason}`.trim())
          acknowledge(0)
        },
      },
    )
    void watcher.subscribe(`${prefix}#`, 1)
    await world.clock.advance(500)
    await connect('persistent', home, true)
    await connect('clean', home, false)
    ;(await connect('offline', home, true)).disconnect()
    await world.clock.advance(500)
    assert.equal(events.splice(0).length, 4)
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const crashReport = ['reset', 'clients/persistent/disconnected node_down']

  it('report `reset` for the node, then reason node_down for its connected persistent client, after a crash and restart', async () => {
    await start(1)
    home.crash('test')
    await world.clock.advance(20_000)
    assert.deepEqual(events, crashReport)
  })

  it('do not repeat node_down after a second crash', async () => {
    await start(1)
    for (let crashes = 0; crashes < 2; crashes++) {
      home.crash('test')
      await world.clock.advance(20_000)
    }
    assert.deepEqual(events, [...crashReport, 'reset'])
  })

  it('report `reset` for the node, then reason node_down for its connected persistent client, after a failover', async () => {
    await start(2)
    home.shouldRestart = false
    home.loseMachine()
    await world.clock.advance(20_000)
    assert.deepEqual(events, crashReport)
  })

  it('do not report node_down for a client that has started a new session on another node', async () => {
    await start(1)
    home.shouldRestart = false
    home.crash('test')
    await world.clock.advance(15_000)
    await connect('persistent', other, false)
    home.boot()
    await world.clock.advance(10_000)
    assert.deepEqual(events, ['reset'])
  })

  it('report use_another_server instead of node_down after a clean restart', async () => {
    await start(2)
    home.restart('keep')
    await world.clock.advance(20_000)
    const left = ['persistent', 'clean'].map(
      clientId => `clients/${clientId}/disconnected use_another_server`,
    )
    assert.deepEqual(events, [...left, 'reset'])
  })
})
