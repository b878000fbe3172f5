const LIMIT = /^--max[-_]old[-_]space[-_]size=(\d+)$/
const INHERITED =
  /semi.space|heap.growing|v8.pool|concurrent.marking|pretenuring|memory.reducer|scavenge|invocation.count|flush.bytecode/
/** Smallest heap limit that `remainingHeapFlags` gives a child, unless this process's own limit is lower. */
const CHILD_HEAP_MIB_MIN = 128
/** Share of its heap limit that this process may use before a child's limit is reduced. */
const NEGLIGIBLE_SHARE = 1 / 8

/**
 * Returns the V8 flags for each of `processes` children: the tuning flags of this process, and an equal share of its
 * `--max-old-space-size`. A limit set only in NODE_OPTIONS is not divided and applies to each process.
 */
export function heapFlags(processes: number, given: readonly string[] = process.execArgv): string[] {
  return given.flatMap(flag => {
    const limit = LIMIT.exec(flag)?.[1]
    if (limit !== undefined) return [`--max-old-space-size=${Math.floor(Number(limit) / processes)}`]
    return INHERITED.test(flag) ? [flag] : []
  })
}

/**
 * Returns a child's V8 flags, with this process's `--max-old-space-size`, if any, reduced by `usedBytes` down to a minimum. A small
 * reduction is skipped, because the child can use this process's compile cache only if all flags are equal.
 */
export function remainingHeapFlags(usedBytes: number, given: readonly string[] = process.execArgv): string[] {
  return heapFlags(1, given).map(flag => {
    const limit = Number(LIMIT.exec(flag)?.[1])
    if (Number.isNaN(limit) || usedBytes / 2 ** 20 <= NEGLIGIBLE_SHARE * limit) return flag
    const freeMib = Math.floor(limit - usedBytes / 2 ** 20)
    return `--max-old-space-size=${Math.max(freeMib, Math.min(limit, CHILD_HEAP_MIB_MIN))}`
  })
}
