/** How a year fits into minutes: idle time is skipped, and caches are so small that they are full after a few weeks. */
import { limits } from '../../core/limits.ts'
import type { RetainedSettings } from '../world/node-options.ts'
import type { World } from '../world/world.ts'
import { ENDLESS_SESSIONS_MAX } from './random-id-fleet.ts'

const WEEK_MS = 7 * 86_400_000
const TOMBSTONE_BYTES_MAX = 4096

/** With its usual limit, each of these would still be filling at the end, and look like a leak. */
const SMALL_LIMITS = {
  topicCacheEntriesMax: 4,
  decodedTopicsMax: 4,
  gossipBufferedDeltasMax: 16,
  clientHistoryEventsMax: 100,
  listedRefusalsMax: 1,
  recentClientsMin: 20,
  seenNumbersMax: 32,
  seenIdsKeptMax: 64,
  retainedCacheBytesMax: 8192,
  retainedStalePayloadsMin: 1,
  coveragePeriodsMax: 3,
  pausesMax: 2,
  digestTimesMax: 12,
  noticedDeathsMax: 12,
  refusalsMax: 2,
  freeOutputBytesMax: 4096,
} satisfies Partial<Record<keyof typeof limits, number>>

/** Affects the whole thread. Call before the first broker is created. */
export function lowerLimits(): void {
  Object.assign(limits, SMALL_LIMITS)
}

/** In odd seeds, tombstones outlive the run, so that only their limit in bytes removes them. */
export function tombstoneSettings(seed: number): RetainedSettings {
  return seed % 2 === 0
    ? {}
    : {
        retainedTombstoneTtlMs: 1000 * WEEK_MS,
        retainedTombstoneBytesMax: TOMBSTONE_BYTES_MAX,
      }
}

/** Jumps to the start of a week, as `skipTime` does. */
export function skipTo(week: number, world: World): void {
  skipTime((week - 1) * WEEK_MS - world.clock.now(), world)
}

/** Jumps ahead. Every timer that is due fires once, and no lease or link times out. No client may be connected. */
export function skipTime(ms: number, { clock, service, mesh }: World): void {
  clock.skip(ms)
  for (const { leaseId } of service.state.range('')) service.keepAlive(leaseId)
  mesh.keepAlive()
}

export function describeScaling(seed: number): readonly string[] {
  const lowered = Object.entries(SMALL_LIMITS).map(([name, value]) => `${name} ${value}`)
  return [
    'The idle rest of each week is skipped, so every horizon of up to a week passes at its usual value.',
    `A member's memory holds ${ENDLESS_SESSIONS_MAX} sessions that never expire.`,
    `Lowered limits: ${lowered.join(', ')}.`,
    ...(seed % 2 === 0 ? [] : [`Tombstones do not expire, and are limited to ${TOMBSTONE_BYTES_MAX} bytes.`]),
  ]
}
