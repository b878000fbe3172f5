import { setTimeout as delay } from 'node:timers/promises'

/** Polls until the assertions in `check` hold; throws the last failure after a minute. */
export async function eventually(check: () => Promise<void> | void): Promise<void> {
  for (const deadline = performance.now() + 60_000; ; await delay(100)) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > deadline) throw error
    }
  }
}
