import { availableParallelism, totalmem } from 'node:os'
import { type NodeConfig, WORKERS_MAX } from './schema.ts'

/** The memory in which a worker can serve a load. An idle one takes about 100 MiB. */
export const WORKER_BYTES = 256 * 2 ** 20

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

/** Returns the number of worker processes, resolving `auto`. */
export function workerCount(
  { node: { workers } }: Pick<NodeConfig, 'node'>,
  machine = thisMachine(),
): number {
  return workers === 'auto' ? Math.min(machine.cores, workersInMemory(machine), WORKERS_MAX) : workers
}

/** Returns the index of the first worker that serves clients. */
export function firstClientWorker({ node }: Pick<NodeConfig, 'node'>): number {
  return node.dedicatedIndexWorker ? 1 : 0
}

export function workersInMemory({ memoryBytes }: Machine): number {
  return Math.max(1, Math.floor(memoryBytes / WORKER_BYTES))
}
