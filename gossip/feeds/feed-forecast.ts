/** Predicts the writes of `FeedWriter` from a node's recent subscription changes, in either mode. */
import { HASH_POSITIONS, SEGMENT_POSITIONS } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { FeedLoad, RecordGroup } from '../../core/ports/subscription-mode.ts'
import type { InterestSize } from '../local-interest.ts'
import { decodeDelta, EXACT_CHANGE_BYTES } from '../wire/delta-codec.ts'
import { logLimits, PROBE_INTERVAL_MS, WRITE_INTERVAL_MS } from './feed-writer.ts'

const WINDOW_MS = 60_000
const SEGMENT_BYTES = SEGMENT_POSITIONS / 8
/** The length prefix of a delta in a log value. */
const LENGTH_BYTES = 4

/** A write that `FeedWriter` would make to its log. */
interface LogWrite {
  readonly atMs: number
  bytes: number
  hashChanges: number
  hasPatterns: boolean
}

export class FeedForecast {
  readonly #clock: Pick<Clock, 'now'>
  readonly #intervalMs: number
  readonly #sinceMs: number
  /** Oldest first; at most one per `#intervalMs` of the window. */
  readonly #writes: LogWrite[] = []

  constructor(clock: Pick<Clock, 'now'>, batchIntervalMs: number) {
    this.#clock = clock
    this.#intervalMs = Math.max(WRITE_INTERVAL_MS, batchIntervalMs)
    this.#sinceMs = clock.now()
  }

  /** Counts one batch of encoded deltas. `changedAtMs` is the time of its first change. */
  add(messages: readonly Uint8Array[], changes: number, changedAtMs: number): void {
    const nowMs = this.#clock.now()
    while ((this.#writes[0]?.atMs ?? nowMs) < nowMs - WINDOW_MS) this.#writes.shift()
    let write = this.#writeFor(changedAtMs)
    // Gossip lengthens its batches under load. In etcd mode, the same changes would take several writes.
    for (let index = 1; index < changes && changedAtMs + index * this.#intervalMs < nowMs; index++)
      write = this.#writeFor(changedAtMs + index * this.#intervalMs)
    for (const message of messages) {
      const { exact, patterns } = decodeDelta(message)!
      write.bytes += LENGTH_BYTES + message.length
      write.hashChanges += exact.length / EXACT_CHANGE_BYTES
      write.hasPatterns ||= patterns.length > 0
    }
  }

  /** Returns the load of the last minute for interest of this size. */
  load(size: InterestSize): FeedLoad {
    const nowMs = this.#clock.now()
    const windowMs = Math.max(1, Math.min(WINDOW_MS, nowMs - this.#sinceMs))
    const writes = this.#writes.filter(({ atMs }) => atMs >= nowMs - windowMs)
    const logBytes = sum(writes.map(({ bytes }) => bytes))
    const { segments, patterns } = snapshotOf(size)
    const { valuesMax, bytesMax } = logLimits(segments.count, segments.bytes + patterns.bytes)
    const snapshots = Math.min(writes.length, Math.max(writes.length / valuesMax, logBytes / bytesMax))
    const perSnapshot = (total: number): number => (snapshots === 0 ? 0 : total / snapshots)
    // A snapshot rewrites the segments that have changed, and all patterns if any has.
    const hashChanges = perSnapshot(sum(writes.map(write => write.hashChanges)))
    const rewritten = [
      scaled(segments, 1 - Math.exp(-hashChanges / segments.count)),
      scaled(patterns, Math.min(1, perSnapshot(writes.filter(write => write.hasPatterns).length))),
    ]
    const putWrites = Math.max(
      sum(rewritten.map(({ count }) => count)) / limits.routeWriteChangesMax,
      sum(rewritten.map(({ bytes }) => bytes)) / limits.routeWriteBytesMax,
    )
    const deleteWrites = perSnapshot(writes.length) / limits.routeWriteChangesMax
    // One more write stores the snapshot's description.
    const snapshotWrites = snapshots * (Math.ceil(putWrites) + 1 + Math.ceil(deleteWrites))
    return {
      windowMs,
      snapshot: [segments, patterns],
      log: { count: writes.length, bytes: logBytes },
      rewritten: rewritten.map(group => scaled(group, snapshots)),
      writes: writes.length + snapshotWrites + probesBetween(writes, nowMs - windowMs, nowMs),
    }
  }

  /** Returns the first write at or after a change. */
  #writeFor(changedAtMs: number): LogWrite {
    const last = this.#writes.at(-1)
    if (last !== undefined && last.atMs >= changedAtMs) return last
    const atMs = Math.max(changedAtMs, (last?.atMs ?? -Infinity) + this.#intervalMs)
    const write = { atMs, bytes: 0, hashChanges: 0, hasPatterns: false }
    this.#writes.push(write)
    return write
  }
}

function snapshotOf({ bloomBytes, hashes, patternBytes }: InterestSize) {
  // A sparse segment is stored as two bytes per set position.
  const bytes = Math.min(bloomBytes, 2 * HASH_POSITIONS * hashes)
  return {
    segments: { count: bloomBytes / SEGMENT_BYTES, bytes },
    patterns: { count: Math.ceil(patternBytes / limits.routeValueBytesMax), bytes: patternBytes },
  }
}

/** Counts the empty writes of an idle writer. */
function probesBetween(writes: readonly LogWrite[], fromMs: number, toMs: number): number {
  if (writes.length === 0) return (toMs - fromMs) / PROBE_INTERVAL_MS
  const endsMs = [...writes.map(({ atMs }) => atMs), toMs]
  const gapsMs = endsMs.map((endMs, index) => endMs - (endsMs[index - 1] ?? fromMs))
  return sum(gapsMs.map(gapMs => Math.floor(Math.max(0, gapMs) / PROBE_INTERVAL_MS)))
}

function scaled({ count, bytes }: RecordGroup, factor: number): RecordGroup {
  return { count: count * factor, bytes: bytes * factor }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
