const TIMER_MS_MAX = 2 ** 31 - 1

/**
 * Keeps the process alive until `work` settles. `SystemClock`'s timers do not, so work that waits only for one of them, such as a retry
 * while etcd is unreachable, would otherwise be abandoned, and Node.js would exit with 0.
 */
export function keepingAlive<T>(work: Promise<T>): Promise<T> {
  const timer = setInterval(() => undefined, TIMER_MS_MAX)
  return work.finally(() => clearInterval(timer))
}
