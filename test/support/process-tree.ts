import { readdirSync, readFileSync } from 'node:fs'
import { until } from './polling.ts'

/** Returns the ids of a process and all its descendants. */
export function processTree(root: number): number[] {
  const parents = readdirSync('/proc')
    .filter(name => /^\d+$/.test(name))
    .map(name => ({ pid: Number(name), parent: Number(statOf(Number(name))?.[1]) }))
  const tree = [root]
  for (const pid of tree) tree.push(...parents.filter(({ parent }) => parent === pid).map(child => child.pid))
  return tree
}

/** Resolves when all the processes have exited; a zombie counts as exited. */
export async function untilGone(pids: readonly number[]): Promise<void> {
  const runs = (pid: number): boolean => {
    const stat = statOf(pid)
    return stat !== undefined && stat[0] !== 'Z'
  }
  await until(() => !pids.some(runs))
}

/** Returns the fields of /proc/PID/stat from the state on; undefined if the process does not exist. */
function statOf(pid: number): string[] | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  } catch {
    return undefined
  }
}
