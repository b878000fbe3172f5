/** Polling in real time. For virtual time, use `until` from `test/contract/harness.ts`. */
import { setTimeout as delay } from 'node:timers/promises'

/** Returns `until` and `eventually` with another timeout or interval. */
export function polling({ timeoutMs, intervalMs = 50 }: { timeoutMs?: number; intervalMs?: number }) {
  return {
    /** Polls until `condition` holds, by default limited only by the test's timeout. An exception ends the wait. */
    until: async (condition: () => boolean | Promise<boolean>, what = String(condition)): Promise<void> => {
      for (const endMs = Date.now() + (timeoutMs ?? Infinity); !(await condition()); await delay(intervalMs))
        if (Date.now() > endMs) throw new Error(`timed out waiting until ${what}`)
    },

    /** Retries `check` until it does not throw, and returns its result. Throws the last failure, by default after a minute. */
    eventually: async <T>(check: () => T | Promise<T>): Promise<T> => {
      for (const endMs = Date.now() + (timeoutMs ?? 60_000); ; await delay(intervalMs)) {
        try {
          return await check()
        } catch (error) {
          if (Date.now() > endMs) throw error
        }
      }
    },
  }
}

export const { until, eventually } = polling({})
