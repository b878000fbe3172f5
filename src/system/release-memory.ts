/** Returns free memory to the operating system. V8 and glibc would keep it, and the container's limit would count it as used. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** If a collection empties this much of the heap, a slower one follows, because V8 keeps the empty pages. */
const EMPTIED_BYTES_MIN = 16 * 1024 * 1024

let collect: NodeJS.GCFunction | undefined
let trim: (() => void) | undefined

export function releaseMemory(): void {
  collect ??= globalThis.gc ?? newCollector()
  trim ??= loadMallocTrim()
  const usedBytes = getHeapStatistics().used_heap_size
  collect()
  if (usedBytes - getHeapStatistics().used_heap_size >= EMPTIED_BYTES_MIN)
    collect({ type: 'major', flavor: 'last-resort' })
  // A helper thread frees the buffers, and the next collection waits for it.
  collect({ type: 'minor' })
  trim()
}

/** Returns V8's `gc`, without defining it in the global scope. */
export function newCollector(): NodeJS.GCFunction {
  // `gc` exists only in contexts that are created after the flag is set.
  setFlagsFromString('--expose-gc')
  const collector = runInNewContext('gc') as NodeJS.GCFunction
  // V8 rejects cached code that was compiled under other flags, and processes differ in which modules they have loaded by now.
  setFlagsFromString('--no-expose-gc')
  return collector
}

/**
 * By itself, glibc returns only the end of an arena, so one live buffer keeps all the memory of a past burst. Returns a function that does
 * nothing if the C library is another one, or if FFI is unavailable.
 */
function loadMallocTrim(): () => void {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is only put back
  const { emitWarning } = process
  // The warning that FFI is experimental would be a line of plain text in a JSON log.
  process.emitWarning = () => undefined
  try {
    const { functions } = process
      .getBuiltinModule('node:ffi')
      .dlopen('libc.so.6', { malloc_trim: { arguments: ['pointer'], return: 'i32' } })
    return () => void functions.malloc_trim(0n)
  } catch {
    return () => undefined
  } finally {
    process.emitWarning = emitWarning
  }
}
