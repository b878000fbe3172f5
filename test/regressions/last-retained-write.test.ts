import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const TOMBSTONE_TTL_MS = 10_000
/** Long enough for a sweep to remove an expired tombstone. */
const FORGET_MS = TOMBSTONE_TTL_MS + 60_000

describe('A subscriber’s last retained write after a long outage', () => {
  let world: ClusterWorld
  let writer: SimClient
  const received = (): string[] => world.receivedBy('watcher')

  async function start(isIndexShared = false): Promise<void> {
    const retained = { retainedTombstoneTtlMs: TOMBSTONE_TTL_MS, isIndexShared }
    world = await ClusterWorld.start(1, { retained, ...(isIndexShared && { workers: 2 }) })
    await world.clock.advance(20_000)
    await world.subscribe('watcher', isIndexShared ? 'node-0.w1' : 'node-0', 'light')
    writer = await world.connect('writer', 'node-1')
  }

  /** Blocks or unblocks the links between the workers of a node and all others. */
  function setLinks(change: 'block' | 'unblock', cutOff = 'node-0'): void {
    const ids = world.nodes.flatMap(({ nodeId }) => [nodeId, `${nodeId}.w1`])
    for (const inside of [cutOff, `${cutOff}.w1`])
      for (const outside of ids.filter(id => !id.startsWith(cutOff))) {
        world.conditions[change](inside, outside)
        world.conditions[change](outside, inside)
      }
  }

  async function duringOutage(act: () => unknown): Promise<void> {
    setLinks('block')
    await world.clock.advance(20_000)
    await act()
    await world.clock.advance(FORGET_MS)
    setLinks('unblock')
    await world.clock.advance(40_000)
  }

  for (const isIndexShared of [false, true])
    describe(isIndexShared ? 'on a worker without an index' : 'on a node with an index', () => {
      beforeEach(async () => {
        await start(isIndexShared)
        writer.publish('light', 1, { retain: true })
        await world.clock.advance(5000)
      })

      for (const qos of [0, 1] as const)
        it(`is a single deletion if that was published at QoS ${qos} and its tombstone is gone`, async () => {
          await duringOutage(() => writer.publish('light', qos, { retain: true, isEmpty: true }))
          assert.equal(brokerOf(world.node('node-0')).mqtt.retained.get('light'), undefined)
          assert.deepEqual(received(), ['writer-1', ''])
        })

      it('is a message that has replaced the old one, without a deletion before it', async () => {
        await duringOutage(() => {
          writer.publish('other', 0, { retain: true, isEmpty: true })
          writer.publish('light', 0, { retain: true })
        })
        assert.deepEqual(received(), ['writer-1', 'writer-3'])
      })
    })
  for (const isIndexShared of [false, true])
    describe(`after a forward that is older than the tombstones, on ${isIndexShared ? 'a worker without' : 'a node with'} an index`, () => {
      beforeEach(() => start(isIndexShared))

      for (const qos of [0, 1] as const)
        it(`is a single deletion if that has followed at QoS ${qos}`, async () => {
          await duringOutage(() => {
            writer.publish('light', 1, { retain: true })
            writer.publish('light', qos, { retain: true, isEmpty: true })
          })
          assert.deepEqual(received(), ['writer-1', ''])
        })

      it('is that message if it is still stored', async () => {
        await duringOutage(() => writer.publish('light', 1, { retain: true }))
        assert.deepEqual(received(), ['writer-1'])
      })
    })

  describe('after a queued message that is older than the tombstones', () => {
    let watcher: SimClient

    async function whileOffline(act: () => unknown, nodes = 3): Promise<void> {
      world = await ClusterWorld.start(1, { nodes, retained: { retainedTombstoneTtlMs: TOMBSTONE_TTL_MS } })
      await world.clock.advance(20_000)
      watcher = await world.subscribe('watcher', 'node-0', 'light')
      writer = await world.connect('writer', nodes === 1 ? 'node-0' : 'node-1')
      watcher.dropConnection(false)
      await world.clock.advance(5000)
      writer.publish('light', 1, { retain: true })
      await act()
      await world.clock.advance(FORGET_MS)
    }

    async function reconnect(): Promise<void> {
      watcher.connect('node-0')
      await world.clock.advance(20_000)
    }

    for (const qos of [0, 1] as const)
      it(`is a single deletion if that has followed at QoS ${qos}`, async () => {
        await whileOffline(() => writer.publish('light', qos, { retain: true, isEmpty: true }))
        await reconnect()
        assert.deepEqual(received(), ['writer-1', ''])
      })

    it('is a deletion on a single node too', async () => {
      await whileOffline(() => writer.publish('light', 0, { retain: true, isEmpty: true }), 1)
      await reconnect()
      assert.deepEqual(received(), ['writer-1', ''])
    })

    it('is that message if it is still stored', async () => {
      await whileOffline(() => writer.publish('other', 1, { retain: true, isEmpty: true }))
      await reconnect()
      assert.deepEqual(received(), ['writer-1'])
    })

    it('is a deletion before the next sweep, although a node has started with an expired tombstone', async () => {
      await whileOffline(async () => {
        writer.publish('light', 0, { retain: true, isEmpty: true })
        await world.clock.advance(5000)
        world.node('node-2').shouldRestart = false
        world.node('node-2').crash('killed by the test')
      })
      await world.clock.advance(61_000 - (world.clock.wallNow() % 60_000))
      world.node('node-2').boot()
      await world.clock.advance(15_000)
      await reconnect()
      assert.deepEqual(received(), ['writer-1', ''])
    })
  })

  describe('after a queued message that its node has missed, and has got through a failover while alone', () => {
    const LONE_WAIT_MS = 600_000

    async function failOver(isDeleted: boolean, workers: number, whileAway?: () => unknown): Promise<void> {
      const retained = { retainedTombstoneTtlMs: TOMBSTONE_TTL_MS }
      world = await ClusterWorld.start(2, { nodes: 2, workers, retained })
      await world.clock.advance(20_000)
      const watcher = await world.subscribe('watcher', 'node-1', 'light')
      writer = await world.connect('writer', 'node-1')
      watcher.dropConnection(false)
      await world.clock.advance(5000)
      // The session's replica gets the message before the crash, but the indexes on that machine do not.
      const survivors = world.nodes.filter(({ nodeId }) => nodeId.startsWith('node-0'))
      for (const node of survivors) mock.method(brokerOf(node).mqtt.retained, 'apply', () => false)
      writer.publish('light', 1, { retain: true })
      await world.clock.advance(100)
      if (isDeleted) writer.publish('light', 0, { retain: true, isEmpty: true })
      await world.clock.advance(100)
      for (const node of world.nodes) {
        node.shouldRestart = false
        node.crash('killed by the test')
      }
      await world.clock.advance(FORGET_MS)
      for (const node of survivors) node.boot()
      await advanceUntil(world, () => world.holdersOf('watcher').length > 0)
      await whileAway?.()
      await world.connect('watcher', 'node-0')
      await world.clock.advance(20_000)
    }

    async function restartFailedNode(): Promise<void> {
      for (const node of world.nodes) if (node.nodeId.startsWith('node-1')) node.boot()
      await world.clock.advance(30_000)
    }

    for (const workers of [1, 2]) {
      it(`is that message if the failed node returns with it (workers: ${workers})`, async () => {
        await failOver(false, workers)
        await restartFailedNode()
        assert.notEqual(brokerOf(world.node('node-0')).mqtt.retained.get('light'), undefined)
        assert.deepEqual(received(), ['writer-1'])
      })

      it(`is a single deletion if the failed node has deleted it (workers: ${workers})`, async () => {
        await failOver(true, workers)
        await restartFailedNode()
        assert.deepEqual(received(), ['writer-1', ''])
      })

      it(`is a deletion after ten minutes if the failed node never returns (workers: ${workers})`, async () => {
        await failOver(true, workers)
        await world.clock.advance(LONE_WAIT_MS)
        assert.deepEqual(received(), ['writer-1', ''])
      })

      it(`is a deletion without that wait if its node remembers deleting it (workers: ${workers})`, async () => {
        await failOver(false, workers, async () => {
          const deleter = await world.connect('deleter', 'node-0')
          deleter.publish('light', 0, { retain: true, isEmpty: true })
          await world.clock.advance(FORGET_MS)
        })
        assert.deepEqual(received(), ['writer-1', ''])
      })

      for (const lateMs of [0, 120_000])
        it(`is that message again if the failed node returns ${lateMs} ms after the deletion (workers: ${workers})`, async () => {
          await failOver(false, workers)
          await world.clock.advance(LONE_WAIT_MS + lateMs)
          await restartFailedNode()
          assert.deepEqual(received(), ['writer-1', '', 'writer-1'])
        })
    }
  })

  it('is a deletion without waiting for the next sweep, if a peer still has an expired tombstone', async () => {
    await start()
    writer.publish('light', 1, { retain: true })
    await world.clock.advance(5000)
    setLinks('block')
    await world.clock.advance(20_000)
    writer.publish('light', 0, { retain: true, isEmpty: true })
    await world.clock.advance(FORGET_MS)
    const { mqtt } = brokerOf(world.node('node-1'))
    await world.clock.advance(61_000 - (world.clock.wallNow() % 60_000))
    writer.publish('other', 0, { retain: true, isEmpty: true })
    await world.clock.advance(TOMBSTONE_TTL_MS + 1000)
    assert.equal(mqtt.retained.tombstones.size, 1)
    setLinks('unblock')
    await world.clock.advance(40_000)
    assert.deepEqual(received(), ['writer-1', ''])
  })

  for (const isDeleted of [true, false])
    it(`is the stored one if a reader sends its source a ${isDeleted ? 'deleted' : 'current'} message from a time that no node covers`, async () => {
      await start(true)
      const newcomer = await world.connect('newcomer', 'node-0.w1')
      for (const nodeId of ['node-0', 'node-1']) setLinks('block', nodeId)
      await world.clock.advance(20_000)
      writer.publish('light', 1, { retain: true })
      if (isDeleted) writer.publish('light', 0, { retain: true, isEmpty: true })
      await world.clock.advance(FORGET_MS)
      for (const nodeId of ['node-0', 'node-1']) setLinks('unblock', nodeId)
      for (let step = 0; step < 400 && received().length === 0; step++) await world.clock.advance(100)
      // Before a read, the reader sends its source the messages that it has delivered.
      newcomer.subscribe({ filter: 'light', qos: 1, barrier: 'all' })
      await world.clock.advance(40_000)
      for (const nodeId of ['node-0', 'node-1', 'node-2'])
        assert.equal(
          brokerOf(world.node(nodeId)).mqtt.retained.match('light').length,
          isDeleted ? 0 : 1,
          nodeId,
        )
      assert.deepEqual(received(), isDeleted ? ['writer-1', ''] : ['writer-1'])
    })

  for (const isReceiverDown of [false, true])
    it(`stays a deletion if an outbox delivers the deleted message after a long outage of ${isReceiverDown ? 'all nodes' : 'its node'}`, async () => {
      await start()
      await world.subscribe('remote', 'node-2', 'light')
      const eraser = await world.connect('eraser', 'node-2')
      world.conditions.block('node-1', 'node-0')
      writer.publish('light', 1, { retain: true })
      await world.clock.advance(1500)
      eraser.publish('light', 1, { retain: true, isEmpty: true })
      await world.clock.advance(25_000)
      const down = isReceiverDown ? world.nodes : [world.node('node-1')]
      for (const node of down) {
        node.shouldRestart = false
        node.crash('killed by the test')
      }
      await world.clock.advance(FORGET_MS)
      world.conditions.unblock('node-1', 'node-0')
      for (const node of down) node.boot()
      await world.clock.advance(60_000)
      for (const node of world.nodes)
        assert.equal(brokerOf(node).mqtt.retained.get('light')?.topic, undefined, node.nodeId)
      assert.deepEqual(received(), ['', 'writer-1', ''])
      assert.deepEqual(world.receivedBy('remote'), ['writer-1', ''])
    })

  for (const isDeletedLast of [true, false])
    it(`is the stored one if a restarted reader hands over a message from ${isDeletedLast ? 'before' : 'after'} a dropped tombstone`, async () => {
      await start(true)
      await world.subscribe('local', 'node-1', 'light')
      const onReader = await world.connect('other', 'node-1.w1')
      // The source's coverage ends when it loses a link.
      world.node('node-2').shouldRestart = false
      world.node('node-2').crash('killed by the test')
      const writes = [
        () => onReader.publish('light', 1, { retain: true }),
        () => writer.publish('light', 1, { retain: true, isEmpty: true }),
      ]
      for (const write of isDeletedLast ? writes : writes.toReversed()) {
        write()
        await world.clock.advance(500)
      }
      for (const client of [writer, onReader]) client.disableReconnect()
      const workers = ['node-1', 'node-0', 'node-2'].flatMap(id => [world.node(id), world.node(`${id}.w1`)])
      for (const worker of workers) {
        worker.shouldRestart = false
        worker.crash('killed by the test')
      }
      await world.clock.advance(FORGET_MS)
      for (const worker of workers.slice(0, 2)) worker.boot()
      await world.clock.advance(30_000)
      for (const worker of workers.slice(2)) worker.boot()
      await world.clock.advance(40_000)
      const { retained } = brokerOf(world.node('node-1')).mqtt
      assert.equal(retained.match('light').length, isDeletedLast ? 0 : 1)
      assert.equal(world.receivedBy('local').at(-1), isDeletedLast ? '' : 'other-1')
    })

  /** The others get the message from node 1's outbox, after it has dropped the tombstone. The deletion's forward is lost. */
  async function deleteDuringPartition({ isForgotten }: { isForgotten: boolean }): Promise<void> {
    setLinks('block', 'node-1')
    await world.clock.advance(20_000)
    writer.publish('light', 1, { retain: true })
    writer.publish('light', 0, { retain: true, isEmpty: true })
    await world.clock.advance(FORGET_MS)
    if (isForgotten)
      for (const node of world.nodes) brokerOf(node).mqtt.retained.tombstones.expireDropped(Infinity)
    setLinks('unblock', 'node-1')
  }

  it('is a deletion whose tombstone is gone, if a peer remembers it', async () => {
    await start()
    await world.subscribe('local', 'node-1', 'light')
    await deleteDuringPartition({ isForgotten: false })
    await world.clock.advance(40_000)
    for (const node of world.nodes) assert.equal(brokerOf(node).mqtt.retained.get('light'), undefined)
    assert.equal(world.receivedBy('local').at(-1), '')
    assert.deepEqual(received(), ['writer-1', ''])
  })

  for (const isPeerDown of [false, true])
    it(`is a remembered deletion that is swept before its repeat${isPeerDown ? ', while a node is down' : ''}`, async () => {
      await start()
      const { retained } = brokerOf(world.node('node-0')).mqtt
      await deleteDuringPartition({ isForgotten: false })
      for (let step = 0; step < 4000 && retained.tombstones.size === 0; step++) await world.clock.advance(10)
      assert.equal(retained.tombstones.size, 1)
      assert.deepEqual(received(), ['writer-1'])
      retained.sweep()
      if (isPeerDown) {
        world.node('node-2').shouldRestart = false
        world.node('node-2').crash('killed by the test')
      }
      await world.clock.advance(40_000)
      assert.deepEqual(received(), ['writer-1', ''])
    })

  it('is a deleted message that has returned after its tombstone', async () => {
    await start()
    await world.subscribe('local', 'node-1', 'light')
    await deleteDuringPartition({ isForgotten: true })
    await world.clock.advance(40_000)
    assert.notEqual(brokerOf(world.node('node-1')).mqtt.retained.get('light'), undefined)
    assert.deepEqual(world.receivedBy('local'), ['writer-1', '', 'writer-1'])
    assert.deepEqual(received(), ['writer-1'])
  })

  for (const readMs of [0, 3000])
    it(`is a returned message although the session migrates before its repeat, whose read takes ${readMs} ms`, async () => {
      await start()
      const local = await world.subscribe('local', 'node-1', 'light')
      const { retained } = brokerOf(world.node('node-1')).mqtt
      await deleteDuringPartition({ isForgotten: true })
      for (let step = 0; step < 4000 && retained.get('light') === undefined; step++)
        await world.clock.advance(10)
      assert.deepEqual(world.receivedBy('local'), ['writer-1', ''])
      const complete = retained.complete.bind(retained)
      if (readMs > 0)
        retained.complete = (...args) => void world.clock.schedule(readMs, () => complete(...args))
      local.disconnect()
      await world.connect('local', 'node-2')
      await world.clock.advance(40_000)
      assert.deepEqual(world.holdersOf('local'), ['node-2'])
      assert.deepEqual(world.receivedBy('local'), ['writer-1', '', 'writer-1'])
    })

  it('is the stored one after a publisher has retransmitted an older QoS 2 write to a restarted worker without an index', async () => {
    world = await ClusterWorld.start(1, { workers: 2, retained: { isIndexShared: true } })
    await world.clock.advance(20_000)
    await world.subscribe('watcher', 'node-1', 'light')
    writer = await world.connect('writer', 'node-0.w1')
    const other = await world.connect('other', 'node-2')
    world.conditions.block('node-0.w1', 'node-1')
    writer.publish('light', 2, { retain: true })
    await world.clock.advance(100)
    writer.dropConnection(false)
    other.publish('light', 1, { retain: true })
    world.node('node-0.w1').crash('killed by the test')
    world.conditions.unblock('node-0.w1', 'node-1')
    await world.clock.advance(15_000)
    writer.connect('node-0.w1')
    await world.clock.advance(15_000)
    assert.deepEqual(received(), ['other-1', 'writer-1', 'other-1'])
  })

  for (const qos of [0, 1] as const)
    it(`is a single deletion at QoS ${qos} that reached the source of a worker without an index before the deleted message`, async () => {
      await start(true)
      const cutLinks = (change: 'block' | 'unblock'): void => {
        for (const inside of ['node-0', 'node-0.w1']) {
          world.conditions[change](inside, 'node-1')
          world.conditions[change]('node-1', inside)
        }
      }
      cutLinks('block')
      await world.clock.advance(20_000)
      writer.publish('light', 1, { retain: true })
      writer.publish('light', qos, { retain: true, isEmpty: true })
      await world.clock.advance(6000)
      assert.equal(brokerOf(world.node('node-0')).mqtt.retained.entryOf('light')?.payload.length, 0)
      cutLinks('unblock')
      await world.clock.advance(40_000)
      assert.deepEqual(received(), ['writer-1', ''])
    })

  describe('on a worker without an index that has restarted since a newer write', () => {
    let other: SimClient

    beforeEach(async () => {
      world = await ClusterWorld.start(1, { workers: 2, retained: { isIndexShared: true } })
      await world.clock.advance(20_000)
      await world.subscribe('watcher', 'node-0.w1', 'light')
      writer = await world.connect('writer', 'node-1')
      other = await world.connect('other', 'node-2')
      world.conditions.block('node-1', 'node-0.w1')
      await world.clock.advance(20_000)
      writer.publish('light', 1, { retain: true })
      await world.clock.advance(5000)
    })

    async function restartAndForward(): Promise<void> {
      await world.clock.advance(40_000)
      world.node('node-0.w1').crash('killed by the test')
      await world.clock.advance(30_000)
      world.conditions.unblock('node-1', 'node-0.w1')
      await world.clock.advance(40_000)
      assert.notEqual(brokerOf(world.node('node-0.w1')).mqtt.retained.sharing?.view, undefined)
    }

    for (const [kind, payload, more] of [
      ['message', 'other-1', {}],
      ['large message', 'other-1', { isLarge: true }],
      ['deletion', '', { isEmpty: true }],
    ] as const)
      it(`is the stored ${kind}, although an old forward arrives after it`, async () => {
        other.publish('light', 1, { retain: true, ...more })
        await restartAndForward()
        assert.deepEqual(received(), [payload, 'writer-1', payload])
      })

    it('is not repeated if it follows among the old forwards', async () => {
      writer.publish('light', 1, { retain: true })
      await restartAndForward()
      assert.deepEqual(received(), ['writer-1', 'writer-2'])
    })
  })
})
