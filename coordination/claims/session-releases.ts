/**
 * Deletes the records of released sessions, unless another node has taken them over.
 *
 * Deletes that cannot be made synchronously are sent in the background, one batch at a time, and retried until the store responds.
 * Each compares the revision of the record or of the will, so repeated or delayed deletes are harmless. An unsent release can be cancelled.
 * After the store was replaced, only wills are deleted until all nodes have reclaimed their sessions (PROTOCOL 14.2). A record also stays
 * while its client's QoS 0 messages are in transit, so that the next owner has to ask this node (5.11).
 */
import { compareTokens, type ClientId, type FencingToken } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type {
  CoordinationOperation,
  CoordinationOperationResult,
} from '../../core/ports/coordination-store.ts'
import type { SessionHolder } from '../../core/ports/session-ownership.ts'
import { Backoff, pause } from '../../core/backoff.ts'
import { ownershipOf } from '../records/session-record.ts'
import { entryOf, isAtRevision } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface Release {
  readonly token: FencingToken
  /** The record is deleted only if it has this mod revision. */
  readonly modRevision: number
  /** Key of the will to delete with the session, if any. */
  readonly willKey: string | undefined
  /** Set once the record is known to be gone or taken. Only the will is then deleted, if it has this mod revision. */
  readonly willRevision?: number
}

const BATCH_MAX = 100
/** Delay before the first of a run of batches, so that a delete can be cancelled if the client reconnects. Synchronous deletes skip it. */
const DELAY_MS = 50
const CLOSE_MS = 2000
/** Interval at which postponed deletes are reconsidered. */
const POSTPONED_MS = 500

interface ReleasesContext extends Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys'> {
  readonly isAwaitingOwners: () => boolean
  readonly held: Pick<SessionHolder, 'publisherOrder'>
}

export class SessionReleases {
  readonly #context: ReleasesContext
  readonly #backoff: Backoff
  readonly #waiting = new Map<ClientId, Release>()
  #inFlight: ReadonlyMap<ClientId, Release> = new Map()
  #batchDone: Promise<void> = Promise.resolve()
  #isRunning = false
  #isClosed = false

  constructor(context: ReleasesContext) {
    this.#context = context
    this.#backoff = new Backoff(context.clock, context.random, 100, 5000)
  }

