import { statfs } from 'node:fs/promises'
import { getHeapStatistics } from 'node:v8'
import type { Resources } from '../../core/ports/capacity.ts'
import type { HeapUsage, MemoryUsage } from '../../core/ports/memory.ts'
import { cgroupMemory } from './cgroup-memory.ts'
import { releaseMemory } from './release-memory.ts'

/** Measures this process's memory and the file system that holds a directory. */
export class SystemResources implements Resources {
  readonly #directory: string
  readonly #heapShare: number

  /** `heapShare` scales the reported heap limit. */
  constructor(directory: string, heapShare = 1) {
    this.#heapShare = heapShare
    this.#directory = directory
  }

  heap(): HeapUsage {
    const statistics = getHeapStatistics()
    return {
      usedBytes: statistics.used_heap_size,
      limitBytes: statistics.heap_size_limit * this.#heapShare,
      externalBytes: statistics.external_memory,
    }
  }

  systemMemory(): MemoryUsage | undefined {
    return cgroupMemory()
  }

  releaseMemory(shrinksHeap: boolean): void {
    releaseMemory(shrinksHeap)
  }

  collectGarbage(): void {
    globalThis.gc?.()
  }

  async freeDiskBytes(): Promise<number | undefined> {
    try {
      const { bavail, bsize } = await statfs(this.#directory)
      return bavail * bsize
    } catch {
      return undefined
    }
  }
}
