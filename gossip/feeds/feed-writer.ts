/**
 * Writes this node's interest to the coordination store: deltas as a log, and occasional snapshots so that the log can
 * be truncated.
 *
 * One write is in flight at a time. While both are due, log writes and snapshot writes alternate. A snapshot writes only the segments
 * that changed since the previous one. Invariant: the stored snapshot and log together equal this node's announced interest at the end of
 * the log. A Bloom filter rebuild or a queue overflow suspends this invariant until the next snapshot is stored. After a failed write, the
 * writer deletes its records and starts again with a new snapshot.
 */
import { batches } from '../../core/collections/batches.ts'
import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type {
  InterestRecord,
  InterestRecordChange,
  InterestRecords,
} from '../../core/ports/interest-records.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import { decodeDelta } from '../wire/delta-codec.ts'
import {
  BASE_NAME,
  encodeBase,
  encodeLog,
  logName,
  patternsName,
  segmentName,
  splitValue,
} from '../wire/feed-codec.ts'
import { encodePatterns, encodeSegments, type InterestPull } from '../wire/interest-frame-codec.ts'
import type { LocalInterest } from '../local-interest.ts'
import type { Pattern } from '../wire/pattern-codec.ts'
import type { Segment } from '../wire/segment-codec.ts'

export interface FeedWriterComponents {
  readonly records: Pick<InterestRecords, 'clear' | 'write'>
  readonly clock: Clock
  readonly local: Pick<LocalInterest, 'repairFor' | 'checksums'>
  /** Called when the stored records become complete or are lost, and with `full` when the store has no space. */
  readonly onChanged: (fault: 'full' | undefined) => void
}

interface Queued {
  readonly message: Uint8Array
  readonly firstSequence: number
  readonly lastSequence: number
}

/** One value of the delta log in the coordination store, which may be split over several records. */
interface Logged {
  readonly names: readonly string[]
  readonly lastSequence: number
  readonly bytes: number
}

/** Checksums and records of the stored snapshot, which the next snapshot replaces. */
interface Written extends InterestPull {
  readonly segments: ReadonlyMap<number, KeptRecord>
  readonly patterns: PatternRecords<KeptRecord>
}

/** A stored record, without its value. */
interface KeptRecord {
  readonly name: string
  readonly bytes: number
}

/** The records that hold all of a snapshot's patterns (see `Pattern`). */
interface PatternRecords<R> {
  readonly set: number
  readonly values: number
  readonly records: readonly R[]
}

/** A snapshot in progress, with its remaining writes. */
interface Snapshot {
  /** Sequence of the last change that the snapshot includes. */
  readonly sequence: number
  readonly writes: (readonly InterestRecordChange[])[]
  readonly written: Written
  /** Names of the segment and pattern records that the snapshot writes. */
  readonly names: readonly string[]
  /** Log values that the snapshot covers and therefore deletes. */
  readonly superseded: ReadonlySet<Logged>
}

/** Minimum time between the starts of two log writes, except for urgent batches. */
export const WRITE_INTERVAL_MS = 50
/** Urgent writes are limited, because each stays in the store's history. The burst covers the start of a large application. */
const URGENT_WRITES = { perSecond: 10, burst: 2000 }
/** Interval of an idle writer's empty writes, which check that its records still exist. Also the retry delay if the store is full. */
export const PROBE_INTERVAL_MS = 5000
const LOG_BYTES_MIN = 64 * 1024
/** A few thousand changes touch every segment, so rewriting a large snapshot after a short log would fill the store's history. */
const LOG_VALUES_PER_SEGMENT = 4
const PATTERN_BYTES = 256
const LOG_VALUE_BYTES = 4 * limits.routeValueBytesMax

const NOTHING: Written = {
  generation: 0,
  patternCount: 0,
  patternChecksum: 0,
  checksums: new Uint32Array(0),
  segments: new Map(),
  patterns: { set: 0, values: 0, records: [] },
}

