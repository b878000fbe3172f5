/** Number of repetitions; the median is reported. */
const RUNS = 9

/** Returns this thread's CPU time in microseconds, which excludes other load on the machine. */
export function cpuMicros(): number {
  const { user, system } = process.threadCpuUsage()
  return user + system
}

/** Returns the median of `RUNS` measurements. */
export function medianOfRuns(measure: () => number): number {
  const runs = Array.from({ length: RUNS }, measure)
  return runs.sort((a, b) => a - b)[RUNS >> 1] as number
}

/** Returns the median CPU nanoseconds per `call(i)`. `i` keeps increasing across runs. */
export function nanosecondsPerCall(calls: number, call: (i: number) => unknown): number {
  let next = 0
  return medianOfRuns(() => {
    const start = cpuMicros()
    for (const end = next + calls; next < end; next++) call(next)
    return ((cpuMicros() - start) * 1000) / calls
  })
}
