import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

for (const hasTail of [true, false])
  describe(`A retained write that reaches a migrated session’s new node ${hasTail ? 'before' : 'after'} the tail has ended`, () => {
    let world: ClusterWorld
    let watcher: SimClient
    let writer: SimClient
    const received = (): string[] => world.receivedBy('watcher')

    /** The new owner stores no write until the session has sent its queue. A stalled link keeps the migration tail open. */
    async function migrateAfter(publish: () => Promise<void>, delayMs = 5000): Promise<void> {
      const apply = mock.method(brokerOf(world.node('node-1')).mqtt.retained, 'apply', () => false)
      await publish()
      if (hasTail) world.conditions.block('node-2', 'node-0')
      watcher.dropConnection(false)
      watcher.connect('node-1')
      await advanceUntil(world, () => watcher.isConnected)
      await world.clock.advance(hasTail ? 200 : delayMs)
      const session = brokerOf(world.node('node-1')).mqtt.sessions.held.get('watcher')
      assert.equal(session?.tails.length, hasTail ? 1 : 0)
      apply.mock.restore()
      await advanceUntil(
        world,
        () => brokerOf(world.node('node-1')).mqtt.retained.entryOf('light')?.stamp.time === storedTime(),
      )
      if (hasTail) world.conditions.unblock('node-2', 'node-0')
      await world.clock.advance(20_000)
    }

    const storedTime = () => brokerOf(world.node('node-2')).mqtt.retained.entryOf('light')?.stamp.time

    async function write(qos: 0 | 1, isEmpty = false): Promise<void> {
      assert.ok(writer.publish('light', qos, { retain: true, isEmpty }))
      await world.clock.advance(5000)
    }

    beforeEach(async () => {
      world = await ClusterWorld.start(1, { retained: {} })
      await world.clock.advance(20_000)
      watcher = await world.subscribe('watcher', 'node-0', 'light')
      writer = await world.connect('writer', 'node-2')
    })

    for (const isEmpty of [false, true])
      it(`follows an older queued message if it is a QoS 0 ${isEmpty ? 'deletion' : 'message'}`, async () => {
        watcher.dropConnection(false)
        await world.clock.advance(1000)
        await write(1)
        await migrateAfter(() => write(0, isEmpty))
        assert.deepEqual(received(), ['writer-1', isEmpty ? '' : 'writer-2'])
      })

    if (!hasTail)
      it('follows an older queued message even if it is more than a minute late', async () => {
        watcher.dropConnection(false)
        await world.clock.advance(1000)
        await write(1)
        await migrateAfter(() => write(0), 90_000)
        assert.deepEqual(received(), ['writer-1', 'writer-2'])
      })

    it('follows an older queued message if the previous owner has not queued it at QoS 1', async () => {
      watcher.dropConnection(false)
      await world.clock.advance(1000)
      await write(1)
      const session = brokerOf(world.node('node-0')).mqtt.sessions.held.get('watcher')
      assert.ok(session)
      await migrateAfter(async () => {
        const deliver = mock.method(session, 'deliver', () => undefined)
        await write(1)
        deliver.mock.restore()
      })
      assert.deepEqual(received(), ['writer-1', 'writer-2'])
    })

    it('is not repeated if the queue has brought it', async () => {
      watcher.dropConnection(false)
      await world.clock.advance(1000)
      await write(1)
      await migrateAfter(() => write(1))
      assert.deepEqual(received(), ['writer-1', 'writer-2'])
    })

    it('is not repeated if the client has received it from the previous owner', async () => {
      await write(1)
      await migrateAfter(() => write(0))
      assert.deepEqual(received(), ['writer-1', 'writer-2'])
    })
  })
