import { availableParallelism, totalmem } from 'node:os'
import { type NodeConfig, WORKERS_MAX } from './schema.ts'

/** What a process takes without clients, and some for those. */
export const WORKER_BYTES_MIN = 192 * 2 ** 20

/** What the machine, or the container, has. */
export interface Machine {
  readonly cores: number
  readonly memoryBytes: number
}

export function thisMachine(): Machine {
  return {
    cores: availableParallelism(),
    memoryBytes: Math.min(totalmem(), process.constrainedMemory() || Infinity),
  }
}

/** How many processes serve the clients of a node. */
export function workerCount(
  { node: { workers } }: Pick<NodeConfig, 'node'>,
  machine = thisMachine(),
): number {
  return workers === 'auto' ? Math.min(machine.cores, workersInMemory(machine), WORKERS_MAX) : workers
}

export function workersInMemory({ memoryBytes }: Machine): number {
  return Math.max(1, Math.floor(memoryBytes / WORKER_BYTES_MIN))
}
