import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { until } from '../contract/harness.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const FSYNC_MS = 10
const CLEAN = { cleanStart: true, expirySeconds: 0 }

for (const [title, nodes, idleFsyncsMax] of [
  ['A single node', 1, 1],
  // The disk watchdog probes every six seconds.
  ['A replicated node', 3, 4],
] as const)
  describe(`${title} whose fsync takes 10 ms`, function () {
    this.timeout(120_000)
    let world: ClusterWorld
    let publisher: SimClient
    let fsyncs: number

    beforeEach(async () => {
      world = await ClusterWorld.start(nodes, { nodes, hasAtomicWrites: true })
      publisher = await world.connect('publisher', 'node-0', CLEAN)
      fsyncs = 0
      world.node('node-0').disk.nextWriteMs = () => {
        fsyncs++
        return FSYNC_MS
      }
    })

    /** Returns the time until the PUBACK. */
    async function publish(topic: string): Promise<number> {
      const startMs = world.clock.now()
      publisher.publish(topic, 1)
      await until(world.clock, 'the PUBACK', () => publisher.outstanding === 0, 5000, 0.25)
      return world.clock.now() - startMs
    }

    async function repeat(count: number, intervalMs: number, action: () => unknown): Promise<void> {
      for (let done = 0; done < count; done++) {
        action()
        await world.clock.advance(intervalMs)
      }
    }

    it('seldom syncs while it is idle', async () => {
      // The node saves the revision of the last claim within ten seconds.
      await world.clock.advance(10_000)
      fsyncs = 0
      await world.clock.advance(20_000)
      assert.ok(fsyncs <= idleFsyncsMax, `${fsyncs} fsyncs`)
    })

    it('does not sync for messages to a clean session, nor for QoS 0 messages to a persistent one', async () => {
      await world.subscribe('persistent', 'node-0', 'at-most-once')
      await world.subscribe('clean', 'node-0', 'at-least-once', CLEAN)
      await world.clock.advance(3000)
      fsyncs = 0
      await repeat(
        50,
        20,
        () => publisher.publish('at-most-once', 0) && publisher.publish('at-least-once', 1),
      )
      assert.deepEqual([world.receivedBy('persistent').length, world.receivedBy('clean').length], [50, 50])
      assert.equal(fsyncs, 0)
    })

    it('syncs a stream of retained QoS 0 messages at most 20 times per second', async () => {
      await repeat(200, 5, () => publisher.publish('state', 0, { retain: true }))
      assert.ok(fsyncs > 0 && fsyncs <= 21, `${fsyncs} fsyncs`)
    })

    it('does not delay a PUBACK for a retained QoS 0 message before it', async () => {
      ;(await world.subscribe('offline', 'node-0', 'stored')).disconnect()
      await world.clock.advance(200)
      publisher.publish('state', 0, { retain: true })
      await world.clock.advance(2)
      assert.ok((await publish('stored')) < 1.5 * FSYNC_MS)
    })

    it('does not delay a PUBACK for the deletion of a delivered message', async () => {
      ;(await world.subscribe('offline', 'node-0', 'stored')).disconnect()
      const online = await world.subscribe('online', 'node-0', 'delivered')
      online.setStalled(true)
      await publish('delivered')
      await world.clock.advance(200)
      online.setStalled(false)
      await world.clock.advance(2)
      assert.ok((await publish('stored')) < 1.5 * FSYNC_MS)
    })
  })
