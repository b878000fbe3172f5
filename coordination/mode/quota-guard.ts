/**
 * Decides when this member pauses its subscription writes to the coordination store, so that they cannot fill it (PROTOCOL 9.5).
 *
 * Each member decides alone, because a full store could not record a common decision.
 */
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { StoreSizeReader } from '../store/store-size.ts'

interface GuardContext extends Pick<CoordinationContext, 'store' | 'clock' | 'logger'> {
  readonly storeSize: StoreSizeReader | undefined
  readonly memberCount: () => number
  /** The space that this member's subscriptions and their history would take at the current rate of changes. */
  readonly forecastBytes: () => number
  /** Called when writes are paused or resumed, but not by `stop`. */
  readonly onChanged: () => void
}

const CHECK_INTERVAL_MS = 5000
/** The share of the quota that all members together may write between two readings of the store's size. */
const UNMEASURED_SHARE_MAX = 0.01
/** Writes resume if the forecast stays below this share of the quota. */
const RESUME_SHARE = 0.6
/** One full window of the forecast. */
const PAUSE_MS_MIN = 60_000
/** After this long, a member no longer assumes that every other member writes as much as it does. */
const LONG_PAUSE_MS = 60 * 60_000
const COMMIT_INTERVAL_MS = 60_000
const COMMIT_LEASE_TTL_MS = 5000

export class QuotaGuard {
  readonly #context: GuardContext
  #timer: Timer | undefined
  #pause: { readonly reason: string; readonly sinceMs: number } | undefined
  #unmeasuredBytes = 0
  #nextCommitMs = 0

  constructor(context: GuardContext) {
    this.#context = context
  }

  /** Why writes were paused, for operators; undefined while they are allowed. */
  get pauseReason(): string | undefined {
    return this.#pause?.reason
  }

  /** Call when the mode requires writes to the store. Idempotent. */
  start(): void {
    if (this.#timer !== undefined) return
    this.#timer = this.#context.clock.repeat(CHECK_INTERVAL_MS, () => {
      this.#check()
      this.#forceCommit()
    })
    void this.#measure()
  }

  /** Also ends a pause. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#pause = undefined
  }

  /** Counts a write, because heavy churn can fill a store between two periodic readings of its size. */
  onWritten(bytes: number): void {
    const { storeSize, memberCount } = this.#context
    const quotaBytes = storeSize?.status?.quotaBytes ?? Infinity
    this.#unmeasuredBytes += bytes
    if (this.#unmeasuredBytes * memberCount() >= quotaBytes * UNMEASURED_SHARE_MAX) void this.#measure()
  }

  /** Call when the store has refused a write for lack of space. */
  onRefused(): void {
    this.#pauseWrites('etcd refused a write with NOSPACE')
  }

  async #measure(): Promise<void> {
    this.#unmeasuredBytes = 0
    await this.#context.storeSize?.refresh()
    this.#check()
  }

  /**
   * etcd reports the space that a compaction has freed only after its next commit, which a quiet cluster with paused writes may never make.
   * An unused lease causes a commit and leaves no history.
   */
  #forceCommit(): void {
    const { store, clock } = this.#context
    if (this.#pause === undefined || clock.now() < this.#nextCommitMs) return
    this.#nextCommitMs = clock.now() + COMMIT_INTERVAL_MS
    store.grantLease(COMMIT_LEASE_TTL_MS).catch(() => undefined)
  }

  #check(): void {
    const { clock, logger, onChanged } = this.#context
    const shortage = this.#shortage()
    if (shortage !== undefined) return this.#pauseWrites(shortage)
    if (this.#pause === undefined || !this.#mayResume(clock.now() - this.#pause.sinceMs)) return
    this.#pause = undefined
    logger.info('resumed writing subscriptions to etcd', { event: 'subscription-mode.writes-resumed' })
    onChanged()
  }

  #shortage(): string | undefined {
    const { storeSize } = this.#context
    if (storeSize?.status === undefined) return undefined
    const { alarm, sizeInUseBytes, quotaBytes = Infinity } = storeSize.status
    if (alarm !== undefined) return `etcd raised the alarm ${alarm}`
    if (sizeInUseBytes >= quotaBytes * limits.etcdQuotaShareMax)
      return `etcd reached ${100 * limits.etcdQuotaShareMax} % of its quota`
    return storeSize.isNearQuota() ? 'etcd’s database file nearly reached the quota' : undefined
  }

  /** Free space alone is not enough: every compaction frees the history, and the same load would fill the store again. */
  #mayResume(pausedMs: number): boolean {
    if (pausedMs < PAUSE_MS_MIN) return false
    const { storeSize, memberCount, forecastBytes } = this.#context
    const status = storeSize?.status
    const isLong = pausedMs >= LONG_PAUSE_MS
    if (status?.quotaBytes === undefined) return isLong
    const addedBytes = forecastBytes() * (isLong ? 1 : memberCount())
    return status.sizeInUseBytes + addedBytes < status.quotaBytes * RESUME_SHARE
  }

  #pauseWrites(reason: string): void {
    if (this.#timer === undefined || this.#pause !== undefined) return
    const { clock, logger, storeSize, onChanged } = this.#context
    this.#pause = { reason, sinceMs: clock.now() }
    logger.warn(
      'paused writing subscriptions to etcd, which is running out of space; they propagate over the mesh links instead; ' +
        'run "grapevine mode set gossip", or raise the quota',
      {
        event: 'subscription-mode.writes-paused',
        reason,
        inUseBytes: storeSize?.status?.sizeInUseBytes ?? 0,
        quotaBytes: storeSize?.status?.quotaBytes ?? 0,
      },
    )
    onChanged()
  }
}
