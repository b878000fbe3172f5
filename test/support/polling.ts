/** Polling in real time. For virtual time, use `until` from `test/contract/harness.ts`. */
import { setTimeout as delay } from 'node:timers/promises'

/** Long enough for the long tests on a slow machine. Most tests time out earlier, and `mochaHooks` then names the condition. */
const UNTIL_TIMEOUT_MS = 600_000

const pendingWaits = new Set<{ readonly what: string }>()

/** Root hooks, which .mocharc.json loads. */
export const mochaHooks = {
  afterEach(this: Mocha.Context): void {
    if (this.currentTest?.isFailed() === true)
      for (const { what } of pendingWaits)
        console.error(`"${this.currentTest.title}" was waiting until ${what}`)
    pendingWaits.clear()
  },
}

/** Returns `until` and `eventually` with another timeout or interval. */
export function polling({ timeoutMs, intervalMs = 50 }: { timeoutMs?: number; intervalMs?: number }) {
  return {
    /** Polls until `condition` holds, by default for at most ten minutes. An exception ends the wait. */
    until: async (condition: () => boolean | Promise<boolean>, what = String(condition)): Promise<void> => {
      const wait = { what }
      pendingWaits.add(wait)
      try {
        for (
          const endMs = Date.now() + (timeoutMs ?? UNTIL_TIMEOUT_MS);
          !(await condition());
          await delay(intervalMs)
        )
          if (Date.now() > endMs) throw new Error(`timed out waiting until ${what}`)
      } finally {
        pendingWaits.delete(wait)
      }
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
