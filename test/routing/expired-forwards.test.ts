import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

/** Keeps the frames that the node sends in transit, until the returned function is called. */
function stallLinks({ transport }: ForwardingNode): () => void {
  const send = transport.send.bind(transport)
  const inTransit: (() => boolean)[] = []
  transport.send = (nodeId, channel, frame) => {
    const copy = Uint8Array.from(frame)
    inTransit.push(() => send(nodeId, channel, copy))
    return true
  }
  return () => {
    transport.send = send
    for (const arrive of inTransit) arrive()
  }
}

describe('a message that has expired as a pending forward of a migrating publisher', () => {
  for (const newOwnerName of ['the subscriber’s node', 'a third node'])
    it(`is not delivered after later ones when its original leaves a stalled link, if the publisher moves to ${newOwnerName}`, async () => {
      const clock = new VirtualClock()
      const network = new FaultFreeMesh(clock)
      const oldOwner = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
      const receiver = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
      const third = new ForwardingNode({ network, clock, nodeId: 'c', incarnation: 3 })
      oldOwner.know(receiver)
      third.know(receiver)
      receiver.know(oldOwner, third)
      oldOwner.interested = ['b']
      await clock.advance(200)

      const resume = stallLinks(oldOwner)
      oldOwner.router.publish(publication('expires', 1, clock.wallNow() + 3000), new CountedAcceptance())
      oldOwner.router.publish(publication('later', 1), new CountedAcceptance())
      await clock.advance(4000)
      const reading = oldOwner.forwarder.pendingForwardsOf('p')
      await clock.advance(1)
      const forwards = (await reading) ?? []
      assert.equal(forwards.length, 2)
      const { forwarder, address } = newOwnerName === 'a third node' ? third : receiver
      forwarder.takeOver(address.nodeId, 'p', forwards, new CountedAcceptance())
      await clock.advance(50)
      assert.deepEqual(receiver.received, ['later'])

      resume()
      oldOwner.router.publish(publication('last', 1), new CountedAcceptance())
      await clock.advance(50)
      assert.deepEqual(receiver.received, ['later', 'last'])
    })
})
