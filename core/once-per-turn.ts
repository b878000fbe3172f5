import type { Clock } from './ports/clock.ts'

/** Returns a function that defers `task` (see `Clock.defer`). The calls before the task starts share one run. */
export function oncePerTurn(clock: Pick<Clock, 'defer'>, task: () => void): () => void {
  let isDue = false
  const run = (): void => {
    isDue = false
    task()
  }
  return () => {
    if (isDue) return
    isDue = true
    clock.defer(run)
  }
}
