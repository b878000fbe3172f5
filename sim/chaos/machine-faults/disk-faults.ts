/** The faults of `--disk-faults`. Each affects the whole data volume of a machine: the stores of all workers, and their hosted replicas. */
import type { MachineFault } from './machine-fault.ts'

/** Some faults end before a node reacts, some while it does, and some after the deadline for its failover. */
const DURATION_MS = { from: 2000, to: 90_000 }
const CRITICAL_AFTER_MS_MAX = 3000
/** The reserve runs out before the node begins to hand its sessions over, or while it does. */
const DEPLETED_AFTER_MS_MAX = 5000

export const criticalSpace: MachineFault = {
  name: 'critical-space',
  effect: 'free disk space becomes critically low, but writes succeed',
  weight: 1,
  durationMs: DURATION_MS,
  needsReplica: false,
  begin({ world, node, random }) {
    const capacities = node.workerIds.map(nodeId => world.capacityOf(nodeId))
    for (const capacity of capacities) {
      capacity.level = 'low'
      capacity.hadShortage = true
    }
    const criticalMs = random.fraction() * CRITICAL_AFTER_MS_MAX
    const depletedMs = criticalMs + random.fraction() * DEPLETED_AFTER_MS_MAX
    const stages = [
      world.clock.schedule(criticalMs, () => capacities.forEach(capacity => (capacity.level = 'critical'))),
      world.clock.schedule(depletedMs, () => capacities.forEach(capacity => (capacity.level = 'depleted'))),
    ]
    return () => {
      for (const stage of stages) stage.cancel()
      for (const capacity of capacities) capacity.level = 'ample'
    }
  },
}

const noSpace: MachineFault = {
  name: 'no-space',
  effect: 'the disk fills up within seconds, and then every write fails',
  weight: 1,
  durationMs: DURATION_MS,
  needsReplica: false,
  begin(context) {
    const { world, node, random } = context
    const setFull = (isFull: boolean): void => {
      for (const { disk, replicaDisks } of world.workersOf(node.nodeId)) {
        disk.isFull = isFull
        replicaDisks.setFull(isFull)
      }
    }
    const endShortage = criticalSpace.begin(context)
    const filling = world.clock.schedule(random.fraction() * 3 * CRITICAL_AFTER_MS_MAX, () => setFull(true))
    return () => {
      filling.cancel()
      setFull(false)
      endShortage?.()
    }
  },
}

const hungDisk: MachineFault = {
  name: 'hung-disk',
  effect: 'the disk does not respond',
  weight: 4,
  durationMs: DURATION_MS,
  needsReplica: false,
  begin({ world, node, random }) {
    const volumes = world.workersOf(node.nodeId).map(({ disk }) => disk.volume)
    const operations = random.fraction() < 0.5 ? 'writes' : 'reads and writes'
    world.trace.note(node.nodeId, `${operations} hang`)
    for (const volume of volumes) volume.hang(operations)
    return () => volumes.forEach(volume => volume.resume())
  },
}

export const diskFaults: readonly MachineFault[] = [criticalSpace, noSpace, hungDisk]
