import assert from 'node:assert/strict'
import { SINK_LIMITS } from '../../sim/world/sim-destination.ts'
import { ConnectorStage } from './connector-stage.ts'

describe('The client id of a publisher that is connected to a node other than the connector owner', function () {
  this.timeout(60_000)

  /** Publishes at QoS 0 and 1, and returns the client ids that the destination saw. */
  async function publishers(needsPublisher: boolean): Promise<unknown[]> {
    const stage = new ConnectorStage(2, SINK_LIMITS, 1)
    Object.assign(stage.destination, { needsPublisher })
    await stage.start()
    const publisher = await stage.publisher(stage.otherThan(stage.ownerOf('out')))
    publisher.publish('t/a', 0)
    await stage.send(1)
    await stage.pass(1)
    return stage.destination.stored.map(({ publisher }) => publisher)
  }

  it('reaches a sink', async () => {
    assert.deepEqual(await publishers(true), ['p', 'p'])
  })

  it('reaches a sink if a promoted replica forwards the message from the outbox of a failed node', async () => {
    const stage = new ConnectorStage(3)
    Object.assign(stage.destination, { needsPublisher: true })
    await stage.start()
    const owner = stage.ownerOf('out')
    const home = stage.world.nodes.find(node => node !== owner && node.broker?.replica?.at !== owner.nodeId)
    assert.ok(home)
    await stage.publisher(home)
    stage.world.conditions.block(home.nodeId, owner.nodeId)
    await stage.send(2)
    await stage.pass(3)
    assert.deepEqual(stage.received, [])
    home.loseMachine()
    stage.world.conditions.unblock(home.nodeId, owner.nodeId)
    await stage.pass(20)
    assert.deepEqual(
      stage.destination.stored.map(({ publisher }) => publisher),
      ['p', 'p'],
    )
  })

  it('is not forwarded while no connector needs it', async () => {
    assert.deepEqual(await publishers(false), [undefined, undefined])
  })
})
