import { statfs } from 'node:fs/promises'
import { getHeapStatistics } from 'node:v8'
import type { Resources } from '../../core/ports/capacity.ts'

/** Measures this process's heap and the file system that holds a directory. */
export class SystemResources implements Resources {
  readonly #directory: string
  readonly #heapShare: number

  /** `heapShare` scales the reported heap limit. */
  constructor(directory: string, heapShare = 1) {
    this.#heapShare = heapShare
    this.#directory = directory
  }

  heap(): { readonly usedBytes: number; readonly limitBytes: number } {
    const { used_heap_size: usedBytes, heap_size_limit: limitBytes } = getHeapStatistics()
    return { usedBytes, limitBytes: limitBytes * this.#heapShare }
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