  /** Deletes the record now or schedules its deletion. Returns false, leaving the record in place, if too many releases are pending. */
  add(clientId: ClientId, release: Release): boolean {
    const waiting = this.#waiting.get(clientId)
    const order = waiting === undefined ? 1 : compareTokens(release.token, waiting.token)
    if (order < 0 || (order === 0 && release.willKey === undefined)) return true
    if (waiting === undefined && this.#deleteAtOnce(clientId, release)) return true
    if (waiting === undefined && this.#waiting.size >= limits.releasesWaitingMax) return false
    this.#waiting.set(clientId, release)
    if (!this.#isRunning && !this.#isClosed) void this.#run()
    return true
  }

  /** Cancels and returns an unsent release, if there is one. */
  cancel(clientId: ClientId): Release | undefined {
    const release = this.#waiting.get(clientId)
    this.#waiting.delete(clientId)
    return release
  }

  isPending(clientId: ClientId): boolean {
    return this.#waiting.has(clientId) || this.#inFlight.has(clientId)
  }

  /** True if a delete of this session is in flight; `settled` resolves when none is. */
  isInFlight(clientId: ClientId): boolean {
    return this.#inFlight.has(clientId)
  }

  async settled(clientId: ClientId): Promise<void> {
    while (this.#inFlight.has(clientId)) await this.#batchDone
  }

  /** Sends pending releases for a bounded time, as long as the store responds, then stops. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#batchDone
    const endMs = this.#context.clock.now() + CLOSE_MS
    while (this.#waiting.size > 0 && this.#context.clock.now() < endMs) {
      if (!(await this.#sendBatch(() => false))) break
    }
    this.#waiting.clear()
  }

  /** Tries to delete synchronously, which needs a store that supports it and a session without a stored will. Returns true on success. */
  #deleteAtOnce(clientId: ClientId, { modRevision, willKey }: Release): boolean {
    if (willKey !== undefined || this.#inFlight.has(clientId) || this.#isInTransit(clientId)) return false
    const key = this.#context.keys.session(clientId)
    const compare = [isAtRevision(key, modRevision)]
    const transaction = { compare, success: [{ type: 'delete', key }], failure: [] } as const
    return this.#context.store.transactAtOnce?.(transaction)?.succeeded === true
  }

  /** Sends batches of deletes until none is pending. Never rejects. */
  async #run(): Promise<void> {
    this.#isRunning = true
    await pause(this.#context.clock, DELAY_MS)
    while (this.#waiting.size > 0 && !this.#isClosed) {
      const keepsRecords = this.#keepsRecords
      const keepsRecord = (clientId: ClientId): boolean => keepsRecords || this.#isInTransit(clientId)
      if (this.#waiting.entries().every(([id, { willKey }]) => willKey === undefined && keepsRecord(id))) {
        await pause(this.#context.clock, keepsRecords ? POSTPONED_MS : DELAY_MS)
        continue
      }
      const batch = this.#sendBatch(keepsRecord)
      this.#batchDone = batch.then(() => {})
      if (await batch) this.#backoff.reset()
      else await this.#backoff.pause()
    }
    this.#isRunning = false
  }

  /** True while waiting for other nodes to reclaim their sessions, which could recreate a deleted record. False if the backlog is long. */
  get #keepsRecords(): boolean {
    return this.#context.isAwaitingOwners() && this.#waiting.size < limits.releasesWaitingMax / 2
  }

  #isInTransit(clientId: ClientId): boolean {
    return this.#context.held.publisherOrder?.isInTransit(clientId) === true
  }

  /** Sends one batch of deletes. Returns false, and requeues the batch, if it is not known to have been applied. */
  async #sendBatch(keepsRecord: (clientId: ClientId) => boolean): Promise<boolean> {
    const batch = this.#take(keepsRecord)
    const kept = new Set(batch.keys().filter(keepsRecord))
    this.#inFlight = batch
    const success = Array.from(batch, ([id, release]) => this.#guardedDelete(id, release, kept.has(id)))
    const outcome = await this.#context.store.transact({ compare: [], success, failure: [] })
    this.#inFlight = new Map()
    for (const [index, [clientId, release]] of [...batch].entries()) {
      if (outcome.outcome === 'done') this.#onAnswer(clientId, release, outcome.result.results[index])
      else this.#addAgain(clientId, release)
      // The record is still to be deleted. A retry that was queued above takes precedence.
      if (kept.has(clientId) && release.willRevision === undefined)
        this.#addAgain(clientId, { ...release, willKey: undefined })
    }
    return outcome.outcome === 'done'
  }

  #take(keepsRecord: (clientId: ClientId) => boolean): ReadonlyMap<ClientId, Release> {
    const batch = new Map<ClientId, Release>()
    for (const [clientId, release] of this.#waiting) {
      if (batch.size === BATCH_MAX) break
      if (release.willKey === undefined && keepsRecord(clientId)) continue
      batch.set(clientId, release)
      this.#waiting.delete(clientId)
    }
    return batch
  }

  #guardedDelete(clientId: ClientId, release: Release, keepsRecord: boolean): CoordinationOperation {
    const { modRevision, willKey, willRevision } = release
    if (willKey !== undefined && willRevision !== undefined) {
      const compare = [isAtRevision(willKey, willRevision)]
      return {
        type: 'transaction',
        transaction: { compare, success: [{ type: 'delete', key: willKey }], failure: [] },
      }
    }
    const recordKey = this.#context.keys.session(clientId)
    const keys = willKey === undefined ? [recordKey] : [recordKey, willKey]
    return {
      type: 'transaction',
      transaction: {
        compare: [isAtRevision(recordKey, modRevision)],
        success: keys.filter(key => !keepsRecord || key !== recordKey).map(key => ({ type: 'delete', key })),
        failure: keys.map(key => ({ type: 'get', key })),
      },
    }
  }

  /**
   * Retries a failed delete at the new revision if the record was rewritten under the same token. A record with another token stays, but
   * the released session's will is still deleted.
   */
  #onAnswer(clientId: ClientId, release: Release, answer: CoordinationOperationResult | undefined): void {
    if (answer?.type !== 'transaction' || answer.result.succeeded) return
    const record = ownershipOf(answer.result.results[0])
    if (record !== undefined && compareTokens(record.token, release.token) === 0) {
      this.#addAgain(clientId, { ...release, modRevision: record.modRevision })
      return
    }
    const will = entryOf(answer.result.results[1])
    if (will === undefined) return
    const isClaimedAgain =
      record !== undefined && this.#context.keys.will(record.node, record.incarnation, clientId) === will.key
    const isNextWill = isClaimedAgain && will.modRevision >= record.token.revision
    if (!isNextWill) this.#addAgain(clientId, { ...release, willRevision: will.modRevision })
  }

  #addAgain(clientId: ClientId, release: Release): void {
    if (!this.#waiting.has(clientId)) this.#waiting.set(clientId, release)
  }
}
