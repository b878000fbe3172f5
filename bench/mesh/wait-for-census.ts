import { setTimeout as sleep } from 'node:timers/promises'
import { type Placement, RunFailure } from '../scope.ts'

const POLL_INTERVAL_MS = 500
const POLLS_MAX = 120

/**
 * Waits until the leader has counted the cluster's sessions. Every new leader takes this census, which uses up to a quarter of a
 * core for several seconds and would distort measurements. Throws after a minute.
 */
export async function waitForCensus(
  { signal }: Pick<Placement, 'signal'>,
  adminUrls: readonly string[],
): Promise<void> {
  for (let look = 0; look < POLLS_MAX; look++) {
    const counted = await Promise.all(adminUrls.map(adminUrl => hasFinishedCensus(adminUrl, signal)))
    if (counted.includes(true)) return
    await sleep(POLL_INTERVAL_MS)
    signal.throwIfAborted()
  }
  throw new RunFailure('no leader finished the session census within a minute: the machine is too busy')
}

async function hasFinishedCensus(adminUrl: string, signal: AbortSignal): Promise<boolean> {
  const response = await fetch(`${adminUrl}/api/v1/leader`, { signal })
  if (!response.ok)
    throw new RunFailure(`the node at ${adminUrl} returned status ${response.status} for the leader query`)
  const { census } = (await response.json()) as { census: { sessions: unknown } | null }
  return census !== null && census.sessions !== null
}
