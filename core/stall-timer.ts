import type { Clock, Timer } from './ports/clock.ts'

/** Returns a number that changes whenever a transfer has advanced. Only its changes have a meaning. */
export type Progress = () => number

const POLL_MS_MAX = 500
const POLLS_MIN = 4

/** Calls `onStall` once `progress` has not changed for `timeoutMs`. Without `progress`, it is an ordinary timeout. */
export function startStallTimer(
  clock: Pick<Clock, 'now' | 'schedule'>,
  timeoutMs: number,
  progress: Progress | undefined,
  onStall: () => void,
): Timer {
  if (progress === undefined) return clock.schedule(timeoutMs, onStall)
  const pollMs = Math.min(POLL_MS_MAX, timeoutMs / POLLS_MIN)
  let latest = progress()
  let dueMs = clock.now() + timeoutMs
  const poll = (): void => {
    const [current, nowMs] = [progress(), clock.now()]
    if (current !== latest) dueMs = nowMs + timeoutMs
    latest = current
    if (nowMs >= dueMs) onStall()
    else timer = clock.schedule(Math.min(pollMs, Math.ceil(dueMs - nowMs)), poll)
  }
  let timer = clock.schedule(pollMs, poll)
  return { cancel: () => timer.cancel() }
}
