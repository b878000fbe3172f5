import assert from 'node:assert/strict'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeReplicaRecord, type ReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { payloadOf } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { ClusterWorld } from '../support/cluster-world.ts'
import { until as advanceUntil } from '../../contract/harness.ts'

/** The simulated `sessions.replicaLagMsMax`, plus the time to update the replica record. */
const STALL_MS_MAX = 1100

describe('A node with a replication factor of 3 and a minimum of 2 in sync', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let home: SimNode
  let first: SimNode
  let second: SimNode
  let subscriber: SimClient
  let publisher: SimClient

  /** Starts a cluster in which `home` holds an offline session with one message. */
  async function start(nodes: number): Promise<void> {
    world = await ClusterWorld.start(3, { nodes, inSyncReplicasMin: 2 })
    home = world.node('node-0')
    assert.equal(listed().length, 2)
    ;[first, second] = listed().map(host => world.node(host)) as [SimNode, SimNode]
    subscriber = await world.subscribe('subscriber', home.nodeId, 't')
    subscriber.disconnect()
    publisher = await world.connect('publisher', home.nodeId)
    await publish()
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  function record(): ReplicaRecord | undefined {
    const entry = world.service.state.get(coordinationKeys('sim').replicaRecord(home.nodeId))
    return entry && decodeReplicaRecord(entry)
  }

  function listed(): string[] {
    return record()?.replicas.map(({ nodeId }) => nodeId) ?? []
  }

  const until = (isDone: () => boolean, withinMs: number) =>
    advanceUntil(world.clock, String(isDone), isDone, withinMs, 2)

  async function publish(withinMs = 100): Promise<void> {
    publisher.publish('t', 1)
    await until(() => publisher.outstanding === 0, withinMs)
  }

  function lose(...nodes: SimNode[]): void {
    for (const node of nodes) {
      node.shouldRestart = false
      node.loseMachine()
    }
  }

  /** Loses `home`, and returns the host that has just promoted its replica, and the other host. */
  async function failOver(): Promise<[winner: SimNode, loser: SimNode]> {
    lose(home)
    await until(() => record()?.promotedReplica !== undefined, 6000)
    return record()?.promotedReplica === first.nodeId ? [first, second] : [second, first]
  }

  /** A node that announces `draining` is sent no sessions, so they stay on the promoted replica. */
  function announce(state: 'ready' | 'draining'): void {
    for (const { broker } of world.nodes) broker?.coordinator.presence.describe({ state })
  }

  async function assertNothingLost(): Promise<void> {
    announce('ready')
    const survivor = world.nodes.findLast(({ isRunning }) => isRunning) as SimNode
    await until(() => survivor.broker?.coordinator.knownNodes.retired.has(home.nodeId) === true, 60_000)
    subscriber.connect(survivor.nodeId)
    // The survivor sends CONNACK only once its own replica is in sync again.
    await until(() => subscriber.isConnected, 10_000)
    await world.clock.advance(1000)
    const published = world.history.publishes.map(({ sequence }) => payloadOf('publisher', sequence))
    assert.deepEqual(world.receivedBy('subscriber'), published)
  }

  for (const [fault, inject] of [
    ['is paused', (): void => first.stop()],
    ['is lost', (): void => lose(first)],
  ] as const)
    it(`delays acknowledgements by at most the lag limit when a replica host ${fault}`, async () => {
      await start(3)
      await world.clock.advance(1500)
      await publish()
      inject()
      await publish(STALL_MS_MAX)
      await publish()
      assert.deepEqual(listed(), [second.nodeId])
      const { at, behindSinceMs, replicas = [] } = home.broker?.replica ?? {}
      assert.deepEqual([at, behindSinceMs], [second.nodeId, undefined])
      assert.deepEqual(
        replicas.map(replica => [replica.at, replica.behindSinceMs !== undefined]),
        [
          [first.nodeId, true],
          [second.nodeId, false],
        ],
      )
    })

  it('acknowledges nothing while both replicas lag, and continues as soon as either has caught up', async () => {
    await start(3)
    for (const host of [first, second]) world.conditions.block(host.nodeId, home.nodeId)
    publisher.publish('t', 1)
    await world.clock.advance(2500)
    assert.deepEqual([publisher.outstanding, listed().length, home.broker?.replica?.isAwaited], [1, 2, true])
    world.conditions.unblock(second.nodeId, home.nodeId)
    await until(() => publisher.outstanding === 0, 3000)
    assert.deepEqual(listed(), [second.nodeId])
    world.conditions.unblock(first.nodeId, home.nodeId)
    await until(() => listed().length === 2, 10_000)
  })

  it('keeps both replicas eligible if the links to both fail', async () => {
    await start(3)
    await world.clock.advance(1500)
    for (const host of [first, second]) {
      host.shouldRestart = false
      host.crash('killed by the test')
      await world.clock.advance(50)
    }
    publisher.publish('t', 1)
    await world.clock.advance(2500)
    assert.deepEqual([publisher.outstanding, listed().length], [1, 2])
  })

  it('reports both replicas to operators', async () => {
    await start(3)
    const { replica } = first.broker?.clusterStatus().members[0] ?? {}
    assert.deepEqual(replica?.hosts, listed())
    assert.deepEqual(
      replica.replicas,
      listed().map(at => ({ at, behindSinceMs: null })),
    )
    const detail = (): string => home.broker?.readiness().find(({ name }) => name === 'copy')?.detail ?? ''
    assert.match(detail(), /^the replicas on node-. and node-. are in sync/)
    lose(first)
    await publish(STALL_MS_MAX)
    assert.equal(detail(), `warning: only the replica on ${second.nodeId} is in sync`)
  })

  it('replaces a lost replica host', async () => {
    await start(5)
    lose(first)
    await until(() => listed().length === 2 && !listed().includes(first.nodeId), 10_000)
    lose(home, second)
    await assertNothingLost()
  })

  it('loses nothing if it is lost together with a replica host', async () => {
    await start(5)
    lose(home, first)
    await assertNothingLost()
  })

  it('is promoted by one host, however long the promoted replica takes to start', async () => {
    await start(3)
    const loaded = Promise.withResolvers<void>()
    world.onPromoted = broker => {
      const start = broker.start.bind(broker)
      broker.start = addresses => loaded.promise.then(() => start(addresses))
    }
    const [winner, loser] = await failOver()
    await world.clock.advance(30_000)
    assert.deepEqual(
      [record()?.generation, record()?.promotedReplica, listed()],
      [2, winner.nodeId, [loser.nodeId]],
    )
    loaded.resolve()
    await assertNothingLost()
  })

  for (const delayMs of [0, 20, 3000])
    it(`loses nothing if the host that promoted its replica is lost ${delayMs} ms later`, async () => {
      await start(5)
      announce('draining')
      const [winner] = await failOver()
      await world.clock.advance(delayMs)
      lose(winner)
      await assertNothingLost()
      assert.equal(record()?.generation, 3)
    })

  it('keeps the other replica eligible while the promoted replica cannot reach it', async () => {
    await start(5)
    const [winner, loser] = await failOver()
    for (const { nodeId } of world.nodes) world.conditions.block(winner.nodeId, nodeId)
    await world.clock.advance(5000)
    assert.deepEqual(listed(), [loser.nodeId])
    lose(winner)
    await assertNothingLost()
  })

  it('completes its failover although the other replica cannot be written', async () => {
    await start(3)
    const [, loser] = await failOver()
    loser.replicaDisks.setFull(true)
    await until(() => listed().length === 0, 25_000)
    loser.replicaDisks.setFull(false)
    await assertNothingLost()
  })

  for (const position of ['ahead of', 'behind'] as const)
    it(`resyncs only the changed rows of a replica that is ${position} the promoted one`, async () => {
      await start(3)
      announce('draining')
      // The last message reaches only one replica, and is never acknowledged.
      world.conditions.block(home.nodeId, (position === 'behind' ? second : first).nodeId)
      publisher.publish('t', 1)
      await world.clock.advance(100)
      assert.notDeepEqual(sessionRowsOn(first), sessionRowsOn(second))
      // A host with a slow connection to the store loses the race.
      world.conditions.slow(second.nodeId, 'store', 200)
      assert.equal((await failOver())[0], first)
      await world.clock.advance(3000)
      const resyncs = world.trace.lines.filter(line => /node-0 at .*replica\.resyncing/.test(line))
      assert.equal(resyncs.length, 1)
      assert.match(resyncs.join(), /"rows":"changed"/)
      assert.deepEqual(sessionRowsOn(second), sessionRowsOn(first))
    })

  function sessionRowsOn(host: SimNode): Map<string, string> {
    const rows = [...(host.replicaDisks.of(home.nodeId)?.entries ?? [])]
    return new Map(
      rows
        .filter(([key]) => key.startsWith('session/'))
        .map(([key, value]) => [key, Buffer.from(value).toString('hex')]),
    )
  }

  it('changes its replication factor with a restart', async () => {
    await start(3)
    publisher.disconnect()
    for (const replicationFactor of [2, 3]) {
      Object.assign(world, { replicationFactor })
      home.restart('keep')
      await world.clock.advance(8000)
      assert.deepEqual(
        [listed().length, home.broker?.replica?.behindSinceMs],
        [replicationFactor - 1, undefined],
      )
    }
    lose(home)
    await assertNothingLost()
  })
})
