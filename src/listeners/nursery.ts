import { freemem, totalmem } from 'node:os'
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { gauge } from '../../core/metric-builders.ts'
import { newCollector } from '../system/collector.ts'
import { HeapGrowth, type Heap } from './heap-growth.ts'

const GROWTH_CHECK_INTERVAL_MS = 5000
/** V8 begins incremental marking once 64 MiB have been allocated outside the heap. */
const MARKING_TRIGGER_BYTES = 65 * 1024 * 1024

/** V8's young generation. `empty` runs a minor collection. */
export interface Nursery {
  /** True during incremental marking, when a minor collection would force V8 to finish marking in one pause. */
  readonly isHeapMarked: boolean
  empty(): void
}

const UNTUNED: Nursery = { isHeapMarked: false, empty: () => undefined }

let isTuningAllowed = false
let instance: Nursery | undefined
let growth: HeapGrowth | undefined

export const heapGrowthMetric = gauge(
  'heap_extra_growth_percent',
  'Extra growth allowed to the heap between major collections. Above 0 while collection is costly and there is memory to spare.',
  () => growth?.extraPercent ?? 0,
)

export const v8Heap: Heap = {
  size: () => {
    const { used_heap_size: usedBytes, heap_size_limit: limitBytes } = getHeapStatistics()
    return { usedBytes, limitBytes }
  },
  freeMemoryShare: () => {
    const allowedBytes = Math.min(totalmem(), process.constrainedMemory() || Infinity)
    return Math.min(process.availableMemory() / allowedBytes, freemem() / totalmem())
  },
  setGrowth: percent => setFlagsFromString(`--heap-growing-percent=${percent}`),
  shrink: () => {
    // `gc` would mark the heap in one long pause. The buffer is never touched, so it takes no memory.
    setFlagsFromString('--optimize-for-size')
    Buffer.allocUnsafeSlow(MARKING_TRIGGER_BYTES)
    setFlagsFromString('--no-optimize-for-size')
  },
}

/** Exposes `gc` and allows `nursery` to set V8 flags. Both affect the whole process, so an embedded node never calls this. */
export function allowHeapTuning(): void {
  isTuningAllowed = true
  globalThis.gc ??= newCollector()
}

/** Returns the young generation. Tuning begins at the first call, and modules that are loaded later may miss the compile cache. */
export function nursery(): Nursery {
  return isTuningAllowed ? (instance ??= openNursery()) : UNTUNED
}

function openNursery(): Nursery {
  let isHeapMarked = false
  growth = new HeapGrowth(v8Heap)
  setInterval(() => growth?.check(performance.now()), GROWTH_CHECK_INTERVAL_MS).unref()
  new PerformanceObserver(list => {
    for (const entry of list.getEntries()) {
      const { kind, flags } = (entry as PerformanceEntry & { detail: { kind: number; flags: number } }).detail
      const isMajor = kind === constants.NODE_PERFORMANCE_GC_MAJOR
      if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) isHeapMarked = true
      else if (isMajor) isHeapMarked = false
      // A major collection on request, as for a heap snapshot, says nothing about the cost of the node's own work.
      const isRequested = isMajor && (flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED) !== 0
      growth?.onPause(entry.startTime, isRequested ? 0 : entry.duration, isMajor)
    }
  }).observe({ entryTypes: ['gc'] })
  // V8 would collect a nursery that is 80 % full between two event-loop turns. See "CPU and memory" in docs/design/DECISIONS.md.
  setFlagsFromString('--no-minor-gc-task')
  return {
    get isHeapMarked() {
      return isHeapMarked
    },
    empty: () => globalThis.gc?.({ type: 'minor' }),
  }
}
