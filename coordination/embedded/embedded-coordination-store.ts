import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationEntry,
  CoordinationLease,
  CoordinationOutcome,
  CoordinationStore,
  CoordinationStoreStatus,
  CoordinationTransaction,
  CoordinationTransactionResult,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { StoreRefusal } from '../store/store-refusal.ts'
import { CommitQueue, type CommitFailure } from './commit-queue.ts'
import { DiskImage } from './disk-image.ts'
import { KeyValueState } from './key-value-state.ts'
import { WatchHub } from './watch-hub.ts'
import { storeClosed } from '../store/store-calls.ts'

/** The embedded store writes under `coordination/` in `store`, which may be shared, and never closes it. */
export interface EmbeddedCoordinationOptions {
  readonly store: Store
  readonly clock: Clock
  readonly random: Random
  /** How long a call waits for its commit before it fails or reports an unknown outcome. Default 3000. */
  readonly timeoutMs?: number
}

const FAILURE_TEXTS: Readonly<Record<CommitFailure, string>> = {
  late: 'the local store did not commit in time',
  failed: 'the local store failed',
  closed: 'the coordination store was closed before the write was committed',
}

/**
 * The in-process coordination store: `KeyValueState` made durable through a local `Store`.
 *
 * Invariant: no outcome, read or watch exposes a change before it is committed. Keys and values survive a restart, and
 * revisions keep increasing. Leases, leased keys and volatile keys are never persisted, because the processes they
 * describe are gone after a restart.
 */
export class EmbeddedCoordinationStore implements CoordinationStore {
  readonly #options: EmbeddedCoordinationOptions
  readonly #state: KeyValueState
  readonly #disk: DiskImage
  readonly #watches: WatchHub
  readonly #commits: CommitQueue
  /** Sequence number of the last batch appended to the local store. */
  #appended = 0
  readonly #uncommitted: { sequence: number; revision: number }[] = []
  /** Revision up to which changes have been passed to `DiskImage.follow`. */
  #followedRevision: number
  #expiry: Timer | undefined
  #isNotifyScheduled = false
  #fault: string | undefined
  #closed = false

  /** Loads the persisted state. Throws STORE_CORRUPT if an entry is damaged. */
  static async open(options: EmbeddedCoordinationOptions): Promise<EmbeddedCoordinationStore> {
    return new EmbeddedCoordinationStore(options, await DiskImage.read(options.store))
  }

  private constructor(options: EmbeddedCoordinationOptions, disk: DiskImage) {
    this.#options = options
    this.#disk = disk
    this.#state = new KeyValueState(disk.entries, disk.nextRevision)
    this.#followedRevision = this.#state.revision
    this.#watches = new WatchHub(this.#state)
    this.#commits = new CommitQueue(options.clock, options.timeoutMs ?? 3000)
    options.store.onCommitted(upTo => this.#onCommitted(upTo))
    options.store.onFailed(error => this.#onFailed(`the local store failed: ${error.message}`))
  }

  async get(key: string): Promise<{ entry: CoordinationEntry | undefined; revision: number }> {
    this.#assertServing()
    const answer = { entry: this.#state.get(key), revision: this.#state.revision }
    await this.#untilCommitted()
    return answer
  }

  async range(prefix: string): Promise<{ entries: readonly CoordinationEntry[]; revision: number }> {
    this.#assertServing()
    const answer = { entries: this.#state.range(prefix), revision: this.#state.revision }
    await this.#untilCommitted()
    return answer
  }

  transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const fault = this.#closed ? 'the coordination store is closed' : this.#fault
    if (fault !== undefined) return Promise.resolve({ outcome: 'unavailable', reason: fault })
    const result = this.#state.transact(transaction)
    if ('refused' in result)
      return Promise.resolve({ outcome: 'unavailable', reason: result.refused, isRefusal: true })
    this.#persist()
    return new Promise(resolve => {
      this.#whenCommitted(failure => {
        if (failure === undefined) resolve({ outcome: 'done', result })
        else resolve({ outcome: 'unknown', reason: FAILURE_TEXTS[failure] })
      })
    })
  }

  transactAtOnce(transaction: CoordinationTransaction): CoordinationTransactionResult | undefined {
    if (this.#closed || this.#fault !== undefined || this.#uncommitted.length > 0) return undefined
    const { success, failure } = transaction
    const revision = this.#state.revision + 1
    if (!this.#disk.isUntouchedBy(success, revision) || !this.#disk.isUntouchedBy(failure, revision))
      return undefined
    const result = this.#state.transact(transaction)
    if ('refused' in result) return undefined
    this.#persist()
    return result
  }

  async grantLease(ttlMs: number): Promise<CoordinationLease> {
    this.#assertServing()
    const leaseId = this.#newLeaseId()
    this.#state.grantLease(leaseId, ttlMs, this.#options.clock.now())
    this.#armExpiry()
    return { leaseId, ttlMs }
  }

  async keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    this.#assertServing()
    const alive = this.#state.keepAlive(leaseId, this.#options.clock.now())
    this.#armExpiry()
    if (alive) return 'alive'
    await this.#untilCommitted()
    return 'expired'
  }

  async revokeLease(leaseId: string): Promise<void> {
    this.#assertServing()
    this.#state.revokeLease(leaseId)
    this.#persist()
    this.#armExpiry()
    await this.#untilCommitted()
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    if (this.#closed) return { close: () => {} }
    const watch = this.#watches.add(prefix, watcher)
    this.#startWhenCommitted(watch)
    return { close: () => watch.close() }
  }

  async compact(revision: number): Promise<void> {
    this.#assertServing()
    // Watchers are notified of a commit before this continues, so none of them needs the compacted history.
    await this.#untilCommitted()
    const refused = this.#state.compact(revision)
    if (refused !== undefined) throw new StoreRefusal(refused.refused)
  }

  async status(): Promise<CoordinationStoreStatus> {
    if (this.#closed) throw storeClosed()
    const { sizeBytes } = this.#state
    return {
      sizeBytes,
      sizeInUseBytes: sizeBytes,
      quotaBytes: undefined,
      alarm: this.#fault,
      version: 'embedded',
    }
  }

  close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true
      this.#expiry?.cancel()
      this.#watches.close()
      this.#commits.fail('closed')
    }
    return Promise.resolve()
  }

  #newLeaseId(): string {
    const { random } = this.#options
    return `${(random.uint32() & 0x7fffffff) + 1}${String(random.uint32()).padStart(10, '0')}`
  }

  /** Appends the changes since the last call to the local store, omitting leased and volatile keys. */
  #persist(): void {
    const revision = this.#state.revision
    if (revision === this.#followedRevision) return
    const changes = this.#state.changesBetween(this.#followedRevision, revision) ?? []
    this.#followedRevision = revision
    const batch = this.#disk.follow(changes, revision)
    if (batch.length > 0) {
      try {
        this.#appended = this.#options.store.append(batch)
      } catch (error) {
        this.#onFailed(`the local store rejects writes: ${errorMessage(error)}`)
        return
      }
    } else if (this.#uncommitted.length === 0) {
      this.#notifySoon()
      return
    }
    this.#uncommitted.push({ sequence: this.#appended, revision })
  }

  /** Calls `settle` asynchronously, once everything appended so far is committed or the wait has failed. */
  #whenCommitted(settle: (failure: CommitFailure | undefined) => void): void {
    if (this.#fault !== undefined) {
      void Promise.resolve().then(() => settle('failed'))
    } else if (this.#uncommitted.length === 0) {
      void Promise.resolve().then(() => settle(undefined))
    } else {
      this.#commits.wait(this.#appended, settle)
    }
  }

