/** Plans a network partition that lasts until outboxes have reached their share of a small disk. The usual faults end before that. */
import type { Span } from '../checkers/checker.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { World } from '../world/world.ts'
import type { Fault } from './fault-plan.ts'

const DURATION_MS = { from: 30_000, to: 45_000 }

/** Separates one machine from all others. It still reaches its clients and the coordination store, so it is not failed over. */
export function planLongPartition(world: World, span: Span): Fault[] {
  const random = world.random('long partition')
  const machines = world.machines.map(([first]) => (first as SimNode).nodeId)
  const node = machines[random.uint32() % machines.length]!
  const durationMs = DURATION_MS.from + random.fraction() * (DURATION_MS.to - DURATION_MS.from)
  const atMs = span.fromMs + random.fraction() * Math.max(0, span.toMs - span.fromMs - durationMs)
  return machines
    .filter(other => other !== node)
    .map(other => ({ kind: 'partition', node, other, atMs, durationMs, hitsAllWorkers: true }))
}
