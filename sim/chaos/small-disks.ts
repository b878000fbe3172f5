/** Gives each machine a small disk, whose free space follows the rows of its stores and replicas, and records it for the checker. */
import type { BacklogFloors } from '../../core/disk-share.ts'
import type { DiskSample } from '../checkers/checker.ts'
import type { CrashDisk } from '../world/crash-disk.ts'
import { backlogsOn } from '../world/disk-usage.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { World } from '../world/world.ts'

/** The floor of a session exceeds what the clients of other workloads collect during a fault, so their checkers allow no drop. */
export const SMALL_FLOORS: BacklogFloors = {
  sessionBytes: 1_500_000,
  queueBytes: 1_000_000,
  outboxBytes: 500_000,
}

/** The range of a disk's size above `storage.freeBytesMin`. The seed selects each machine's size. */
const DISK_BYTES = { from: 20_000_000, to: 30_000_000 }
const SAMPLE_INTERVAL_MS = 500

/** Call before the nodes start. The returned list grows during the run. */
export function limitDisks(world: World): readonly DiskSample[] {
  const random = world.random('disk sizes')
  const machines = world.machines.map(workers => ({
    workers,
    sizeBytes: Math.round(DISK_BYTES.from + random.fraction() * (DISK_BYTES.to - DISK_BYTES.from)),
  }))
  const samples: DiskSample[] = []
  const measure = (): void => {
    const freeBytes = machines.map(({ workers, sizeBytes }) => updateFreeSpace(world, workers, sizeBytes))
    samples.push({
      atMs: world.clock.now(),
      freeBytes: Math.min(...freeBytes),
      hasShortage: world.nodes.some(({ nodeId }) => world.capacityOf(nodeId).isFull),
      backlogs: world.nodes.flatMap(servedDisksOf).flatMap(backlogsOn),
    })
  }
  measure()
  world.clock.repeat(SAMPLE_INTERVAL_MS, measure)
  return samples
}

/** Returns the machine's free space, which is negative if its rows do not fit. */
function updateFreeSpace(world: World, workers: readonly SimNode[], sizeBytes: number): number {
  const disks = workers.flatMap(({ disk, replicaDisks }) => [disk, ...replicaDisks.all])
  const freeBytes = disks.reduce((rest, disk) => rest - disk.usedBytes, sizeBytes)
  for (const { nodeId } of workers) {
    const capacity = world.capacityOf(nodeId)
    capacity.usableDiskBytes = capacity.isFull ? 0 : Math.max(0, freeBytes)
  }
  return freeBytes
}

/** Returns the disks of the node's running brokers. Other replicas may be outdated. */
function servedDisksOf({ process, disk, replicaDisks }: SimNode): CrashDisk[] {
  if (process === undefined) return []
  return [disk, ...[...process.promotedReplicas].flatMap(({ nodeId }) => replicaDisks.of(nodeId) ?? [])]
}
