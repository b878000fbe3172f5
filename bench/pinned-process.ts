import { execFileSync, spawn, spawnSync, type ChildProcess, type StdioOptions } from 'node:child_process'
import { availableParallelism } from 'node:os'

/** A program to run on one core. A null `core` leaves it unpinned. */
export interface PinnedCommand {
  command: string
  args: readonly string[]
  core: number | null
  stdio?: StdioOptions
  /** Added to this process's environment. */
  env?: NodeJS.ProcessEnv | undefined
  /** Aborting the signal kills the program. */
  signal: AbortSignal
}

/**
 * Returns the V8 heap flags that bin/grapevine.js would use for this node count and pinning, except the heap limit. Aedes
 * and the helper processes get them, so that they are not measured with V8's defaults.
 */
export function nodeHeapFlags(core: number | null, nodes = 1): string[] {
  const cores = core === null ? availableParallelism() : 1
  const helpers =
    cores > 1 ? [`--v8-pool-size=${Math.min(4, cores)}`] : ['--v8-pool-size=1', '--no-concurrent-marking']
  return [
    `--max-semi-space-size=${Math.min(32, 8 * Math.ceil(nodes / 5))}`,
    '--heap-growing-percent=50',
    '--no-allocation-site-pretenuring',
    '--no-memory-reducer',
    '--no-parallel-scavenge',
    '--invocation-count-for-maglev=100',
    '--invocation-count-for-turbofan=12000',
    '--no-flush-bytecode',
    ...helpers,
  ]
}

/** True if `taskset` exists and can pin to both cores: 0 for the broker and 1 for the load. */
export function canPin(): boolean {
  return (
    spawnSync('taskset', ['-c', '0,1', 'true']).status === 0 &&
    spawnSync('taskset', ['-c', '1', 'true']).status === 0
  )
}

/** Moves all threads of a running process to one core. */
export function pin(pid: number, core: number): void {
  execFileSync('taskset', ['--all-tasks', '--cpu-list', '--pid', String(core), String(pid)])
}

export function pinMainThread(pid: number, core: number): void {
  execFileSync('taskset', ['--cpu-list', '--pid', String(core), String(pid)])
}

/** Spawns the program. taskset execs it, so the child's pid is the program's. */
export function spawnPinned({ command, args, core, stdio, env, signal }: PinnedCommand): ChildProcess {
  const options = {
    signal,
    env: { ...process.env, ...env },
    stdio: stdio ?? (['ignore', 'pipe', 'pipe'] as const),
  }
  return core === null
    ? spawn(command, args, options)
    : spawn('taskset', ['-c', String(core), command, ...args], options)
}

/** Sends SIGTERM, then SIGKILL after `graceMs`, and waits for the child to exit. */
export async function stopChild(child: ChildProcess, graceMs = 5000): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  await new Promise<void>(resolve => {
    const forced = setTimeout(() => child.kill('SIGKILL'), graceMs)
    child.once('exit', () => {
      clearTimeout(forced)
      resolve()
    })
    child.kill('SIGTERM')
  })
}
