import assert from 'node:assert/strict'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { advanceUntil, brokerOf } from '../../regressions/support.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

const DRAIN = { ratePerSecond: 1000, isForced: false }
/** A tail that is deferred sends one message per frame, so this takes about a minute at `FRAME_MS`. */
const COUNT = 60
const FRAME_MS = 1000

describe('A node that stops while a long backlog migrates', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let broker: BrokerNode
  let frameMs: number

  const queued = (): number => broker.mqtt.sessions.held.get('backend')?.queuedCount ?? 0

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    broker = brokerOf(world.node('node-0'))
    ;(await world.subscribe('backend', 'node-0', 'up')).disconnect()
    const publisher = await world.connect('p', 'node-1')
    for (let count = 0; count < COUNT; count++) {
      publisher.publish('up', 1)
      await world.clock.advance(2)
    }
    await advanceUntil(world, () => queued() === COUNT)
    frameMs = FRAME_MS
    for (const nodeId of ['node-1', 'node-2']) slowDownTails(brokerOf(world.node(nodeId)))
  })

  function slowDownTails({ mqtt: { sessions } }: BrokerNode): void {
    const take = sessions.tails.take.bind(sessions.tails)
    let takenAtMs = world.clock.now()
    sessions.tails.take = (...frame) => {
      if (world.clock.now() - takenAtMs < frameMs) return 'later'
      takenAtMs = world.clock.now()
      return take(...frame)
    }
  }

  /** Returns the messages that the node still has when `stopping` resolves. */
  async function leftAfter(stopping: Promise<unknown>, withinMs = 120_000): Promise<number | undefined> {
    let left: number | undefined
    void stopping.then(() => (left = queued()))
    for (let ms = 0; ms < withinMs && left === undefined; ms += 1000) await world.clock.advance(1000)
    return left
  }

  it('waits beyond the default timeout, and reports the messages that are left', async () => {
    const draining = broker.control.drainWithin(DRAIN, undefined)
    await world.clock.advance(10_000)
    assert.equal(broker.control.drainStatus().waitingFor, `${queued()} queued messages to migrate`)
    assert.equal(await leftAfter(draining), 0)
  })

  it('waits for the backlog although another node is down', async () => {
    world.node('node-2').shouldRestart = false
    world.node('node-2').crash('test')
    await world.clock.advance(20_000)
    assert.equal(await leftAfter(broker.control.drainWithin(DRAIN, undefined)), 0)
  })

  it('waits for the backlog of a client that has moved, even if it keeps its offline sessions', async () => {
    await world.connect('backend', 'node-1')
    await world.clock.advance(3000)
    const keeping = broker.control.drainWithin({ ...DRAIN, offlineSessions: 'keep' }, undefined)
    assert.equal(await leftAfter(keeping), 0)
  })

  it('does not wait for a backlog that has stalled', async () => {
    const draining = broker.control.drainWithin(DRAIN, undefined)
    await world.clock.advance(10_000)
    frameMs = Infinity
    assert((await leftAfter(draining, 22_000))! > 0)
  })
})
