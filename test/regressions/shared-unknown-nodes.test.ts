import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from '../routing/support/forwarding-node.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'

describe('A shared-subscription message that its only known node refuses', () => {
  for (const qos of [1, 2] as const)
    for (const holder of ['c', 'd', 'e'])
      it(`reaches the member on ${holder}, one of four nodes with unknown interest, at QoS ${qos}`, async () => {
        const clock = new VirtualClock()
        const network = new FaultFreeMesh(clock)
        const ids = ['a', 'b', 'c', 'd', 'e']
        const nodes = ids.map(
          (nodeId, i) => new ForwardingNode({ network, clock, nodeId, incarnation: i + 1 }),
        )
        for (const node of nodes) node.know(...nodes.filter(other => other !== node))
        await clock.advance(100)
        let deliveries = 0
        const member = {
          clientId: 'member',
          isConnected: true,
          canTakeShared: true,
          hasRoomFor: () => true,
          deliver: () => {
            deliveries++
          },
        }
        const options = { noLocal: false, retainAsPublished: false, subscriptionIdentifiers: [] }
        nodes[ids.indexOf(holder)]?.index.add({
          ...options,
          group: 'g',
          filter: 't',
          qos,
          subscriber: member,
        })
        const sender = nodes[0] ?? assert.fail()
        sender.unknownElsewhere.push(...ids.slice(1))
        sender.sharedElsewhere = [
          { group: 'g', filter: 't', members: new Map([['b', 1]]), offline: new Map() },
        ]

        const acceptance = new CountedAcceptance()
        for (let i = 0; i < 10; i++) sender.router.publish(publication(`${i}`, qos), acceptance)
        await clock.advance(2000)

        assert.deepEqual([deliveries, acceptance.outstanding, sender.shared.stats.nobody], [10, 0, 0])
      })
})
