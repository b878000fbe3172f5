/** The times and counts up to which a cluster keeps state. That state grows until its horizon is reached, so a short run shortens them. */
import { COMPACTION_INTERVAL_MS, KEPT_HISTORY_MS } from '../../coordination/leader/leader-compaction.ts'
import { limits } from '../../core/limits.ts'
import { configSchema } from '../../src/config/schema.ts'
import { DELETE_AFTER_MS } from '../../src/node/replication/replica-cleanup.ts'
import { LEVEL_1_BYTES } from '../../src/storage/compaction/space-reclaimer.ts'
import { WRITE_BUFFER_BYTES } from '../../src/storage/write-buffer.ts'
import { SHORT_EXPIRY_SECONDS } from './age-workload.ts'

/**
 * The sizes of the caches, ring buffers and lists of incarnations that the workload fills. With their defaults, it needs a third of
 * `FILLING_RUN_MS`.
 */
const FILLED_LIMITS = [
  'seenIdsKeptMax',
  'clientHistoryEventsMax',
  'recentClientsMin',
  'topicCacheEntriesMax',
  'watermarksMax',
  'seenIncarnationsMax',
  'gapsMax',
] as const
const FILLING_RUN_MS = 2 * 86_400_000
const DIVISOR_MAX = 64
/** Longer than a restart, so that the restarted node is not forgotten. */
const CONFIGURED_MS_MIN = 60_000

export interface Horizon {
  readonly name: string
  readonly unit: 'ms' | 'entries' | 'bytes'
  readonly byDefault: number
  readonly inRun: number
}

export interface ShortenedHorizons {
  /** Configuration keys. */
  readonly settings: Readonly<Record<string, number>>
  /** Values of `core/limits.ts`. */
  readonly limits: Readonly<Record<string, number>>
  /** LevelDB compacts only after it has filled this buffer several times. */
  readonly writeBufferBytes: number
  /** LevelDB keeps deletion markers in level 1 until that level has this size. */
  readonly level1Bytes: number
}

/** Returns the horizons of a run, and the values that shorten them. A configurable time lasts at most a quarter of the first third. */
export function horizonsFor(runMs: number): { horizons: Horizon[]; shortened: ShortenedHorizons } {
  const { retained, coordination } = configSchema.parse({})
  const configured = Object.entries({
    'retained.tombstoneTtlMs': retained.tombstoneTtlMs,
    'coordination.memberHorizonMs': coordination.memberHorizonMs,
  }).map(([name, ms]): Horizon => ({
    name,
    unit: 'ms',
    byDefault: ms,
    inRun: Math.min(ms, Math.max(CONFIGURED_MS_MIN, Math.round(runMs / 12))),
  }))
  const divisor = Math.min(DIVISOR_MAX, 2 ** Math.max(0, Math.ceil(Math.log2(FILLING_RUN_MS / runMs))))
  const counted = FILLED_LIMITS.map((name): Horizon => ({
    name,
    unit: 'entries',
    byDefault: limits[name],
    inRun: Math.ceil(limits[name] / divisor),
  }))
  const sized = Object.entries({
    'write buffer of LevelDB': WRITE_BUFFER_BYTES,
    'level 1 of LevelDB': LEVEL_1_BYTES,
  }).map(([name, bytes]): Horizon => ({ name, unit: 'bytes', byDefault: bytes, inRun: bytes / divisor }))
  const fixed = Object.entries({
    'history in etcd': KEPT_HISTORY_MS + COMPACTION_INTERVAL_MS,
    'replica of a departed node': DELETE_AFTER_MS,
    'session expiry of jobs and consumers': SHORT_EXPIRY_SECONDS * 1000,
  }).map(([name, ms]): Horizon => ({ name, unit: 'ms', byDefault: ms, inRun: ms }))
  const valuesOf = (horizons: readonly Horizon[]) =>
    Object.fromEntries(horizons.map(({ name, inRun }) => [name, inRun]))
  return {
    horizons: [...configured, ...counted, ...sized, ...fixed],
    shortened: {
      settings: valuesOf(configured),
      limits: valuesOf(counted),
      writeBufferBytes: WRITE_BUFFER_BYTES / divisor,
      level1Bytes: LEVEL_1_BYTES / divisor,
    },
  }
}
