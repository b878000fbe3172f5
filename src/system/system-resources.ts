import { statfs } from 'node:fs/promises'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Resources } from '../../core/ports/capacity.ts'

/** Measures this process's heap and the file system that holds a directory. */
export class SystemResources implements Resources {
  readonly #directory: string
  #collect: (() => void) | undefined

  constructor(directory: string) {
    this.#directory = directory
  }

  heap(): { readonly usedBytes: number; readonly limitBytes: number } {
    const { used_heap_size: usedBytes, heap_size_limit: limitBytes } = getHeapStatistics()
    return { usedBytes, limitBytes }
  }

  collectGarbage(): void {
    this.#collect ??= garbageCollection()
    this.#collect()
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

/** Returns V8's `gc` function, which exists only in contexts created with `--expose-gc` set. */
function garbageCollection(): () => void {
  setFlagsFromString('--expose-gc')
  return runInNewContext('gc') as () => void
}
