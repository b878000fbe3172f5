import assert from 'node:assert/strict'
import { ClusterWorld, READY_MS } from '../support/cluster-world.ts'

const WILL_DELAY_SECONDS = 40
/** A wait after a crash, long enough for another node to resume the session or, without replication, replace it on a Clean Start. */
const DOWN_MS = 15_000

describe('A node that returns after its session was taken over and the coordination store was restored from a backup', function () {
  this.timeout(180_000)

  for (const [replicationFactor, takeover] of [
    [2, 'resumed after a failover'],
    [1, 'replaced by a Clean Start without replication'],
  ] as const) {
    for (const [backup, returnMs] of [
      ['before', 0],
      ['before', 100],
      ['before', READY_MS],
      ['after', READY_MS],
    ] as const) {
      it(`neither reclaims the session nor publishes its will (${takeover}, backup taken ${backup} that, return ${returnMs} ms after the restore)`, async () => {
        const world = await ClusterWorld.start(replicationFactor)
        const home = world.node('node-0')
        await world.subscribe('observer', 'node-1', 'w/#')
        const old = await world.subscribe('device', 'node-0', 'devices/7/#', {
          willDelaySeconds: WILL_DELAY_SECONDS,
        })
        if (backup === 'before') world.backUpStore()
        home.shouldRestart = false
        home.crash('killed by the test')
        old.dropConnection(false)
        await world.clock.advance(DOWN_MS)
        const device = await world.subscribe('device', 'node-2', 'devices/7/#', {
          cleanStart: replicationFactor === 1,
        })
        await world.clock.advance(2000)
        assert.deepEqual(world.holdersOf('device'), ['node-2'])
        const connection = world.history.connections.at(-1)
        const wills = world.receivedBy('observer')
        // Clean Start ends the old session, which publishes its will once. Resuming the session cancels the will.
        assert.equal(wills.length, replicationFactor === 1 ? 1 : 0)
        if (backup === 'after') world.backUpStore()

        world.replaceStore('backup')
        await world.clock.advance(returnMs)
        home.shouldRestart = true
        home.boot()
        await world.clock.advance(WILL_DELAY_SECONDS * 1000 + 2 * READY_MS)

        assert.ok(home.isReady)
        assert.deepEqual(world.holdersOf('device'), ['node-2'])
        assert.deepEqual([device.isConnected, connection?.closedMs], [true, undefined])
        assert.deepEqual(world.receivedBy('observer'), wills)
        const publisher = await world.connect('backend', 'node-0')
        publisher.publish('devices/7/command', 1)
        publisher.publish('w/probe', 1)
        await world.clock.advance(1000)
        assert.deepEqual(world.receivedBy('device'), ['backend-1'])
        assert.deepEqual(world.receivedBy('observer'), [...wills, 'backend-2'])
        assert.deepEqual(world.uncaughtErrors, [])
      })
    }
  }
})
