import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { generate } from 'mqtt-packet'
import { ForwardReceiver } from '../../../routing/forward/forward-receiver.ts'
import { statusOf } from '../../../sim/checkers/device-status.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { withoutClusterTime } from '../../support/without-cluster-time.ts'

const PERSISTENT = { willDelaySeconds: 0, statusTopic: 'status' }
const CLEAN = { ...PERSISTENT, cleanStart: true, expirySeconds: 0 }

describe('Will races:', () => {
  let world: ClusterWorld

  async function start(replicationFactor: number, filter = 'status'): Promise<void> {
    world = await ClusterWorld.start(replicationFactor)
    await world.subscribe('watcher', 'node-0', filter)
  }

  function assertLastSeen(status: string, clientId = 'watcher'): void {
    const seen = world.receivedBy(clientId)
    assert.equal(statusOf(seen.at(-1)), status, `${clientId} received ${seen.join(', ')}`)
  }

  async function assertRetained(status: string, nodeId = 'node-0'): Promise<void> {
    await world.subscribe('reader', nodeId, 'status')
    assertLastSeen(status, 'reader')
  }

  /** Connects an MQTT 3.1.1 device whose retained will and status have QoS 0. */
  async function connectDevice(nodeId: string) {
    const socket = world.node(nodeId).dial({ onData() {}, onClose() {} }) ?? assert.fail()
    const message = { topic: 'status', retain: true, qos: 0 } as const
    const will = { ...message, payload: Buffer.from('will:') }
    socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0, will }))
    socket.send(generate({ cmd: 'publish', ...message, payload: 'online', dup: false }))
    await world.clock.advance(200)
    return socket
  }

  function kill(nodeId: string): void {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('killed')
  }

  function setIsolated(nodeId: string, isIsolated: boolean): void {
    const action = isIsolated ? 'block' : 'unblock'
    for (const other of [STORE, ...world.nodes.map(node => node.nodeId)]) {
      if (other === nodeId) continue
      world.conditions[action](nodeId, other)
      world.conditions[action](other, nodeId)
    }
  }

  it(
    'a late failover keeps a newer status, although the failed node’s clock had been ahead',
    withoutClusterTime(async () => {
      world = await ClusterWorld.start(2)
      const host = world.node('node-1').broker?.replica?.at ?? assert.fail()
      const third = host === 'node-0' ? 'node-2' : 'node-0'
      await world.subscribe('watcher', third, 'status')
      const old = await world.connect('device', 'node-1', PERSISTENT)
      old.disableReconnect()
      world.jumpWallClock('node-1', 3_600_000)
      await world.clock.advance(2000)
      // A restarted host has only the saved time of the failed node, and no heartbeat.
      kill('node-1')
      kill(host)
      await world.clock.advance(15_000)
      const device = await world.connect('device', third, CLEAN)
      await world.clock.advance(5000)
      assert.ok(device.isConnected)
      world.node(host).boot()
      await world.clock.advance(60_000)
      assertLastSeen('online')
      await assertRetained('online', third)
    }),
  )

  it('a takeover on the same node succeeds if the expiry sweep runs before the will is confirmed', async () => {
    await start(1)
    const old = await world.connect('device', 'node-1', CLEAN)
    old.disableReconnect()
    world.conditions.block('node-1', 'node-0')
    const device = await world.connect('device', 'node-1', CLEAN)
    device.disableReconnect()
    await world.clock.advance(5000)
    assert.equal(world.history.connections.at(-1)?.reasonCode, 0)
  })

  for (const restarts of [false, true])
    it(`a status from a failed node’s outbox does not follow its own will${restarts ? ', even after a restart of the subscriber’s node' : ''}`, async () => {
      await start(1)
      kill('node-0')
      await world.clock.advance(100)
      const device = await world.connect('device', 'node-1', CLEAN)
      await world.clock.advance(2000)
      device.disableReconnect()
      kill('node-1')
      world.node('node-0').boot()
      await world.clock.advance(30_000)
      if (restarts) {
        kill('node-0')
        world.node('node-0').boot()
        await world.clock.advance(15_000)
      }
      world.node('node-1').boot()
      await world.clock.advance(15_000)
      assertLastSeen('offline')
    })

  it('a status that migrates to the subscriber’s node with its session does not follow its own will', async () => {
    await start(1)
    kill('node-0')
    await world.clock.advance(100)
    const device = await world.connect('device', 'node-1', PERSISTENT)
    await world.clock.advance(2000)
    device.disableReconnect()
    kill('node-1')
    world.node('node-0').boot()
    await world.clock.advance(30_000)
    assertLastSeen('offline')
    // The session must arrive before the outbox does.
    const take = mock.method(ForwardReceiver.prototype, 'take', () => true)
    try {
      world.node('node-1').boot()
      await world.clock.advance(8000)
      void world.node('node-0').broker?.mqtt.sessions.tails.adopt('device', 3600, 'node-1')
      await world.clock.advance(8000)
    } finally {
      take.mock.restore()
    }
    assert.deepEqual(world.receivedBy('watcher').map(statusOf), ['offline', 'online', 'offline'])
  })

  it('an overtaken will is not dropped when the status before it was delivered', async () => {
    await start(1)
    world.conditions.block('node-1', 'node-0')
    for (const nodeId of ['node-1', 'node-2']) {
      const device = await world.connect('device', nodeId, CLEAN)
      await world.clock.advance(1500)
      device.dropConnection(false)
      await world.clock.advance(1500)
    }
    world.conditions.unblock('node-1', 'node-0')
    await world.clock.advance(8000)
    assertLastSeen('offline')
  })

  for (const willFirst of [false, true])
    it(`a subscriber that migrates ${willFirst ? 'after' : 'before'} a delayed forward of a will ends with the newer status`, async () => {
      world = await ClusterWorld.start(1)
      const watcher = await world.subscribe('watcher', 'node-0', 'status')
      const device = await world.connect('device', 'node-1', CLEAN)
      world.conditions.block('node-1', 'node-0')
      watcher.dropConnection(false)
      if (willFirst) device.dropConnection(false)
      await world.clock.advance(100)
      await world.connect('watcher', 'node-2')
      if (!willFirst) device.dropConnection(false)
      await world.clock.advance(1200)
      await world.connect('device', 'node-2', CLEAN)
      world.conditions.unblock('node-1', 'node-0')
      await world.clock.advance(8000)
      assertLastSeen('online')
    })

  for (const isWillSent of [false, true])
    it(`a migrating subscriber ends with a newer status from its tail if the will ${isWillSent ? 'was sent' : 'is waiting'}`, async () => {
      world = await ClusterWorld.start(1, { nodes: 4 })
      const watcher = await world.subscribe('watcher', 'node-0', 'status')
      const device = await world.connect('device', 'node-1', CLEAN)
      world.conditions.block('node-1', 'node-0')
      watcher.dropConnection(false)
      await world.clock.advance(100)
      const moved = await world.connect('watcher', 'node-2')
      if (!isWillSent) moved.dropConnection(false)
      device.dropConnection(false)
      await world.clock.advance(1200)
      world.conditions.block('node-3', 'node-2')
      await world.connect('device', 'node-3', CLEAN)
      world.conditions.unblock('node-1', 'node-0')
      await world.clock.advance(3000)
      world.conditions.unblock('node-3', 'node-2')
      await world.clock.advance(8000)
      moved.connect()
      await world.clock.advance(200)
      assertLastSeen('online')
      assert.equal(world.node('node-2').broker?.mqtt.stats.willsSuperseded, isWillSent ? 0 : 1)
    })

  for (const status of ['online', 'offline'])
    it(`a subscriber ends with the status ${status} if an older one arrives in the tail of a restarted node`, async () => {
      world = await ClusterWorld.start(1)
      const watcher = await world.subscribe('watcher', 'node-0', 'status')
      const { tails } = world.node('node-2').broker?.mqtt.sessions ?? assert.fail()
      const take = tails.take.bind(tails)
      tails.take = () => 'later'
      // The device's node keeps its messages for the subscriber's first owner, and delivers them after the migration.
      world.conditions.block('node-1', 'node-0')
      const device = await world.connect('device', 'node-1', CLEAN)
      if (status === 'online') device.dropConnection(false)
      watcher.dropConnection(false)
      await world.clock.advance(200)
      await world.connect('watcher', 'node-2')
      world.conditions.unblock('node-1', 'node-0')
      await world.clock.advance(3000)
      kill('node-0')
      tails.take = take
      if (status === 'online') device.connect()
      else device.dropConnection(false)
      await world.clock.advance(25_000)
      const newer = status === 'online' ? 'device-2' : 'will:device:2'
      assert.deepEqual(world.receivedBy('watcher'), [newer])
      world.node('node-0').boot()
      await world.clock.advance(15_000)
      assert.deepEqual(world.receivedBy('watcher'), [newer, 'device-1', newer])
    })

  it('a subscriber of a worker without an index ends with the newer status if a will arrives a minute late', async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    await world.clock.advance(30_000)
    assert.equal(world.node('node-0.w1').broker?.retainedReplication.sharedIndex.role, 'reader')
    await world.subscribe('watcher', 'node-0.w1', 'status')
    const device = await world.connect('device', 'node-1', CLEAN)
    world.conditions.block('node-1', 'node-0.w1')
    device.dropConnection(false)
    await world.clock.advance(2000)
    await world.connect('device', 'node-2', CLEAN)
    await world.clock.advance(60_000)
    world.conditions.unblock('node-1', 'node-0.w1')
    await world.clock.advance(15_000)
    assertLastSeen('online')
  })

  for (const aheadMs of [0, 3_600_000])
    it(
      `a subscriber that returns with a waiting will ends with the newer status, from a clock ${aheadMs} ms ahead`,
      withoutClusterTime(async () => {
        world = await ClusterWorld.start(1)
        const watcher = await world.subscribe('watcher', 'node-0', 'status')
        const device = await world.connect('device', 'node-1', CLEAN)
        world.jumpWallClock('node-0', aheadMs)
        world.conditions.block('node-1', 'node-0')
        watcher.dropConnection(false)
        await world.clock.advance(100)
        const moved = await world.connect('watcher', 'node-2')
        moved.dropConnection(false)
        device.dropConnection(false)
        await world.clock.advance(1200)
        // The status must stay in the tail of node-0 until the session is back.
        const { tails } = world.node('node-2').broker?.mqtt.sessions ?? assert.fail()
        tails.take = () => 'later'
        const returned = await world.connect('device', 'node-0', CLEAN)
        returned.publish('status', 1, { retain: true })
        await world.clock.advance(100)
        await world.connect('watcher', 'node-0')
        world.conditions.unblock('node-1', 'node-0')
        await world.clock.advance(8000)
        assert.deepEqual(world.receivedBy('watcher'), ['device-1', 'will:device:2', 'device-1', 'device-2'])
      }),
    )

  for (const isCorrected of [false, true])
    it(
      `a will from a clock that ${isCorrected ? 'was' : 'is'} an hour ahead is not repeated after the next status`,
      withoutClusterTime(async () => {
        await start(1)
        const device = await world.connect('device', 'node-0', CLEAN)
        world.jumpWallClock('node-0', 3_600_000)
        await world.clock.advance(30_000)
        device.dropConnection(false)
        await world.clock.advance(1000)
        if (isCorrected) world.jumpWallClock('node-0', -3_600_000)
        await world.clock.advance(60_000)
        await world.connect('device', 'node-1', CLEAN)
        assertLastSeen('online')
      }),
    )

  it(
    'a will is delivered although the last status came from a clock that is an hour ahead',
    withoutClusterTime(async () => {
      await start(1)
      world.jumpWallClock('node-0', 3_600_000)
      await world.clock.advance(30_000)
      const first = await world.connect('device', 'node-0', { statusTopic: 'status' })
      first.disableReconnect()
      const device = await world.connect('device', 'node-1', CLEAN)
      device.dropConnection(false)
      await world.clock.advance(200)
      assertLastSeen('offline')
    }),
  )

  it('a subscriber that migrates twice before a delayed forward of a will ends with the newer status', async () => {
    world = await ClusterWorld.start(1, { nodes: 4 })
    const watcher = await world.subscribe('watcher', 'node-0', 'status')
    const device = await world.connect('device', 'node-1', CLEAN)
    world.conditions.block('node-1', 'node-0')
    watcher.dropConnection(false)
    const moved = await world.connect('watcher', 'node-2')
    // The first owner's tail now reaches the session only after its next migration.
    world.conditions.block('node-0', 'node-2')
    device.dropConnection(false)
    await world.clock.advance(1200)
    await world.connect('device', 'node-3', CLEAN)
    moved.dropConnection(false)
    await world.connect('watcher', 'node-3')
    world.conditions.unblock('node-1', 'node-0')
    world.conditions.unblock('node-0', 'node-2')
    await world.clock.advance(20_000)
    assertLastSeen('online')
  })

  it('a shared subscription does not receive a will after its client’s newer status', async () => {
    await start(1, '$share/backend/status')
    const device = await world.connect('device', 'node-1', CLEAN)
    world.conditions.block('node-1', 'node-0')
    device.dropConnection(false)
    await world.clock.advance(2000)
    await world.connect('device', 'node-2', CLEAN)
    world.conditions.unblock('node-1', 'node-0')
    await world.clock.advance(5000)
    assertLastSeen('online')
  })

  it('a node that restarts after a long isolation does not replace the status of a new client id', async () => {
    await start(1)
    const old = await world.connect('old', 'node-1', PERSISTENT)
    old.disableReconnect()
    setIsolated('node-1', true)
    await world.clock.advance(25_000)
    await world.connect('new', 'node-2', PERSISTENT)
    await world.clock.advance(40_000)
    kill('node-1')
    setIsolated('node-1', false)
    world.node('node-1').boot()
    await world.clock.advance(15_000)
    await assertRetained('online')
  })

  it('a failed node’s delayed will does not replace the status of a new client id', async () => {
    await start(1)
    const old = await world.connect('old', 'node-1', { ...PERSISTENT, willDelaySeconds: 5 })
    old.disableReconnect()
    kill('node-1')
    await world.clock.advance(25_000)
    assertLastSeen('offline')
    await world.connect('new', 'node-2', PERSISTENT)
    world.node('node-1').boot()
    await world.clock.advance(15_000)
    await assertRetained('online')
  })

  it('a promoted replica’s delayed will does not replace the status of a new client id', async () => {
    await start(2)
    const old = await world.connect('old', 'node-1', { ...PERSISTENT, willDelaySeconds: 5 })
    old.disableReconnect()
    kill('node-1')
    await world.clock.advance(7000)
    await world.connect('new', 'node-2', PERSISTENT)
    await world.clock.advance(25_000)
    await assertRetained('online')
  })

  it('a node that restarts after a long isolation without failover does not mark a connected client offline', async () => {
    world = await ClusterWorld.start(2)
    const host = world.node('node-1').broker?.replica?.at ?? assert.fail()
    const other = host === 'node-0' ? 'node-2' : 'node-0'
    const device = await world.connect('device', 'node-1', PERSISTENT)
    device.disableReconnect()
    kill(host)
    setIsolated('node-1', true)
    const returned = await world.connect('device', other, CLEAN)
    await world.clock.advance(130_000)
    assert(returned.isConnected)
    kill('node-1')
    setIsolated('node-1', false)
    world.node('node-1').boot()
    world.node(host).boot()
    await world.clock.advance(30_000)
    await assertRetained('online', other)
  })

  it('a QoS 0 will from a clock that is ahead does not replace the status of the next connection', async () => {
    await start(1)
    world.jumpWallClock('node-1', 240)
    await world.clock.advance(6000)
    const socket = await connectDevice('node-1')
    world.conditions.slow('node-1', 'node-2', 400)
    socket.reset()
    await world.clock.advance(100)
    await connectDevice('node-2')
    await world.clock.advance(6000)
    await assertRetained('online')
  })

  it('a node that was paused within its lease does not replace the status of a new client id', async () => {
    await start(1)
    const old = await world.connect('old', 'node-1', CLEAN)
    world.node('node-1').stop()
    await world.clock.advance(3000)
    old.dropConnection(false)
    await world.connect('new', 'node-2', CLEAN)
    world.node('node-1').continue(false)
    await world.clock.advance(5000)
    await assertRetained('online')
  })

  it('a will replaces another client’s message from just before a pause', async () => {
    await start(1)
    const device = await world.connect('device', 'node-1', CLEAN)
    await world.connect('other', 'node-2', CLEAN)
    world.node('node-1').stop()
    await world.clock.advance(3000)
    device.dropConnection(false)
    world.node('node-1').continue(false)
    await world.clock.advance(5000)
    await assertRetained('offline')
  })

  it('the will of a connection that began after a pause is not backdated', async () => {
    await start(1)
    world.node('node-1').stop()
    await world.clock.advance(3000)
    world.node('node-1').continue(false)
    const device = await world.connect('device', 'node-1', CLEAN)
    await world.connect('other', 'node-2', CLEAN)
    device.dropConnection(false)
    await world.clock.advance(5000)
    await assertRetained('offline')
  })

  for (const isPublished of [false, true])
    it(`an unreplicated node’s will arrives once if etcd is restored ${isPublished ? 'after' : 'before'} its publication and the session is replaced`, async () => {
      await start(1)
      world.backUpStore()
      const device = await world.connect('device', 'node-1', PERSISTENT)
      device.disableReconnect()
      await world.connect('other', 'node-2') // a node detects a restore only if it has seen a later revision
      kill('node-1')
      await world.clock.advance(isPublished ? 20_000 : 1000)
      world.replaceStore('backup')
      await world.clock.advance(15_000)
      await world.connect('device', 'node-2', { cleanStart: true })
      world.node('node-1').boot()
      await world.clock.advance(20_000)
      assert.deepEqual(world.receivedBy('watcher').map(statusOf), ['online', 'offline'])
    })

  it('a will that missed the replica reaches a subscriber that fails over to a node that has seen it', async () => {
    world = await ClusterWorld.start(2)
    const host = world.node('node-1').broker?.replica?.at ?? assert.fail()
    const third = host === 'node-0' ? 'node-2' : 'node-0'
    await world.subscribe('neighbour', third, 'status')
    const device = await world.connect('device', 'node-1', CLEAN)
    const watcher = await world.subscribe('watcher', 'node-1', 'status')
    watcher.disableReconnect()
    watcher.dropConnection(false)
    await world.clock.advance(500)
    world.conditions.block('node-1', host)
    device.disableReconnect()
    device.dropConnection(false)
    await world.clock.advance(100)
    kill('node-1')
    world.conditions.unblock('node-1', host)
    await world.connect('watcher', third)
    await world.clock.advance(30_000)
    for (const clientId of ['neighbour', 'watcher'])
      assert.deepEqual(world.receivedBy(clientId).map(statusOf), ['online', 'offline'], clientId)
  })

  it('a failed node’s will is published while etcd is slow', async () => {
    await start(1)
    const device = await world.connect('device', 'node-1', CLEAN)
    device.disableReconnect()
    for (const { nodeId } of world.nodes) world.conditions.slow(STORE, nodeId, 300)
    kill('node-1')
    await world.clock.advance(90_000)
    assertLastSeen('offline')
  })
})
