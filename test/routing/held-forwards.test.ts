import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { Acceptance, BackPressure, HeldPublisher } from '../../core/ports/routing.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

class Publisher extends CountedAcceptance implements HeldPublisher {
  held = 0

  hold(): void {
    this.held++
  }

  releaseHold(): void {
    this.held--
  }
}

/** Back-pressure stub: either all subscribers are slow or none is. */
class Subscribers implements BackPressure {
  isDue = true
  #held: HeldPublisher[] = []

  hold(publisher: HeldPublisher): void {
    publisher.hold([])
    this.#held.push(publisher)
  }

  catchUp(): void {
    this.isDue = false
    for (const publisher of this.#held.splice(0)) publisher.releaseHold([])
  }
}

describe('a publisher whose message goes to a slow subscriber on another node', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode
  let subscribers: Subscribers
  let publisher: Publisher

  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    a.know(b)
    b.know(a)
    subscribers = new Subscribers()
    b.forwarder.receiver.backPressure = subscribers
    publisher = new Publisher()
    await clock.advance(200)
  })

  it('is paused until the subscriber catches up, although the other node accepts the message at once', async () => {
    const other = new Publisher()
    a.forwarder.forward('b', publication('1', 1), publisher)
    await clock.advance(10)
    assert.deepEqual([publisher.outstanding, publisher.held], [0, 1])
    subscribers.isDue = false
    a.forwarder.forward('b', publication('2', 1), other)
    await clock.advance(3000)
    assert.deepEqual([other.outstanding, other.held, publisher.held], [0, 0, 1])
    assert.equal(a.forwarder.stats.lateness, 0)
    subscribers.catchUp()
    await clock.advance(10)
    assert.equal(publisher.held, 0)
  })

  it('is resumed when the link is lost, or after a timeout if the other node never sends the GO frame that ends the pause', async () => {
    a.forwarder.forward('b', publication('1', 1), publisher)
    await clock.advance(10)
    a.transport.disconnect('b')
    await clock.advance(1)
    assert.equal(publisher.held, 0)
    await clock.advance(1000)
    a.forwarder.forward('b', publication('2', 1), publisher)
    await clock.advance(10)
    assert.equal(publisher.held, 1)
    await clock.advance(15_000)
    assert.equal(publisher.held, 0)
  })

  it('is not paused for messages in an outbox; the replay of the outbox is paused instead', async () => {
    await b.kill()
    a.know()
    const count = limits.outboxWindowMessagesMax + 1000
    for (let i = 0; i < count; i++) a.forwarder.forward('b', publication(String(i), 1), publisher)
    await clock.advance(10)
    assert.equal(publisher.outstanding, 0)
    const reborn = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 3 })
    reborn.forwarder.receiver.backPressure = subscribers
    a.know(reborn)
    reborn.know(a)
    await clock.advance(5000)
    assert.ok(reborn.received.length > 0 && reborn.received.length <= limits.outboxWindowMessagesMax)
    assert.equal(publisher.held, 0)
    subscribers.catchUp()
    for (let i = 0; i < 10_000 && reborn.received.length < count; i++) await clock.advance(1)
    assert.equal(reborn.received.length, count)
  })

  it('has its waiting messages sent after the pause, even if the outbox has gone out of use meanwhile', async () => {
    let redispatch: Acceptance | undefined
    a.forwarder.onUndelivered((_node, _message, _target, handover) => {
      redispatch = handover
      handover?.expect()
    })
    const { queue } = a.forwarder.peers.byId.get('b')!
    queue.makeDurable()
    a.forwarder.forwardToGroup('b', publication('refused', 1), { group: 'g', filter: 't' }, undefined, 0)
    a.forwarder.forward('b', publication('first', 1), publisher)
    await clock.advance(10)
    queue.makeDurable()
    a.forwarder.forward('b', publication('second', 1), publisher)
    await clock.advance(10)
    redispatch?.settle()
    assert.deepEqual([queue.isDurable, b.received], [false, ['first']])

    subscribers.catchUp()
    await clock.advance(10)
    assert.deepEqual(b.received, ['first', 'second'])
  })
})
