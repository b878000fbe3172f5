/**
 * Finds the session records that name this node although it has no such session (PROTOCOL 4.5). A crash between the write to the disk and
 * the one to the store leaves such a record, and so does the loss of a data directory. Its client id may never be used again.
 *
 * Only the node itself can tell, so every member reads all records. The members share one read rate.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { SESSION_BUCKETS } from '../records/keys.ts'
import { decodeOwnership, type StoredOwnership } from '../records/session-record.ts'

/** All members together read at most 500 records and 20 buckets per second. */
const PAUSE_PER_RECORD_MS = 2
const PAUSE_PER_BUCKET_MS = 50
const RETRY_MS = 60_000
/** Applies however old the data directory is, because its contents may have been replaced by an outdated copy. */
const FIRST_PASS_DELAY_MS_MIN = 3_600_000

interface ScanContext extends Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys' | 'nodeId'> {
  readonly memberCount: () => number
  readonly isActive: () => boolean
  /** Called for each record that names this node. */
  readonly onRecord: (clientId: ClientId, record: StoredOwnership) => void
  readonly onPassEnd: () => void
}

export class OwnRecordScan {
  readonly #context: ScanContext
  #timer: Timer | undefined
  #isStopped = false

  constructor(context: ScanContext) {
    this.#context = context
  }

  /**
   * The first pass waits too, so that a node that was started on the wrong data directory can still return to the right one. The time since
   * the node began to use this directory counts, or a node that restarts every day would never scan.
   */
  start(dirAgeMs: number): void {
    const delayMs = Math.max(FIRST_PASS_DELAY_MS_MIN, limits.ownRecordScanIntervalMs - dirAgeMs)
    if (this.#timer === undefined) this.#schedulePass(delayMs)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  /** A pass begins at a random bucket, because it can take longer than the node runs. */
  #schedulePass(delayMs: number): void {
    const { clock, random } = this.#context
    const begin = (): void => void this.#read(random.uint32() % SESSION_BUCKETS, SESSION_BUCKETS)
    this.#timer = clock.schedule(delayMs, begin)
  }

  async #read(bucket: number, bucketsLeft: number): Promise<void> {
    const { store, clock, keys, nodeId, memberCount, isActive, onRecord, onPassEnd } = this.#context
    const prefix = keys.sessionsBucket(bucket)
    const page = isActive() ? await store.range(prefix).catch(ignoreUnavailable) : undefined
    if (this.#isStopped) return
    if (page === undefined || !isActive()) {
      this.#timer = clock.schedule(RETRY_MS, () => void this.#read(bucket, bucketsLeft))
      return
    }
    for (const entry of page.entries) {
      const record = decodeOwnership(entry)
      if (record?.node === nodeId) onRecord(entry.key.slice(prefix.length), record)
    }
    if (bucketsLeft === 1) {
      onPassEnd()
      return this.#schedulePass(limits.ownRecordScanIntervalMs)
    }
    const pauseMs = memberCount() * (PAUSE_PER_BUCKET_MS + PAUSE_PER_RECORD_MS * page.entries.length)
    this.#timer = clock.schedule(
      pauseMs,
      () => void this.#read((bucket + 1) % SESSION_BUCKETS, bucketsLeft - 1),
    )
  }
}

function ignoreUnavailable(error: unknown): undefined {
  if (!(error instanceof GrapevineError)) throw error
}
