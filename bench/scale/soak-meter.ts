/** Measures a worker under a `SoakLoad`. */
import { anonymousKiB, cpuSecondsOf, mainThreadSecondsOf, ownCpuSeconds } from '../load/cpu-meter.ts'
import type { RunContext } from '../scenarios/scenario.ts'
import type { SoakLoad } from './soak-load.ts'

const warmupStepMsMax = 15_000

/** Raises the load in steps, because code that is not yet optimized cannot sustain it. */
export async function warmUp({ timing, progress }: RunContext, load: SoakLoad): Promise<void> {
  for (const share of [0.25, 0.5, 0.75, 1]) {
    progress(`warming up at ${100 * share} % of the load`)
    await load.run(elapsedMs => elapsedMs < Math.min(warmupStepMsMax, timing.measureMs / 4), share)
  }
}

export type Sample = ReturnType<typeof takeSample>

export function takeSample({ counts }: SoakLoad, pid: number, otherPids: readonly number[]) {
  return {
    ...counts,
    seconds: performance.now() / 1000,
    cpu: cpuSecondsOf(pid),
    mainThreadCpu: mainThreadSecondsOf(pid),
    otherCpu: otherPids.reduce((sum, other) => sum + cpuSecondsOf(other), ownCpuSeconds()),
    memoryMib: anonymousKiB(pid) / 1024,
  }
}

export function metricsBetween(first: Sample, last: Sample) {
  const rateOf = (key: keyof Sample) => (last[key] - first[key]) / (last.seconds - first.seconds)
  return {
    brokerCores: rateOf('cpu'),
    mainThreadCores: rateOf('mainThreadCpu'),
    loadCores: rateOf('otherCpu'),
    deliveredPerSecond: rateOf('delivered'),
    retainedPerSecond: rateOf('statuses'),
    reconnects: last.reconnects - first.reconnects,
    memoryMib: last.memoryMib,
  }
}

/** Ends the load. Any loss is a fault. */
export async function checkLosses(load: SoakLoad): Promise<{ lost: number; fault: string | undefined }> {
  const { messages, sessions, statuses } = await load.countLosses()
  const lost = messages + sessions + statuses
  const fault = `lost ${messages} messages, ${sessions} sessions and ${statuses} retained values`
  return { lost, fault: lost === 0 ? undefined : fault }
}
