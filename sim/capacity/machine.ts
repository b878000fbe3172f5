/** Converts between the size of a machine and the part of it that a workload may use. */
import type { Limits } from './capacity-plan.ts'

/** The share of a machine's cores, memory and network that is left to the operating system. */
export const SYSTEM_SHARE = 0.1
const SYSTEM_MEMORY_BYTES_MIN = 0.5e9
/** The other half holds the operating system, and overwritten data until it is compacted. */
const DISK_SHARE = 0.5
/** The launcher limits the heap to three quarters of the memory, and a node lacks headroom above three quarters of that limit. */
const HEAP_SHARE = 0.75 * 0.75

export type Machine = Pick<
  Limits,
  'coresPerNode' | 'memoryPerNodeGb' | 'networkPerNodeMbit' | 'diskPerNodeGb'
>

interface Usage {
  readonly cores: number
  readonly memoryBytes: number
  readonly heapBytes: number
  readonly bitsPerSecond: number
  readonly diskBytes: number
}

export function usableOf(machine: Machine): Usage {
  return {
    cores: machine.coresPerNode * (1 - SYSTEM_SHARE),
    memoryBytes: usableMemoryBytes(machine.memoryPerNodeGb),
    heapBytes: machine.memoryPerNodeGb * 1e9 * HEAP_SHARE,
    bitsPerSecond: machine.networkPerNodeMbit * 1e6 * (1 - SYSTEM_SHARE),
    diskBytes: machine.diskPerNodeGb * 1e9 * DISK_SHARE,
  }
}

/** Returns the smallest machine for `usage`, in whole cores, GB of memory, Gbit/s and tens of GB of disk. */
export function machineFor(usage: Usage): Machine {
  return {
    coresPerNode: roundedUp(usage.cores / (1 - SYSTEM_SHARE), 1),
    memoryPerNodeGb: Math.max(memoryGbFor(usage.memoryBytes), Math.ceil(usage.heapBytes / HEAP_SHARE / 1e9)),
    networkPerNodeMbit: roundedUp(usage.bitsPerSecond / (1 - SYSTEM_SHARE) / 1e6, 1000),
    diskPerNodeGb: roundedUp(usage.diskBytes / DISK_SHARE / 1e9, 10),
  }
}

export function usableMemoryBytes(memoryGb: number): number {
  const bytes = memoryGb * 1e9
  return Math.min(bytes * (1 - SYSTEM_SHARE), Math.max(bytes / 2, bytes - SYSTEM_MEMORY_BYTES_MIN))
}

export function memoryGbFor(bytes: number): number {
  return Math.ceil(Math.max(bytes / (1 - SYSTEM_SHARE), bytes + SYSTEM_MEMORY_BYTES_MIN) / 1e9)
}

function roundedUp(value: number, step: number): number {
  return Math.max(1, Math.ceil(value / step)) * step
}
