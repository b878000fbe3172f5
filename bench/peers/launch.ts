import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { spawnPinned, stopChild } from '../pinned-process.ts'
import type { Scope } from '../scope.ts'
import { siblingScript } from '../sibling-script.ts'
import { BrokerStartError, type RunningBroker } from './broker-peer.ts'

const pollMs = 25

/** How much of a broker's output is kept to explain a failed start or run. */
const outputTailChars = 2000

export interface LaunchOptions {
  name: string
  command: string
  args: readonly string[]
  env?: NodeJS.ProcessEnv
  core: number | null
  port: number
  signal: AbortSignal
  /** True once the broker is ready. Default: its port accepts connections. */
  isReady?: () => Promise<boolean>
  /** True if the process preloads collecting-process.ts, so that SIGUSR2 triggers a garbage collection. */
  collectsOnSignal?: boolean
  startTimeoutMs?: number
  /** Receives everything that the process prints. */
  onOutput?: (text: string) => void
}

/** Starts a broker process and waits until it is ready. On failure, stops it and throws `BrokerStartError`. */
export async function launch(options: LaunchOptions): Promise<RunningBroker> {
  const { name, command, args, env, core, port, signal, startTimeoutMs = 60_000 } = options
  const child = spawnPinned({ command, args, env, core, signal })
  let output = ''
  const keepTail = (chunk: Buffer) => {
    options.onOutput?.(chunk.toString())
    output = (output + chunk.toString()).slice(-outputTailChars)
  }
  child.stdout?.on('data', keepTail)
  child.stderr?.on('data', keepTail)
  let ended: string | undefined
  child.on('error', error => {
    ended = error.message
  })
  child.once('exit', (code, signal) => {
    ended ??= `exited with ${String(code ?? signal)}`
  })

  const isReady = options.isReady ?? (async () => await accepts(port))
  const deadline = performance.now() + startTimeoutMs
  while (!(await isReady())) {
    if (ended === undefined && performance.now() < deadline) {
      await sleep(pollMs)
      continue
    }
    if (ended === undefined) await stopChild(child)
    throw new BrokerStartError(`${name} did not start (${ended ?? 'not ready in time'}): ${output.trim()}`)
  }
  return {
    pid: child.pid ?? 0,
    port,
    collectGarbage: () => {
      if (options.collectsOnSignal === true) child.kill('SIGUSR2')
    },
    exitOutput: () => [ended, output.trim()].filter(Boolean).join(': '),
    stop: graceMs => stopChild(child, graceMs),
  }
}

/** Waits for the nodes of a cluster. If one fails to start, the scope still owns all the others before this rejects. */
export async function allStarted(
  scope: Scope,
  starts: readonly Promise<RunningBroker>[],
): Promise<RunningBroker[]> {
  const owned = starts.map(start => start.then(scope.own))
  await Promise.allSettled(owned)
  return Promise.all(owned)
}

/** Returns the Node arguments that make `collectGarbage` work for a broker. */
export function collectingNodeArgs(): string[] {
  return ['--expose-gc', '--import', siblingScript(import.meta.url, './collecting-process')]
}

/** True if this port on 127.0.0.1 accepts connections. */
export async function accepts(port: number): Promise<boolean> {
  return await new Promise<boolean>(resolve => {
    const socket = connect(port, '127.0.0.1')
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => {
      resolve(false)
    })
  })
}

export async function respondsOk(url: string, timeoutMs = 1000): Promise<boolean> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) })
    await response.arrayBuffer()
    return response.ok
  } catch {
    return false
  }
}
