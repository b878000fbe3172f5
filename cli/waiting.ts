import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../core/errors.ts'
import { say } from './errors.ts'

const SILENCE_MS = 2000
const REPEAT_MS = 10_000
const CHECK_INTERVAL_MS = 250
/** Time allowed for a clean stop before the process exits anyway. `runWorkers` adds the longest drain to it. */
export const STOP_DEADLINE_MS = 20_000

/**
 * Awaits `work`. After two seconds, starts printing `waiting for <what()>` on stderr: every ten seconds while the text
 * is unchanged, and at most every two seconds otherwise.
 */
export function withProgress<T>(what: () => string, work: Promise<T>): Promise<T> {
  const startedAtMs = performance.now()
  let lastText: string | undefined
  let lastPrintedAtMs = 0
  const timer = setInterval(() => {
    const nowMs = performance.now()
    if (nowMs - startedAtMs < SILENCE_MS) return
    const text = what()
    if (nowMs - lastPrintedAtMs < (text === lastText ? REPEAT_MS : SILENCE_MS)) return
    lastText = text
    lastPrintedAtMs = nowMs
    say(`waiting for ${text}`)
  }, CHECK_INTERVAL_MS)
  return work.finally(() => clearInterval(timer))
}

interface Polling {
  readonly intervalMs: number
  readonly isDone: () => boolean
  readonly poll: () => Promise<void>
}

/** Runs `work` with a signal that the first Ctrl-C aborts, instead of ending the process. */
export function interruptibly<T>(work: (interrupt: AbortSignal) => Promise<T>): Promise<T> {
  const interrupt = new AbortController()
  const onSignal = (): void => interrupt.abort()
  process.once('SIGINT', onSignal)
  return work(interrupt.signal).finally(() => process.off('SIGINT', onSignal))
}

/** Resolves early if `signal` is aborted. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return delay(ms, undefined, { signal }).catch(() => undefined)
}

/** Polls until `isDone`, showing progress like `withProgress`. After Ctrl-C it finishes one last poll and resolves. */
export function pollWithProgress(what: () => string, { intervalMs, isDone, poll }: Polling): Promise<void> {
  const follow = async (interrupt: AbortSignal): Promise<void> => {
    while (!isDone() && !interrupt.aborted) {
      await sleep(intervalMs, interrupt)
      await poll()
    }
  }
  return withProgress(what, interruptibly(follow))
}

export function settledWithin(deadlineMs: number, work: Promise<unknown>): Promise<boolean> {
  const { promise: deadline, resolve } = Promise.withResolvers<boolean>()
  const timer = setTimeout(resolve, deadlineMs, false)
  const settled = Promise.allSettled([work]).then(() => true)
  return Promise.race([settled, deadline]).finally(() => clearTimeout(timer))
}

/** Awaits a shutdown, reporting progress if it is slow. Returns the exit code: 1 if it fails or misses the deadline, otherwise 0. */
export async function stopInTime(
  what: string,
  stopping: Promise<void>,
  deadlineMs = STOP_DEADLINE_MS,
): Promise<number> {
  let fault: unknown
  const settled = stopping.catch((error: unknown) => (fault = error))
  const inTime = await withProgress(() => `${what} to stop`, settledWithin(deadlineMs, settled))
  if (!inTime) say(`${what} did not stop within ${deadlineMs / 1000} seconds; exiting anyway`)
  if (fault !== undefined) say(`stopping ${what} failed: ${errorMessage(fault)}`)
  return inTime && fault === undefined ? 0 : 1
}
