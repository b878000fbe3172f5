import { constants, PerformanceObserver, type NodeGCPerformanceDetail } from 'node:perf_hooks'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { limits } from '../../core/limits.ts'

/**
 * Growth allowed to a large heap between major collections. By default V8 lets a busy heap grow to four times its live size, and
 * the process keeps that memory.
 */
const GROWTH_PERCENT_MIN = 20
/**
 * Growth allowed to a small heap between major collections, capped at the heap's own size. V8's default, about 10 MB, would cause
 * several major collections per second under load.
 */
const GROWTH_BYTES_MIN = 32 * 1024 * 1024
/** The same two minimums while sessions load, when a major collection frees almost nothing, and while the node is overloaded. */
const LOADING_GROWTH_PERCENT_MIN = limits.busyHeapGrowthPercent
const LOADING_GROWTH_BYTES_MIN = 96 * 1024 * 1024

/** V8's young generation. `empty` runs a minor collection. */
export interface Nursery {
  /** True during incremental marking, when a minor collection would force V8 to finish marking in one pause. */
  readonly isHeapMarked: boolean
  empty(): void
}

const UNTUNED: Nursery = { isHeapMarked: false, empty: () => undefined }

let isTuningAllowed = false
let isLoading = false
let isOverloaded = (): boolean => false
let instance: Nursery | undefined

/** Exposes `gc` and allows `nursery` to set V8 flags. Both affect the whole process, so an embedded node never calls this. */
export function allowHeapTuning(): void {
  isTuningAllowed = true
  // `gc` exists only in contexts that are created after the flag is set.
  setFlagsFromString('--expose-gc')
  globalThis.gc ??= runInNewContext('gc') as NodeJS.GCFunction
  // V8 rejects cached code that was compiled under other flags, and processes differ in which modules they have loaded by now.
  setFlagsFromString('--no-expose-gc')
}

/** Lets the heap grow further between major collections while `load` runs. It takes effect once `nursery` has been called. */
export async function withLoadingHeap<T>(load: () => Promise<T>): Promise<T> {
  isLoading = true
  try {
    return await load()
  } finally {
    isLoading = false
    if (instance !== undefined) tuneHeapGrowth()
  }
}

/** In a reconnect storm, each attempt's socket lives long enough to be promoted, so major collections follow each other closely. */
export function relaxHeapGrowthWhile(condition: () => boolean): void {
  if (isTuningAllowed) isOverloaded = condition
}

/** Returns the young generation. Tuning begins at the first call, and modules that are loaded later may miss the compile cache. */
export function nursery(): Nursery {
  return isTuningAllowed ? (instance ??= openNursery()) : UNTUNED
}

function openNursery(): Nursery {
  let isHeapMarked = false
  new PerformanceObserver(list => {
    for (const entry of list.getEntries()) {
      const { kind } = (entry as PerformanceEntry & { detail: NodeGCPerformanceDetail }).detail
      if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) isHeapMarked = true
      else if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) {
        isHeapMarked = false
        tuneHeapGrowth()
      } else if (isLoading || isOverloaded()) tuneHeapGrowth()
    }
  }).observe({ entryTypes: ['gc'] })
  tuneHeapGrowth()
  // V8 would collect a nursery that is 80 % full between two event-loop turns. See "CPU and memory" in docs/design/DECISIONS.md.
  setFlagsFromString('--no-minor-gc-task')
  return {
    get isHeapMarked() {
      return isHeapMarked
    },
    empty: () => globalThis.gc?.({ type: 'minor' }),
  }
}

/** Sets the heap growth factor. It applies after the next major collection: V8 has already set the current limit. */
function tuneHeapGrowth(): void {
  const usedBytes = getHeapStatistics().used_heap_size
  const percent =
    isLoading || isOverloaded()
      ? Math.max(LOADING_GROWTH_PERCENT_MIN, (100 * LOADING_GROWTH_BYTES_MIN) / usedBytes)
      : Math.min(100, Math.max(GROWTH_PERCENT_MIN, (100 * GROWTH_BYTES_MIN) / usedBytes))
  setFlagsFromString(`--heap-growing-percent=${Math.round(percent)}`)
}
