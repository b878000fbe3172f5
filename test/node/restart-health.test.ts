import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { checkFindings } from '../../src/health/health-report.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { brokerOf } from '../regressions/support.ts'
import { ClusterWorld } from './support/cluster-world.ts'

/** Returns whether the metric, the status and the health warnings say that the node is suspended. */
function suspension(broker: BrokerNode): boolean[] {
  const metric = broker.metrics().find(({ name }) => name.endsWith('cluster_suspended')) ?? assert.fail()
  return [
    metric.type === 'gauge' && metric.read() === 1,
    broker.clusterStatus().suspended,
    checkFindings(broker.readiness()).some(({ kind }) => kind === 'node-suspended'),
  ]
}

describe('A node without a lease', () => {
  it('does not count as suspended before it has joined or after it has left', async () => {
    const world = await ClusterWorld.start(2)
    const node = world.node('node-0')
    const stopped = brokerOf(node)
    node.restart('keep')
    while (node.broker === undefined || node.broker === stopped) await world.clock.advance(0.1)
    for (const broker of [stopped, node.broker]) {
      assert.equal(broker.coordinator.mayAcknowledge(), false)
      assert.deepEqual(suspension(broker), [false, false, false])
    }
  })

  it('counts as suspended if it has lost the lease', async () => {
    const world = await ClusterWorld.start(1)
    for (const peer of [STORE, 'node-1']) world.conditions.block('node-0', peer)
    await world.clock.advance(15_000)
    assert.deepEqual(suspension(brokerOf(world.node('node-0'))), [true, true, true])
  })
})
