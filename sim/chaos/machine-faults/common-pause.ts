import type { MachineFault } from './machine-fault.ts'

/** The planned node resumes up to this long after the others. Alone, such a pause causes no failover. */
const LAG_MS_MAX = 1000

/** The store needs no pause of its own: it gets no requests meanwhile, and a paused etcd also expires the leases when it resumes. */
export const commonPause: MachineFault = {
  name: 'common-pause',
  effect: 'all nodes are paused together, and this one resumes last',
  weight: 8,
  durationMs: { from: 4000, to: 25_000 },
  needsReplica: false,
  begin({ world, node: last, durationMs, random }) {
    const paused = new Set(world.nodes.filter(node => node.isRunning && !node.isStopped))
    for (const node of paused) node.stop()
    const resume = (nodes: typeof world.nodes): void => {
      for (const node of nodes) if (paused.delete(node)) node.continue(false)
    }
    world.clock.schedule(durationMs - LAG_MS_MAX * random.fraction(), () =>
      resume(world.nodes.filter(node => node !== last)),
    )
    return () => resume(world.nodes)
  },
}
