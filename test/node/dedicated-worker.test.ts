import assert from 'node:assert/strict'
import { machineOf, type Member } from '../../core/ports/membership.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const CLIENT_IDS = Array.from({ length: 8 }, (_, number) => `device-${number}`)
const QUEUE = {
  name: 'jobs',
  filters: ['jobs/#'],
  partitions: 6,
  maxBytes: 2 ** 20,
  inflightMax: 1,
  ackTimeoutMs: 1000,
  attemptsMax: 1,
}

const isFirstWorker = (nodeId: string): boolean => !nodeId.includes('.w')

describe('A dedicated index worker', () => {
  let world: ClusterWorld

  async function start(options: Partial<WorldOptions> = {}): Promise<void> {
    world = await ClusterWorld.start(2, { nodes: 2, workers: 3, hasDedicatedWorkers: true, ...options })
  }

  const broker = (nodeId: string) => world.node(nodeId).broker ?? assert.fail(`${nodeId} is down`)
  const holders = (): string[] => CLIENT_IDS.flatMap(clientId => world.holdersOf(clientId))
  const replicaHosts = (): (string | undefined)[] => world.nodes.map(node => node.broker?.replica?.at)
  const partitionsOn = (nodeId: string): number => broker(nodeId).features.queues.here().length
  const preferredOn = (machine: string): string[] =>
    CLIENT_IDS.map(clientId => `${machine}.w${preferredWorker(clientId, 3, 1)}`)

  /** Leaves an offline session with one queued message for each client. */
  async function storeSessions(nodeId: string): Promise<void> {
    const clients = CLIENT_IDS.map(clientId => world.client(clientId, nodeId))
    for (const client of clients) {
      client.subscribe({ filter: 'news', qos: 1, barrier: 'all' })
      client.connect()
    }
    const publisher = await world.connect('publisher', 'node-1.w1', { cleanStart: true, expirySeconds: 0 })
    await world.clock.advance(500)
    for (const client of clients) client.disconnect()
    await world.clock.advance(200)
    publisher.publish('news', 1)
    await world.clock.advance(200)
    publisher.disconnect()
  }

  async function assertNothingLost(nodeId: string): Promise<void> {
    for (const clientId of CLIENT_IDS) world.client(clientId, nodeId).connect()
    await world.clock.advance(1000)
    for (const clientId of CLIENT_IDS) assert.equal(world.receivedBy(clientId).length, 1, clientId)
    assert.deepEqual(world.uncaughtErrors, [])
  }

  /** Restarts only the first worker, without a drain, so that it starts with its sessions. */
  async function switchTo(isDedicated: boolean): Promise<void> {
    if (isDedicated) world.dedicatedMachines.add('node-0')
    else world.dedicatedMachines.delete('node-0')
    world.node('node-0').crash('switched')
    await world.clock.advance(10_000)
  }

  /** Returns the workers that are offered sessions from now on. */
  function watchOffers(): Set<string> {
    const offered = new Set<string>()
    for (const { nodeId } of world.nodes) {
      const { tails } = broker(nodeId).mqtt.sessions
      const adopt = tails.adopt.bind(tails)
      tails.adopt = (...offer) => {
        offered.add(nodeId)
        return adopt(...offer)
      }
    }
    return offered
  }

  it('is offered no session by a drain', async () => {
    await start()
    await storeSessions('node-0.w1')
    const offered = watchOffers()
    world.node('node-0.w1').drain()
    await world.clock.advance(3000)
    assert.deepEqual([...offered].sort(), ['node-1.w1', 'node-1.w2'])
    await assertNothingLost('node-1.w1')
  })

  it('is offered no session by a failover', async () => {
    await start()
    await storeSessions('node-0.w1')
    const offered = watchOffers()
    for (const worker of world.workersOf('node-0')) {
      worker.shouldRestart = false
      worker.loseMachine()
    }
    await world.clock.advance(15_000)
    assert.deepEqual([...offered].sort(), ['node-1.w1', 'node-1.w2'])
    await assertNothingLost('node-1.w1')
  })

  it('has no share in a rebalance, which sends each session to the worker that its client will reach', async () => {
    await start()
    await storeSessions('node-0.w1')
    assert.deepEqual(broker('node-1').control.rebalancing.load().workers, ['node-1.w1', 'node-1.w2'])
    const offered = watchOffers()
    void broker('node-0.w1').control.rebalancing.step({ kind: 'offline', count: 8, to: 'node-1' })
    await world.clock.advance(5000)
    assert(!offered.has('node-1'))
    assert.deepEqual(holders(), preferredOn('node-1'))
  })

  it('passes on the sessions that another member offers it', async () => {
    await start()
    await storeSessions('node-0.w1')
    for (const clientId of CLIENT_IDS)
      void broker('node-0.w1').coordinator.ownership.offer(clientId, 'node-1')
    await world.clock.advance(8000)
    assert.deepEqual(holders(), preferredOn('node-1'))
    await assertNothingLost('node-0.w2')
  })

  it('gives up its sessions, partitions and hosted replica when switched on, and takes work again when switched off', async () => {
    await start({ hasDedicatedWorkers: false, queues: [QUEUE] })
    await storeSessions('node-0')
    const ordinaryHosts = ['node-1', 'node-1.w1', 'node-1.w2', 'node-0', 'node-0.w1', 'node-0.w2']
    await world.clock.advance(15_000)
    assert.deepEqual([replicaHosts(), partitionsOn('node-0')], [ordinaryHosts, 1])

    await switchTo(true)
    assert.deepEqual(holders(), preferredOn('node-0'))
    assert.deepEqual([replicaHosts(), partitionsOn('node-0')], [ordinaryHosts.with(3, 'node-0.w1'), 0])

    await switchTo(false)
    await world.clock.advance(5000)
    assert.deepEqual([replicaHosts(), partitionsOn('node-0')], [ordinaryHosts, 1])
    await assertNothingLost('node-0')
  })

  it('creates no partition, and hosts only the replica of another dedicated worker', async () => {
    await start({ queues: [QUEUE] })
    assert.deepEqual([partitionsOn('node-0'), partitionsOn('node-1')], [0, 0])
    assert.equal(world.nodes.flatMap(({ nodeId }) => broker(nodeId).features.queues.here()).length, 6)
    const members: readonly Member[] = broker('node-0').coordinator.members
    assert.deepEqual(members.filter(({ isDedicated }) => isDedicated).map(machineOf), ['node-0', 'node-1'])
    assert.deepEqual(
      replicaHosts().map(host => isFirstWorker(host ?? '')),
      world.nodes.map(({ nodeId }) => isFirstWorker(nodeId)),
    )
  })
})
