import assert from 'node:assert/strict'
import { encodeIncarnation } from '../../coordination/records/incarnation-record.ts'
import { encodeRecord, parseRecord } from '../../coordination/records/json-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { encodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import { limits, NEVER_EXPIRES } from '../../core/limits.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { until } from '../contract/harness.ts'
import { advanceUntil, brokerOf, resultOf } from '../regressions/support.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const HORIZON_MS = 15_000
const keys = coordinationKeys('sim')

describe('The member horizon (PROTOCOL 7.5)', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let node: SimNode

  async function start(replicationFactor: number, memberHorizonMs = HORIZON_MS): Promise<void> {
    const retained = { retainedTombstoneTtlMs: HORIZON_MS }
    world = await ClusterWorld.start(replicationFactor, { memberHorizonMs, retained })
    node = world.node('node-2')
    node.shouldRestart = false
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const survivor = () => brokerOf(world.node('node-0'))
  const waitFor = (condition: () => boolean): Promise<void> =>
    until(world.clock, String(condition), condition, 20 * HORIZON_MS, 500)

  /** Returns the kinds of the keys that name the departed node. */
  function keptKeys(): string[] {
    const names = world.service.state
      .range(keys.root)
      .map(({ key }) => key.slice(keys.root.length).split('/'))
    return [...new Set(names.filter(([, id]) => id === node.nodeId).map(([kind = '']) => kind))]
  }

  async function write(...success: CoordinationOperation[]): Promise<void> {
    await resultOf(world, world.service.connect().transact({ compare: [], success, failure: [] }))
  }

  function setPartition(change: 'block' | 'unblock'): void {
    for (const site of ['node-0', 'node-1', STORE]) {
      world.conditions[change](site, node.nodeId)
      world.conditions[change](node.nodeId, site)
    }
  }

  const absences = {
    crash: { begin: () => node.crash('killed by the test'), end: () => node.boot() },
    pause: { begin: () => node.stop(), end: () => node.continue(false) },
    partition: { begin: () => setPartition('block'), end: () => setPartition('unblock') },
  }

  for (const [replicationFactor, absence] of [
    [1, 'crash'],
    [1, 'pause'],
    [1, 'partition'],
    [2, 'crash'],
    [2, 'pause'],
  ] as const)
    it(`lets a node with ${replicationFactor - 1} replicas return from a ${absence} after all horizons, without anything that has ended`, async () => {
      await start(replicationFactor)
      const sink = await world.connect('sink', 'node-1')
      sink.subscribe({ filter: 'orders', qos: 2, barrier: 'all' })
      const device = await world.subscribe('device', 'node-2', 'commands')
      device.disableReconnect()
      device.publish('config', 1, { retain: true })
      await world.clock.advance(1500)
      // The ACCEPT is lost, so the node keeps a message that has been delivered.
      world.conditions.block('node-1', 'node-2')
      device.publish('orders', 2)
      await world.clock.advance(1200)
      assert.equal(world.receivedBy('sink').length, 1)
      assert.equal(brokerOf(node).forwarder.areQueuesEmpty, false)
      const { incarnation } = brokerOf(node).coordinator
      absences[absence].begin()
      await waitFor(() => survivor().coordinator.members.every(member => member.incarnation !== incarnation))
      await world.clock.advance(5000)

      const reset = await world.connect('device', 'node-1', { cleanStart: true, expirySeconds: 0 })
      await waitFor(() => reset.isConnected)
      reset.publish('config', 1, { retain: true, isEmpty: true })
      await world.clock.advance(500)
      reset.disconnect()
      await waitFor(() => keptKeys().join() === 'former')
      await world.clock.advance(500)
      const { forwarder, coordinator } = survivor()
      assert.deepEqual(
        [[...forwarder.peers.byId.keys()], [...coordinator.knownNodes.retired]],
        [['node-1'], []],
      )

      world.conditions.unblock('node-1', 'node-2')
      node.shouldRestart = true
      absences[absence].end()
      await waitFor(() => node.isReady && brokerOf(node).coordinator.incarnation > incarnation)
      await world.clock.advance(5000)
      await world.subscribe('reader', 'node-2', 'config')
      assert.deepEqual(world.holdersOf('device'), [])
      assert.deepEqual(world.receivedBy('reader'), [])
      assert.equal(world.receivedBy('sink').length, 1)
      assert.equal(survivor().coordinator.epoch.current, 1, 'the store does not count as restored')
      assert.equal(survivor().coordinator.replication.records.wasFailedOver('node-2'), replicationFactor > 1)
      ;(await world.connect('sender', 'node-2')).publish('orders', 2)
      await world.clock.advance(500)
      assert.equal(world.receivedBy('sink').length, 2)
    })

  /** Leaves a session that never expires on the paused node, and takes another from it. */
  async function pauseWithSessions(): Promise<void> {
    await start(1)
    const sleeper = await world.subscribe('sleeper', 'node-2', 'news', { expirySeconds: NEVER_EXPIRES })
    sleeper.disconnect()
    const clean = await world.connect('clean', 'node-2', { expirySeconds: 0 })
    clean.disableReconnect()
    node.stop()
    await waitFor(() => keptKeys().includes('lost'))
  }

  it('deletes the lost/ keys of a node that still owns a session, but keeps spooling for that session', async () => {
    await pauseWithSessions()
    await waitFor(() => !keptKeys().includes('lost'))
    await world.clock.advance(3 * HORIZON_MS)
    ;(await world.connect('sender', 'node-0')).publish('news', 1)
    node.shouldRestart = true
    const { incarnation } = brokerOf(node).coordinator
    node.continue(false)
    await waitFor(() => node.isReady && brokerOf(node).coordinator.incarnation > incarnation)
    await world.connect('sleeper', 'node-2')
    await world.clock.advance(2000)
    assert.deepEqual([world.receivedBy('sleeper').length, world.holdersOf('clean')], [1, []])
  })

  it('deletes the session records of a forgotten node', async () => {
    await pauseWithSessions()
    assert.equal(await resultOf(world, survivor().coordinator.knownNodes.retire('node-2')), 'retired')
    await waitFor(() => keptKeys().join() === 'former')
    assert.equal(world.service.state.get(keys.session('sleeper')), undefined)
  })

  it('keeps the lost/ keys of a forgotten node until it has resumed', async () => {
    await start(1, 4 * HORIZON_MS)
    const clean = await world.connect('clean', 'node-2', { expirySeconds: 0 })
    clean.disableReconnect()
    await world.clock.advance(HORIZON_MS)
    const { incarnation } = brokerOf(node).coordinator
    node.stop()
    await waitFor(() => keptKeys().includes('lost'))
    await resultOf(world, survivor().coordinator.knownNodes.retire('node-2'))
    await world.clock.advance(3 * HORIZON_MS)
    node.continue(false)
    await advanceUntil(world, () => node.isReady)
    assert.equal(brokerOf(node).coordinator.incarnation, incarnation)
    await world.clock.advance(1000)
    assert.deepEqual([world.holdersOf('clean'), keptKeys().includes('lost')], [[], false])
  })

  it('tells a node that was down meanwhile that a former member will not return', async () => {
    await start(1)
    const returning = world.node('node-1')
    const resident = await world.connect('resident', 'node-1')
    resident.disconnect()
    await world.subscribe('device', 'node-2', 'news', { expirySeconds: 0 })
    node.crash('killed by the test')
    ;(await world.connect('sender', 'node-1')).publish('news', 1)
    await world.clock.advance(2000)
    assert.equal(brokerOf(returning).forwarder.areQueuesEmpty, false)
    returning.shouldRestart = false
    returning.crash('killed by the test')
    await waitFor(() => keptKeys().join() === 'former')
    returning.boot()
    await advanceUntil(world, () => returning.isReady)
    await world.clock.advance(1000)
    const { forwarder, coordinator } = brokerOf(returning)
    assert.deepEqual([forwarder.areQueuesEmpty, forwarder.peers.offlineNodes], [true, []])
    assert.deepEqual(coordinator.absentNodes, [])
  })

  it('does not forget a node at once when the cluster starts after being off for the horizon', async () => {
    const horizonMs = 20 * HORIZON_MS
    await start(1, horizonMs)
    const [first, owner] = [world.node('node-0'), world.node('node-1')]
    const sleeper = await world.subscribe('sleeper', 'node-1', 'news', { expirySeconds: NEVER_EXPIRES })
    sleeper.disconnect()
    const sender = await world.connect('sender', 'node-2', { expirySeconds: 0 })
    first.shouldRestart = owner.shouldRestart = false
    owner.crash('switched off')
    sender.publish('news', 1)
    await advanceUntil(world, () => sender.outstanding === 0)
    sender.disconnect()
    await world.clock.advance(1000)
    node.restart('keep')
    await waitFor(() => keptKeys().includes('dead'))
    first.crash('switched off')
    await world.clock.advance(2 * horizonMs)

    for (const starting of [first, owner]) starting.boot()
    await waitFor(() => first.isReady && owner.isReady)
    await world.connect('sleeper', 'node-0', { expirySeconds: NEVER_EXPIRES })
    await world.clock.advance(20_000)
    node.boot()
    await waitFor(() => node.isReady)
    await world.clock.advance(2000)
    assert.equal(world.receivedBy('sleeper').length, 1)
  })

  it('leaves one small key for each worker of a node that has drained', async () => {
    world = await ClusterWorld.start(2, { nodes: 2, workers: 2, memberHorizonMs: HORIZON_MS })
    const workers = world.addMachine()
    for (const worker of workers) worker.boot()
    await waitFor(() => workers.every(({ isReady }) => isReady))
    await world.subscribe('device', 'node-2.w1', 'news')
    for (const worker of workers) {
      worker.shouldRestart = false
      worker.restart('drain')
    }
    const left = () => world.service.state.range(keys.root).filter(({ key }) => key.includes('/node-2'))
    await waitFor(() => left().length === 2 && left().every(({ key }) => key.includes('/former/')))
    assert.ok(left().every(({ key, value }) => key.length + value.length < 256))
    assert.deepEqual([...survivor().forwarder.peers.byId.keys()].sort(), ['node-0.w1', 'node-1', 'node-1.w1'])
  })

  it('replaces the oldest keys before the horizon if too many nodes are retired', async () => {
    await start(1)
    const endedAtMs = world.clock.wallNow() + 100 * HORIZON_MS
    const value = encodeIncarnation({ nonce: 'n', incarnation: 5, overUpTo: 5, isRetired: true, endedAtMs })
    const put = (index: number) => ({ type: 'put', key: keys.incarnation(`old-${index}`), value }) as const
    await write(put(0))
    for (let first = 1; first <= limits.retiredNodesMax; first += 64)
      await write(...Array.from({ length: 64 }, (_, index) => put(first + index)))
    await waitFor(() => world.service.state.get(keys.formerMember('old-0')) !== undefined)
    await world.clock.advance(1000)
    assert.equal(survivor().coordinator.knownNodes.retired.size, limits.retiredNodesMax)
  })

  it('removes the keys of a node that never got beyond pending', async () => {
    await start(1)
    const pending = { nonce: 'n', incarnation: 5, isPending: true, isNew: true, protocolLevel: 4 }
    await write({ type: 'put', key: keys.incarnation('unreached'), value: encodeIncarnation(pending) })
    await waitFor(() => world.service.state.get(keys.formerMember('unreached')) !== undefined)
  })

  it('replaces the keys that release 0.6.0 has left', async () => {
    await start(1)
    const mark = encodeRecord({ nonce: 'n', incarnation: 5, overUpTo: 5, isRetired: true, mindsCopies: true })
    const record = { nonce: 'n', epoch: 1, generation: 1, disks: ['disk'], replicas: [] }
    const put = (key: string, value: Uint8Array = new Uint8Array()) => ({ type: 'put', key, value }) as const
    for (const id of ['drained', 'failed'])
      await write(put(keys.incarnation(id), mark), put(keys.checkpoint(id)), put(keys.lost(id, 5, 'device')))
    await write(
      put(keys.replicaRecord('drained'), encodeReplicaRecord(record)),
      put(
        keys.replicaRecord('failed'),
        encodeReplicaRecord({ ...record, generation: 2, promotedReplica: 'node-0' }),
      ),
      put(keys.dead('failed', 4), encodeRecord({ atMs: 0, drained: false })),
    )
    await world.clock.advance(2 * HORIZON_MS)
    const left = world.service.state.range(keys.root).map(({ key }) => key.slice(keys.root.length))
    assert.deepEqual(
      left.filter(key => /drained|failed/.test(key)),
      ['former/drained', 'former/failed'],
    )
    const former = world.service.state.get(keys.formerMember('drained'))
    assert.equal(former && parseRecord(former.value)?.['incarnation'], 5)
  })
})
