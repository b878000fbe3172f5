import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { until } from '../contract/harness.ts'
import type { ClusterWorld } from '../node/support/cluster-world.ts'

export function brokerOf({ broker, nodeId }: SimNode): BrokerNode {
  return broker ?? assert.fail(`${nodeId} is down`)
}

/** Stops within `stepMs` of the moment at which the condition becomes true, so that a fault can be injected there. */
export function advanceUntil(world: ClusterWorld, condition: () => boolean, stepMs = 10): Promise<void> {
  return until(world.clock, String(condition), condition, 60_000, stepMs)
}

export async function resultOf<T>(world: ClusterWorld, promise: Promise<T>): Promise<T> {
  let isSettled = false
  const settle = (): boolean => (isSettled = true)
  promise.then(settle, settle)
  await advanceUntil(world, () => isSettled)
  return await promise
}
