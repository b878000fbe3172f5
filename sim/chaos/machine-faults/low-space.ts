import type { MachineFault } from './machine-fault.ts'

/** The disk fills up gradually (PROTOCOL 1.7). The fault `disk-full` instead makes writes fail without warning. */
export const lowSpace: MachineFault = {
  name: 'low-space',
  effect: 'free disk space falls below storage.freeBytesMin, and then becomes critical',
  weight: 4,
  durationMs: { from: 1000, to: 20_000 },
  needsReplica: false,
  begin({ world, node, durationMs, random }) {
    const capacity = world.capacityOf(node.nodeId)
    if (capacity.isFull) return undefined
    capacity.level = 'low'
    capacity.hadShortage = true
    const worsening = world.clock.schedule(
      (random.fraction() * durationMs) / 2,
      () => (capacity.level = 'depleted'),
    )
    return () => {
      worsening.cancel()
      capacity.level = 'ample'
    }
  },
}
