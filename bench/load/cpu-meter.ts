import { readdirSync, readFileSync } from 'node:fs'

/** Clock ticks per second in /proc/<pid>/stat; the kernel's ABI fixes it at 100 on every common architecture. */
const ticksPerSecond = 100

/** Indexes in /proc/<pid>/stat, counted from the field after the program name. */
const utimeField = 11
const cutimeField = 13

/**
 * Returns the CPU seconds used by the live threads of a process and its descendants. If a thread's time or a list of
 * children cannot be read, returns the time of the process alone. NaN without /proc.
 */
export function cpuSecondsOf(pid: number): number {
  try {
    return [pid, ...childrenOf(pid)].reduce((sum, each) => sum + nanosecondsOf(each), 0) / 1e9
  } catch {
    return statSeconds(pid, utimeField)
  }
}

/** Like `cpuSecondsOf`, but includes threads and descendants that have exited, and has a resolution of 10 ms per process. */
export function totalCpuSecondsOf(pid: number): number {
  const secondsOf = (each: number): number => statSeconds(each, utimeField) + statSeconds(each, cutimeField)
  try {
    return childrenOf(pid).reduce((sum, child) => sum + (secondsOf(child) || 0), secondsOf(pid))
  } catch {
    return secondsOf(pid)
  }
}

/** Returns the CPU time of a process's live threads. Throws if the kernel has no scheduler statistics or a thread has just exited. */
function nanosecondsOf(pid: number): number {
  let sum = 0
  for (const thread of readdirSync(`/proc/${pid}/task`)) sum += threadNanoseconds(pid, Number(thread))
  return sum
}

/** Like `cpuSecondsOf`, but without the descendants. */
export function processCpuSecondsOf(pid: number): number {
  try {
    return nanosecondsOf(pid) / 1e9
  } catch {
    return statSeconds(pid, utimeField)
  }
}

/** Returns the CPU seconds used by a process's main thread, or NaN without scheduler statistics. */
export function mainThreadSecondsOf(pid: number): number {
  try {
    return threadNanoseconds(pid, pid) / 1e9
  } catch {
    return Number.NaN
  }
}

function threadNanoseconds(pid: number, thread: number): number {
  return Number(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ')[0])
}

/**
 * Returns a process's descendants, following only the children of each main thread. Throws if the kernel does not list children, or if one
 * of the processes no longer exists.
 */
export function childrenOf(pid: number): number[] {
  const text = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')
  const children = text.split(' ').filter(Boolean).map(Number)
  return children.flatMap(child => [child, ...childrenOf(child)])
}

/** Returns the sum of a user time field and the system time field that follows it. */
function statSeconds(pid: number, userField: number): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    // The program name in parentheses may contain spaces, so count fields from after it.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return (Number(fields[userField]) + Number(fields[userField + 1])) / ticksPerSecond
  } catch {
    return Number.NaN
  }
}

/** Returns the CPU seconds that the servers use while `work` runs. */
export async function cpuSecondsDuring(
  servers: readonly { pid: number }[],
  work: () => Promise<unknown>,
): Promise<number> {
  const used = () => servers.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0)
  const before = used()
  await work()
  return used() - before
}

/** CPU seconds that this process has used. */
export function ownCpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

/** Resident set size of a process, or NaN without /proc. */
export function rssKiB(pid: number): number {
  return memoryKiB(pid, 'status', 'VmRSS')
}

/** Resident memory of a process and its descendants, without mapped files such as LevelDB's tables. NaN without /proc. */
export function anonymousKiB(pid: number): number {
  return memoryWithDescendantsKiB(pid, 'status', 'RssAnon')
}

/** Proportional set size (PSS) of a process and its descendants, in which the pages that they share count once. NaN without /proc. */
export function proportionalKiB(pid: number): number {
  return memoryWithDescendantsKiB(pid, 'smaps_rollup', 'Pss')
}

function memoryWithDescendantsKiB(pid: number, file: string, field: string): number {
  try {
    return [pid, ...childrenOf(pid)].reduce((sum, each) => sum + memoryKiB(each, file, field), 0)
  } catch {
    return memoryKiB(pid, file, field)
  }
}

function memoryKiB(pid: number, file: string, field: string): number {
  try {
    return parseInt(readFileSync(`/proc/${pid}/${file}`, 'utf8').split(`${field}:`)[1] ?? '')
  } catch {
    return Number.NaN
  }
}
