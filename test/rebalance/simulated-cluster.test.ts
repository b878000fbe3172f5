import assert from 'node:assert/strict'
import { History, payloadOf } from '../../sim/clients/history.ts'
import { SimClient } from '../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { World } from '../../sim/world/world.ts'
import { sum } from '../../cli/rebalance/plan.ts'
import { Rebalancer, type RebalanceReport, type Survey } from '../../cli/rebalance/rebalancer.ts'
import { queueClientId } from '../../core/queues/queue-names.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'

const FULL = ['node-0', 'node-1', 'node-2']
const ALL = [...FULL, 'node-3']
/** Time until a node serves and has an in-sync replica. */
const READY_MS = 6000
const CONNECTED = 60
const OFFLINE = 120
const RATE = 20

describe('rebalancing after an empty fourth node joins three loaded ones', function () {
  this.timeout(120_000)
  let world: World
  let history: History
  let devices: SimClient[]
  let interrupt: AbortController

  const brokerOf = (nodeId: string): BrokerNode =>
    world.node(nodeId).broker ?? assert.fail(`${nodeId} is down`)

  /** `isSticky`: the client always returns to its first node; otherwise to a random one. */
  function connect(clientId: string, index: number, isSticky: boolean): SimClient {
    const { clock, trace } = world
    const first = FULL[index % FULL.length]
    const profile = { clientId, cleanStart: false, expirySeconds: 3600, willDelaySeconds: undefined }
    const client = new SimClient(
      { clock, trace, history, nodeIds: ALL, dial: (at, listener) => world.node(at).dial(listener) },
      { ...profile, version: 5, home: isSticky ? first : undefined },
      new SeededRandom(index + 1),
    )
    client.connect(first)
    return client
  }

  async function begin(isSticky = false): Promise<void> {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    world = new World({ seed: 1, nodes: 4, replicationFactor: 2, latency, gossip, isDetailed: false })
    history = new History()
    interrupt = new AbortController()
    for (const nodeId of FULL) world.node(nodeId).boot()
    await world.clock.advance(READY_MS)
    devices = Array.from({ length: CONNECTED + OFFLINE }, (_, index) => connect(`d${index}`, index, isSticky))
    for (const device of devices)
      device.subscribe({ filter: `devices/${device.profile.clientId}/#`, qos: 1, barrier: 'all' })
    await world.clock.advance(1000)
    for (const device of devices.slice(CONNECTED)) device.disconnect()
    world.node('node-3').boot()
    await world.clock.advance(READY_MS)
  }

  function survey(): Survey {
    const nodes = ALL.map(nodeId => {
      const { connected, offline } = brokerOf(nodeId).control.rebalancing.load()
      return { nodeId, connected, offline, workers: [{ nodeId, connected, offline }] }
    })
    return { nodes, skipped: [] }
  }

  async function settle<T>(work: Promise<T>): Promise<T> {
    const results: T[] = []
    void work.then(result => results.push(result))
    for (let waited = 0; results.length === 0 && waited < 1200; waited++) await world.clock.advance(100)
    return results[0] ?? assert.fail('not finished after two minutes')
  }

  function rebalance(): Promise<RebalanceReport> {
    const rebalancer = new Rebalancer(
      {
        signal: interrupt.signal,
        survey: () => Promise.resolve(survey()),
        step: async transfer => {
          const answer = await brokerOf(transfer.from).control.rebalancing.step(transfer)
          if ('refusal' in answer) throw new Error(answer.refusal)
          return answer.done
        },
        sleep: ms => new Promise(resolve => world.clock.schedule(ms, resolve)),
      },
      survey(),
    )
    return settle(rebalancer.run(RATE))
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  it('balances the cluster within the rate limit under QoS 1 load, and loses no message or session', async () => {
    await begin()
    const backend = connect('backend', 0, false)
    let sent = 0
    const load = world.clock.repeat(20, () =>
      backend.publish(`devices/d${(sent++ * 7) % devices.length}/set`, 1),
    )
    const startMs = world.clock.now()
    const { balanced, nodes, sessionsMigrated, clientsDisconnected } = await rebalance()
    assert.ok(sessionsMigrated + clientsDisconnected <= (RATE * (world.clock.now() - startMs)) / 1000)
    assert.equal(balanced, true)
    for (const { connected, offline } of nodes) {
      assert.ok(Math.abs(connected / ((CONNECTED + 1) / 4) - 1) <= 0.1, `${connected} connected`)
      assert.equal(offline, OFFLINE / 4)
    }

    load.cancel()
    for (const device of devices) device.connect()
    await world.clock.advance(5000)
    const delivered = new Set(
      history.deliveries.map(({ clientId, payload }) => `devices/${clientId}/set ${payload}`),
    )
    assert.ok(history.publishes.length > devices.length)
    for (const { topic, publisher, sequence, acknowledgedMs } of history.publishes) {
      assert.notEqual(acknowledgedMs, undefined)
      assert.ok(delivered.has(`${topic} ${payloadOf(publisher, sequence)}`), `message ${sequence} was lost`)
    }
    assert.ok(history.connections.every(({ reasonCode }) => reasonCode === 0))
    assert.equal(
      history.connections.filter(({ sessionPresent }) => !sessionPresent).length,
      devices.length + 1,
    )
  })

  it('counts a migrated session once while its previous owner still lists it', async () => {
    await begin()
    const step = brokerOf('node-0').control.rebalancing.step({ kind: 'offline', count: 10, to: 'node-3' })
    const answers: unknown[] = []
    void step.then(answer => answers.push(answer))
    while (answers.length === 0) await world.clock.advance(0.2)
    assert.deepEqual(answers, [{ done: 10 }])
    assert.ok(sum(ALL, nodeId => brokerOf(nodeId).mqtt.sessions.sessionCount) > devices.length)
    assert.deepEqual(
      survey().nodes.map(({ offline }) => offline),
      [30, 40, 40, 10],
    )
  })

  it('responds to a migration request after two seconds if the target stalls, and counts unfinished migrations as done', async () => {
    await begin()
    world.node('node-3').stop()
    const startMs = world.clock.now()
    const step = brokerOf('node-0').control.rebalancing.step({ kind: 'offline', count: 10, to: 'node-3' })
    assert.deepEqual(await settle(step), { done: 10 })
    assert.equal(Math.round((world.clock.now() - startMs) / 1000), 2)
  })

  it('stops when clients come back to the same node, and still balances offline sessions', async () => {
    await begin(true)
    const report = await rebalance()
    assert.deepEqual(report.obstacles, ['clients-sent-back'])
    assert.ok(report.clientsDisconnected < CONNECTED)
    assert.equal(report.nodes[3]?.offline, OFFLINE / 4)
  })

  it('stops after one round when disconnected clients stay away', async () => {
    await begin()
    for (const device of devices) device.disableReconnect()
    const report = await rebalance()
    assert.deepEqual(report.obstacles, ['clients-not-reconnecting'])
    assert.equal(report.clientsDisconnected, CONNECTED / 4)
  })

  it('moves nothing more once it is cancelled', async () => {
    await begin()
    world.clock.schedule(100, () => interrupt.abort())
    const report = await rebalance()
    assert.deepEqual([report.obstacles, report.sessionsMigrated], [['cancelled'], 10])
    await world.clock.advance(5000)
    assert.deepEqual(survey().nodes, report.nodes)
  })

  it('takes nothing from a draining node and gives nothing to it', async () => {
    await begin()
    brokerOf('node-3').control.drain({ ratePerSecond: 1, isForced: false })
    await world.clock.advance(500)
    const report = await rebalance()
    assert.deepEqual([report.obstacles, report.error], [['request-failed'], 'target-not-ready'])
    assert.deepEqual(
      await brokerOf('node-3').control.rebalancing.step({ kind: 'connected', count: 1, to: 'node-0' }),
      {
        refusal: 'source-not-ready',
      },
    )
  })

  it('neither counts nor moves a durable queue', async () => {
    await begin()
    const sizes = { maxBytes: 1_000_000, inflightMax: 10, ackTimeoutMs: 30_000, attemptsMax: 5 }
    await settle(brokerOf('node-0').features.queues.declare({ name: 'jobs', filters: ['jobs/#'], ...sizes }))
    await world.clock.advance(2000)
    const holder = (): string | undefined =>
      ALL.find(nodeId => brokerOf(nodeId).mqtt.sessions.held.has(queueClientId('jobs')))
    const from = holder() ?? assert.fail('no node has the queue')
    const { nodes } = survey()
    assert.equal(
      sum(nodes, ({ connected, offline }) => connected + offline),
      devices.length,
    )
    const to = from === 'node-0' ? 'node-1' : 'node-0'
    await settle(brokerOf(from).control.rebalancing.step({ kind: 'offline', count: 500, to }))
    await world.clock.advance(2000)
    assert.equal(holder(), from)
  })
})
