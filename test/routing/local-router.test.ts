import assert from 'node:assert/strict'
import { heapGrowth } from '../../bench/calls/heap-growth.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { ForwardingNode, publication } from './support/forwarding-node.ts'

describe('LocalRouter', () => {
  it('deduplicates messages for a very long group name without keeping a copy of the name for each', () => {
    const clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    const { index, local } = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    const target = { group: 'g'.repeat(60_000), filter: 't' }
    let delivered = 0
    index.add({
      ...target,
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      subscriptionIdentifiers: [],
      subscriber: {
        clientId: 'member',
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => true,
        deliver: () => {
          delivered++
        },
      },
    })
    const deliverAll = (): unknown => {
      for (let number = 1; number <= 1000; number++)
        local.deliverToGroup({ ...publication('m', 2), id: { incarnation: 1, number } }, target, undefined)
      return local
    }
    const growth = heapGrowth(deliverAll)
    deliverAll()
    assert.deepEqual([delivered, local.stats.duplicateIds], [1000, 1000])
    assert.ok(growth < 6_000_000, `the heap grew by ${growth} bytes`)
  })
})