export class FeedWriter {
  /** True once a whole snapshot is stored, so that readers can load the records. A failed write or `stop` resets it. */
  isWritten = false
  readonly #components: FeedWriterComponents
  #run: object | undefined
  #queue: Queued[] = []
  #queueBytes = 0
  #log: Logged[] = []
  #logBytes = 0
  #written: Written = NOTHING
  #snapshot: Snapshot | undefined
  /** Number of snapshots that rewrote the patterns, including abandoned ones. It makes the names of their records unique. */
  #patternSets = 0
  /** Names of records that abandoned snapshots may have left behind. */
  #orphans: readonly string[] = []
  #isSnapshotDue = true
  /** Settles when all operations started so far have finished. */
  #last: Promise<unknown> = Promise.resolve()
  #wake = (): void => {}
  #nextLogMs = 0
  readonly #urgentWrites: RateLimit

  constructor(components: FeedWriterComponents) {
    this.#components = components
    this.#urgentWrites = new RateLimit(components.clock, URGENT_WRITES.perSecond, URGENT_WRITES.burst)
  }

  get isRunning(): boolean {
    return this.#run !== undefined
  }

  /** Starts writing, beginning with a full snapshot. Idempotent. */
  start(): void {
    if (this.#run !== undefined) return
    const run = {}
    this.#run = run
    this.#last = this.#last.then(() => this.#work(run))
  }

  /** Stops writing and leaves the records in place; see `erase`. */
  stop(): void {
    this.#run = undefined
    this.isWritten = false
    this.#forget()
    this.#queue = []
    this.#queueBytes = 0
    this.#wake()
  }

  /** Deletes the records. Call it after `stop`. */
  erase(): void {
    this.#last = this.#last.then(() => this.#components.records.clear())
  }

  /**
   * Queues the encoded deltas of one batch for the log, in order. The caller must not modify them afterwards. An urgent batch does not
   * wait for the write interval.
   */
  add(messages: readonly Uint8Array[], isUrgent = false): void {
    if (this.#run === undefined) return
    if (isUrgent && this.#nextLogMs > this.#components.clock.now() && this.#urgentWrites.take(1))
      this.#nextLogMs = 0
    for (const message of messages) {
      const delta = decodeDelta(message)
      if (delta === undefined) throw new Error('cannot decode a delta that this node encoded')
      const { firstSequence, lastSequence } = delta
      this.#queue.push({ message, firstSequence, lastSequence })
      this.#queueBytes += message.length
    }
    if (this.#queueBytes > limits.routeQueueBytesMax) this.#restartLog()
    this.#wake()
  }

  /** Schedules a new snapshot. Call it after a Bloom filter rebuild, because later deltas cannot be applied to the old snapshot. */
  renew(): void {
    this.#restartSnapshot()
    this.#wake()
  }

  /** Drops the queued deltas in favour of a snapshot, because the coordination store cannot keep up. */
  #restartLog(): void {
    this.#queue = []
    this.#queueBytes = 0
    this.#restartSnapshot()
  }

  #restartSnapshot(): void {
    this.#orphans = [...this.#orphans, ...(this.#snapshot?.names ?? [])]
    this.#snapshot = undefined
    this.#isSnapshotDue = true
  }

  /** Resets the state to that of an empty store. */
  #forget(): void {
    this.#log = []
    this.#logBytes = 0
    this.#written = NOTHING
    this.#orphans = []
    this.#snapshot = undefined
    this.#isSnapshotDue = true
  }

  /** Writes queued deltas and snapshots until the writer is stopped. Rejects only if an invariant is broken. */
  async #work(run: object): Promise<void> {
    const { records, clock } = this.#components
    if (this.#run !== run || !(await records.clear())) return
    this.#nextLogMs = 0
    let nextProbeMs = 0
    let isSnapshotsTurn = false
    while (this.#run === run) {
      this.#plan()
      const snapshot = this.#snapshot
      const isLogDue = this.#queue.length > 0 && clock.now() >= this.#nextLogMs
      // With a slow store and steady changes the log is always due, and would starve the snapshot.
      if (snapshot !== undefined && !this.#isAheadOfLog(snapshot) && (isSnapshotsTurn || !isLogDue)) {
        isSnapshotsTurn = false
        await this.#writeSnapshot(run, snapshot)
      } else if (isLogDue) {
        isSnapshotsTurn = true
        this.#nextLogMs = clock.now() + WRITE_INTERVAL_MS
        await this.#writeLog(run)
      } else if (clock.now() >= nextProbeMs && this.#queue.length === 0) {
        await this.#write(run, [])
      } else {
        await this.#pause((this.#queue.length > 0 ? this.#nextLogMs : nextProbeMs) - clock.now())
        continue
      }
      nextProbeMs = clock.now() + PROBE_INTERVAL_MS
    }
  }

  /**
   * True if the snapshot includes changes that are still queued for the log. Its segments overwrite the stored ones, so a reader
   * would attribute those changes to an earlier sequence.
   */
  #isAheadOfLog({ sequence }: Snapshot): boolean {
    return (this.#queue[0]?.firstSequence ?? Infinity) <= sequence
  }

  async #writeLog(run: object): Promise<void> {
    const first = this.#queue[0] as Queued
    let bytes = 0
    let count = 0
    // Always take one message, even if it exceeds the limit.
    while (count < this.#queue.length && (count === 0 || bytes < LOG_VALUE_BYTES)) {
      bytes += (this.#queue[count++] as Queued).message.length
    }
    const taken = this.#queue.splice(0, count)
    this.#queueBytes -= bytes
    const lastSequence = (taken[count - 1] as Queued).lastSequence
    const changes = splitValue(logName(first.firstSequence), encodeLog(taken.map(({ message }) => message)))
    if (!(await this.#write(run, changes))) return
    this.#log.push({ names: changes.map(({ name }) => name), lastSequence, bytes })
    this.#logBytes += bytes
  }

  async #writeSnapshot(run: object, snapshot: Snapshot): Promise<void> {
    const changes = snapshot.writes[0] ?? []
    if (!(await this.#write(run, changes)) || this.#snapshot !== snapshot) return
    snapshot.writes.shift()
    if (snapshot.writes.length > 0) return
    this.#snapshot = undefined
    this.#orphans = []
    this.#written = snapshot.written
    this.#log = this.#log.filter(logged => !snapshot.superseded.has(logged))
    this.#logBytes = this.#log.reduce((sum, { bytes }) => sum + bytes, 0)
    if (this.isWritten) return
    this.isWritten = true
    this.#components.onChanged(undefined)
  }

  /** Returns false if the writer was stopped or the write failed. After a failure it clears all its records. */
  async #write(run: object, changes: readonly InterestRecordChange[]): Promise<boolean> {
    const { clock, records, onChanged } = this.#components
    const outcome = await records.write(changes)
    if (this.#run !== run) return false
    if (outcome === 'done') return true
    const wasWritten = this.isWritten
    this.isWritten = false
    this.#forget()
    if (outcome === 'full') {
      onChanged('full')
      // Loop, because a new delta ends `#pause` early but must not cause an earlier retry.
      const retryAtMs = clock.now() + PROBE_INTERVAL_MS
      while (this.#run === run && clock.now() < retryAtMs) await this.#pause(retryAtMs - clock.now())
    } else if (wasWritten) {
      onChanged(undefined)
    }
    if (this.#run === run) await records.clear()
    return false
  }

  #plan(): void {
    if (this.#snapshot !== undefined) return
    const { valuesMax, bytesMax } = logLimits(this.#written.segments.size, bytesOf(this.#written))
    const isLong = this.#log.length > valuesMax || this.#logBytes > bytesMax
    if (!this.#isSnapshotDue && !isLong) return
    this.#isSnapshotDue = false
    this.#snapshot = this.#makeSnapshot()
  }

  #makeSnapshot(): Snapshot {
    const { local } = this.#components
    const before = this.#written
    const repair = local.repairFor(before)
    const { summary } = repair
    const changed = segmentRecords(summary.generation, repair.segments)
    const segments = new Map(summary.generation === before.generation ? before.segments : [])
    for (const [index, record] of changed) segments.set(index, kept(record))
    const made = repair.patterns && patternRecords(++this.#patternSets, repair.patterns)
    const patterns = made === undefined ? before.patterns : { ...made, records: made.records.map(kept) }
    const puts = [...changed.values(), ...(made?.records ?? [])]
    const base = encodeBase({ summary, patternSet: patterns.set, patternValues: patterns.values })
    const current = new Set([...segments.values(), ...patterns.records].map(({ name }) => name))
    const stale = [...before.segments.values(), ...before.patterns.records].map(({ name }) => name)
    const superseded = this.#log.filter(({ lastSequence }) => lastSequence <= summary.sequence)
    const obsolete = new Set(superseded.flatMap(({ names }) => names))
    for (const name of [...stale, ...this.#orphans]) if (!current.has(name)) obsolete.add(name)
    const { generation, patternCount, patternChecksum } = summary
    const checksums = local.checksums.slice()
    return {
      sequence: summary.sequence,
      // Stale records are deleted only after their replacements are written.
      writes: [
        ...inWrites(puts),
        splitValue(BASE_NAME, base),
        ...inWrites([...obsolete].map(name => ({ name, value: undefined }))),
      ],
      written: { generation, patternCount, patternChecksum, checksums, segments, patterns },
      names: puts.map(({ name }) => name),
      superseded: new Set(superseded),
    }
  }

  /** Resolves after `ms`, or earlier on `#wake`. */
  #pause(ms: number): Promise<void> {
    return new Promise(resolve => {
      // Wait a minimum time: a floating-point remainder could be too small to advance the clock.
      const timer = this.#components.clock.schedule(Math.max(1, ms), resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}

/**
 * Estimates the bytes that a node of this size occupies in the coordination store before compaction. It allows for
 * `PATTERN_BYTES` per pattern, a log as large as the snapshot, and one rewrite of the snapshot.
 */
export function recordedBytes({ bloomBytes, patterns }: { bloomBytes: number; patterns: number }): number {
  return 3 * Math.max(LOG_BYTES_MIN, bloomBytes + patterns * PATTERN_BYTES)
}

/** Returns the log length and size that trigger a snapshot. The size is that of the snapshot itself, within bounds. */
export function logLimits(segments: number, snapshotBytes: number): { valuesMax: number; bytesMax: number } {
  return {
    valuesMax: Math.max(limits.routeLogValuesMax, LOG_VALUES_PER_SEGMENT * segments),
    bytesMax: Math.min(limits.routeLogBytesMax, Math.max(LOG_BYTES_MIN, snapshotBytes)),
  }
}

function bytesOf({ segments, patterns }: Written): number {
  let bytes = 0
  for (const record of [...segments.values(), ...patterns.records]) bytes += record.bytes
  return bytes
}

function segmentRecords(generation: number, segments: readonly Segment[]): Map<number, InterestRecord> {
  const records = new Map<number, InterestRecord>()
  const buffer = new ByteWriter()
  for (const segment of segments) {
    const name = segmentName(generation, segment.index)
    for (const frame of encodeSegments([segment], buffer))
      records.set(segment.index, splitValue(name, frame)[0] as InterestRecord)
  }
  return records
}

function patternRecords(set: number, patterns: readonly Pattern[]): PatternRecords<InterestRecord> {
  const values = Array.from(encodePatterns(patterns), (frame, at) => splitValue(patternsName(set, at), frame))
  return { set, values: values.length, records: values.flat() }
}

function kept({ name, value }: InterestRecord): KeptRecord {
  return { name, bytes: value.length }
}

/** Splits changes, in order, into writes that respect the size limits. */
function inWrites(changes: readonly InterestRecordChange[]): Iterable<InterestRecordChange[]> {
  const { routeWriteChangesMax, routeWriteBytesMax } = limits
  return batches(changes, routeWriteChangesMax, routeWriteBytesMax, ({ value }) => value?.length ?? 0)
}
