import type { Clock, Timer } from './ports/clock.ts'

const STEPS = 20

/**
 * Like `Clock.schedule`, but also waits for at least `STEPS` event loop turns.
 *
 * Use it to wait for an exchange that needs several turns of this process, such as a handshake. On an overloaded node a turn can take
 * seconds, and a plain timeout would blame the peer for input that this node has not processed yet.
 */
export function steppedTimeout(clock: Pick<Clock, 'schedule'>, timeoutMs: number, task: () => void): Timer {
  let timer: Timer
  const wait = (steps: number): void => {
    timer = clock.schedule(timeoutMs / STEPS, steps === 1 ? task : () => wait(steps - 1))
  }
  wait(STEPS)
  return { cancel: () => timer.cancel() }
}
