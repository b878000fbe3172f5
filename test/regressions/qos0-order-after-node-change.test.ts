import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const CLEAN = { cleanStart: true, expirySeconds: 0 }

describe('QoS 0 messages on a stalled link, when their publisher changes nodes', () => {
  let world: ClusterWorld
  let gateway: SimClient

  /** The gateway's first two messages stay on the link from node-0 to the reader's node for `stallMs`. */
  async function stall(
    stallMs: number,
    profile: Partial<ClientProfile>,
    readerNode = 'node-2',
  ): Promise<void> {
    world = await ClusterWorld.start(1)
    await world.subscribe('reader', readerNode, 't')
    gateway = await world.connect('gateway', 'node-0', profile)
    world.conditions.block('node-0', readerNode)
    world.clock.schedule(stallMs, () => world.conditions.unblock('node-0', readerNode))
    await publish()
    await publish()
  }

  async function publish(client = gateway): Promise<void> {
    assert.ok(client.publish('t', 0))
    await world.clock.advance(10)
  }

  /** Returns the time that the CONNECT took. */
  async function moveTo(nodeId: string, client = gateway): Promise<number> {
    client.dropConnection(false)
    await world.clock.advance(200) // long enough for a clean session's record to be deleted
    const startMs = world.clock.now()
    client.connect(nodeId)
    await advanceUntil(world, () => client.isConnected)
    return world.clock.now() - startMs
  }

  async function received(): Promise<string[]> {
    await world.clock.advance(5000)
    return world.receivedBy('reader')
  }

  for (const [kind, profile] of [
    ['clean', CLEAN],
    ['persistent', {}],
  ] as const) {
    it(`arrive before the later ones of a ${kind} session after a short stall`, async () => {
      await stall(800, profile)
      await moveTo('node-1')
      await publish()
      assert.deepEqual(await received(), ['gateway-1', 'gateway-2', 'gateway-3'])
    })

    it(`are dropped after a long stall, which delays a ${kind} session by less than two seconds`, async () => {
      await stall(4000, profile)
      assert.ok((await moveTo('node-1')) < 2000)
      await publish()
      assert.deepEqual(await received(), ['gateway-3'])
      assert.equal(brokerOf(world.node('node-2')).forwarder.receiver.stats.overtaken, 2)

      await publish(await world.connect('other', 'node-0'))
      assert.deepEqual(await received(), ['gateway-3', 'other-1'])
    })
  }

  it('are dropped after a long stall if the publisher moves to the node of the subscriber', async () => {
    await stall(2500, CLEAN, 'node-1')
    await moveTo('node-1')
    await publish()
    assert.deepEqual(await received(), ['gateway-3'])
  })

  it('arrive first if the publisher has reconnected to its old node in between', async () => {
    await stall(1200, CLEAN)
    assert.ok((await moveTo('node-0')) < 100)
    await moveTo('node-1')
    await publish()
    assert.deepEqual(await received(), ['gateway-1', 'gateway-2', 'gateway-3'])
  })

  it('are kept if the publisher does not return, or another client moves, which does not wait', async () => {
    await stall(4000, CLEAN)
    gateway.dropConnection(false)
    assert.ok((await moveTo('node-1', await world.connect('other', 'node-0', CLEAN))) < 100)
    assert.deepEqual(await received(), ['gateway-1', 'gateway-2'])
  })

  it('no longer keep the record of a clean session once they have arrived', async () => {
    await stall(1000, CLEAN)
    gateway.dropConnection(false)
    await received()
    world.node('node-0').crash('killed by the test')
    assert.ok((await moveTo('node-1')) < 100)
  })
})
