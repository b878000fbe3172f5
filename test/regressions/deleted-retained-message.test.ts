import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const TOMBSTONE_TTL_MS = 10_000
const SWEEP_INTERVAL_MS = 60_000
const clean = { cleanStart: true, expirySeconds: 0 }

describe('A retained message stays deleted after the long absence of its node, if the other node received it', () => {
  let world: ClusterWorld
  let absent: SimNode
  let joining: SimNode
  let writer: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { nodes: 2, retained: { retainedTombstoneTtlMs: TOMBSTONE_TTL_MS } })
    absent = world.node('node-0')
    joining = world.node('node-1')
    joining.shouldRestart = absent.shouldRestart = false
    joining.crash('killed by the test')
    await world.clock.advance(15_000)
    writer = await world.connect('writer', 'node-0', clean)
    writer.disableReconnect()
    writer.publish('kept', 0, { retain: true })
  })

  async function publishWhileJoining(): Promise<void> {
    writer.publish('deleted', 1, { retain: true })
    await advanceUntil(world, () => brokerOf(joining).mqtt.retained.get('deleted') !== undefined, 1)
    assert.equal(joining.isReady, false)
  }

  async function deleteDuringAbsence(): Promise<void> {
    absent.crash('killed by the test')
    // The deletion must not reach the absent node through an outbox.
    await advanceUntil(
      world,
      () => joining.isReady && brokerOf(joining).coordinator.members.length === 1,
      100,
    )
    const eraser = await world.connect('eraser', 'node-1', clean)
    eraser.publish('deleted', 1, { retain: true, isEmpty: true })
    await world.clock.advance(TOMBSTONE_TTL_MS + SWEEP_INTERVAL_MS)
    assert.equal(brokerOf(joining).mqtt.retained.entryOf('deleted'), undefined)
    brokerOf(joining).mqtt.retained.tombstones.expireDropped(Infinity) // only the coverage may show the deletion

    absent.boot()
    await world.clock.advance(20_000)
    for (const node of world.nodes) {
      const topics = brokerOf(node)
        .mqtt.retained.match('#')
        .map(({ topic }) => topic)
      assert.deepEqual(topics, ['kept'], node.nodeId)
    }
  }

  it('during its first comparison', async () => {
    world.conditions.slow('node-1', 'node-0', 100)
    joining.boot()
    await advanceUntil(world, () => joining.broker?.retainedReplication.progress !== undefined)
    await publishWhileJoining()
    await advanceUntil(world, () => joining.isReady)
    await deleteDuringAbsence()
  })

  it('after its first comparison, but before it served clients', async () => {
    joining.boot()
    await advanceUntil(world, () => joining.broker?.interest.missing.length === 1, 1)
    const { departures } = brokerOf(joining).mqtt.sessions
    departures.isVerifying = true // keeps the node from serving
    await world.clock.advance(1000)
    await publishWhileJoining()
    departures.isVerifying = false
    await deleteDuringAbsence()
  })
})