  /** Starts the watch once its initial state is committed. A commit timeout is retried, as a watch has no deadline. */
  #startWhenCommitted(watch: { start(): void }): void {
    this.#whenCommitted(failure => {
      if (failure === undefined) watch.start()
      else if (failure === 'late') this.#startWhenCommitted(watch)
    })
  }

  #untilCommitted(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#whenCommitted(failure => {
        if (failure === undefined) resolve()
        else if (failure === 'closed') reject(storeClosed())
        else reject(new GrapevineError('COORDINATION_UNAVAILABLE', FAILURE_TEXTS[failure]))
      })
    })
  }

  #onCommitted(upTo: number): void {
    let revision: number | undefined
    while (this.#uncommitted[0] !== undefined && this.#uncommitted[0].sequence <= upTo) {
      revision = this.#uncommitted.shift()?.revision
    }
    this.#commits.committed(upTo)
    if (revision !== undefined) this.#notify(revision)
  }

  /** Notifies watchers of the current tick's writes in one batch. */
  #notifySoon(): void {
    if (this.#isNotifyScheduled) return
    this.#isNotifyScheduled = true
    // This can run for every claim, so it avoids `queueMicrotask`, which creates an async resource per call in older Node releases.
    void Promise.resolve().then(() => {
      this.#isNotifyScheduled = false
      // If writes are now waiting for the disk, watchers are notified when they commit.
      if (this.#uncommitted.length === 0) this.#notify(this.#state.revision)
    })
  }

  /** Notifies watchers, then discards the history before `revision` to save memory. */
  #notify(revision: number): void {
    this.#watches.notify(revision)
    this.#state.compact(revision)
  }

  #onFailed(fault: string): void {
    if (this.#fault !== undefined) return
    this.#fault = fault
    this.#expiry?.cancel()
    this.#commits.fail('failed')
  }

  /** Keeps one timer, for the lease that expires next. */
  #armExpiry(): void {
    const { clock } = this.#options
    this.#expiry?.cancel()
    const nextMs = this.#state.nextExpiryMs
    if (nextMs === undefined || this.#closed || this.#fault !== undefined) return
    this.#expiry = clock.schedule(Math.max(0, nextMs - clock.now()), () => {
      this.#state.expireLeases(clock.now())
      this.#persist()
      this.#armExpiry()
    })
  }

  #assertServing(): void {
    if (this.#closed) throw storeClosed()
    if (this.#fault !== undefined) throw new GrapevineError('COORDINATION_UNAVAILABLE', this.#fault)
  }
}
