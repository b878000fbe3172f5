/** Returns free memory to the operating system. V8 and glibc would keep it, and the container's limit would count it as used. */
import { getHeapStatistics } from 'node:v8'
import { newCollector } from './collector.ts'
import { loadWithFfi } from './ffi.ts'

/** V8 returns empty pages only in a slower kind of collection. That is worthwhile once ordinary ones have emptied this much. */
const EMPTIED_BYTES_MIN = 16 * 1024 * 1024

let collect: NodeJS.GCFunction | undefined
let trim: (() => void) | undefined
let emptiedBytes = 0

export function releaseMemory(shrinksHeap: boolean): void {
  collect ??= globalThis.gc ?? newCollector()
  trim ??= loadMallocTrim()
  if (!shrinksHeap || emptiedBytes < EMPTIED_BYTES_MIN) {
    const usedBytes = getHeapStatistics().used_heap_size
    collect()
    emptiedBytes += usedBytes - getHeapStatistics().used_heap_size
  }
  if (shrinksHeap && emptiedBytes >= EMPTIED_BYTES_MIN) {
    collect({ type: 'major', flavor: 'last-resort' })
    emptiedBytes = 0
  }
  // A helper thread frees the buffers, and the next collection waits for it.
  collect({ type: 'minor' })
  trim()
}

/**
 * By itself, glibc returns only the end of an arena, so one live buffer keeps all the memory of a past burst. Returns a function that does
 * nothing if the C library is another one, or if FFI is unavailable.
 */
function loadMallocTrim(): () => void {
  const libc = loadWithFfi(({ dlopen }) =>
    dlopen('libc.so.6', { malloc_trim: { arguments: ['pointer'], return: 'i32' } }),
  )
  return () => void libc?.functions.malloc_trim(0n)
}
