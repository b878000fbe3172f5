/**
 * Updates a session's will or expiry interval in the coordination store without changing its owner.
 *
 * Writes for one client id are sequential, and each attempt uses the latest values. Every write keeps the token and
 * compares the record's revision, so a migrated session is not touched. A change is retried while the session is
 * owned, even after a caller's wait for it has timed out. The retry of a write of unknown outcome rewrites the record, so that the
 * store can no longer apply that write after a later change. Never rejects.
 */
import { compareTokens, type ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationOperation, CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import { Backoff } from '../../core/backoff.ts'
import { putOwnership, type StoredOwnership, ownershipOf } from '../records/session-record.ts'
import { isAtRevision, readOnly } from '../store/store-calls.ts'
import type { ContestContext } from './contest-context.ts'
import type { OwnedRecord } from './owned-sessions.ts'

export interface RewriteContext extends Pick<
  ContestContext,
  'batcher' | 'clock' | 'random' | 'keys' | 'nodeId' | 'stats' | 'self'
> {
  /** Returns the session's cached record: the same object for as long as the same ownership lasts. */
  owned(clientId: ClientId): OwnedRecord | undefined
}

interface Change {
  readonly owned: OwnedRecord
  /** The pending will change. A `value` of undefined deletes the will. */
  will?: { readonly value: Uint8Array | undefined }
  expiry?: number
  /** True if the next write must rewrite the record even if its expiry interval is unchanged. */
  isRewriteDue?: boolean
  waiting: ((isKept: boolean) => void)[]
}

/** Outcome of a write attempt. `kept`: stored. `again`: the comparison failed; retry at once. `unavailable`: failed or unconfirmed. */
type Attempt = 'kept' | 'not-owned' | 'again' | 'unavailable'

/** Once a change is this old, an attempt that finds the store unavailable ends its callers' wait. Also each operation's send deadline. */
const WAIT_MS = 3000

export class ClaimRewrites {
  readonly #context: RewriteContext
  readonly #changes = new Map<ClientId, Change>()
  #isClosed = false

  constructor(context: RewriteContext) {
    this.#context = context
  }

  /** Resolves to true once this or a later will change is stored, or to false on failure or timeout. Writing continues after a timeout. */
  putWill(clientId: ClientId, owned: OwnedRecord, value: Uint8Array): Promise<boolean> {
    const change = this.#changeOf(clientId, owned)
    if (change === undefined) return Promise.resolve(false)
    // An embedded store has not persisted this record (see `putOwnership`), but needs it to find the will after a restart.
    if (!owned.hasWill && owned.expirySeconds === 0) change.isRewriteDue = true
    // Set this before writing: even a will written with unknown outcome must be deleted eventually.
    owned.hasWill = true
    change.will = { value }
    return new Promise(resolve => change.waiting.push(resolve))
  }

  /** Deletes the will in the background. */
  deleteWill(clientId: ClientId, owned: OwnedRecord): void {
    const change = this.#changeOf(clientId, owned)
    if (change !== undefined) change.will = { value: undefined }
  }

  /** True if a write for that client is queued or in flight. */
  isPending(clientId: ClientId): boolean {
    return this.#changes.has(clientId)
  }

  /** Returns the expiry interval the record will have once pending writes complete. */
  expiryOf(clientId: ClientId, owned: OwnedRecord): number {
    const change = this.#changes.get(clientId)
    return (change?.owned === owned ? change.expiry : undefined) ?? owned.expirySeconds
  }

  /** Writes the expiry interval in the background. */
  setExpiry(clientId: ClientId, owned: OwnedRecord, seconds: number): void {
    const change = this.#changeOf(clientId, owned)
    if (change !== undefined) change.expiry = seconds
  }

  /** Resolves to true once this or a later interval is stored, or to false on failure or timeout. Writing continues after a timeout. */
  putExpiry(clientId: ClientId, owned: OwnedRecord, seconds: number): Promise<boolean> {
    const change = this.#changeOf(clientId, owned)
    if (change === undefined) return Promise.resolve(false)
    change.expiry = seconds
    return new Promise(resolve => change.waiting.push(resolve))
  }

  /** Sets the session's binding. Resolves like `putExpiry`. */
  putUser(clientId: ClientId, owned: OwnedRecord, user: string | undefined): Promise<boolean> {
    const change = this.#changeOf(clientId, owned)
    if (change === undefined) return Promise.resolve(false)
    owned.user = user
    change.isRewriteDue = true
    return new Promise(resolve => change.waiting.push(resolve))
  }

  close(): void {
    this.#isClosed = true
  }

  #changeOf(clientId: ClientId, owned: OwnedRecord): Change | undefined {
    const waiting = this.#changes.get(clientId)
    if (waiting?.owned === owned) return waiting
    if (this.#isClosed || this.#changes.size >= limits.claimsWaitingMax) {
      this.#context.stats.rewritesDropped++
      return undefined
    }
    const change: Change = { owned, waiting: [] }
    this.#changes.set(clientId, change)
    void this.#run(clientId, change)
    return change
  }

  async #run(clientId: ClientId, change: Change): Promise<void> {
    const { clock, random } = this.#context
    const backoff = new Backoff(clock, random, 50, 2000)
    const endMs = clock.now() + WAIT_MS
    // Let changes requested in the same tick join the first write.
    await Promise.resolve()
    while (!this.#isClosed && this.#context.owned(clientId) === change.owned) {
      const { will, expiry } = change
      const { user } = change.owned
      const attempt = await this.#attempt(clientId, change)
      if (attempt === 'not-owned') break
      if (change.owned.user !== user) change.isRewriteDue = true
      else if (attempt === 'kept') {
        if (change.will === will) delete change.will
        if (change.expiry === expiry) delete change.expiry
        if (change.will === undefined && change.expiry === undefined) return this.#end(clientId, change, true)
      }
      if (attempt === 'unavailable') {
        if (clock.now() >= endMs) this.#settle(change, false)
        await backoff.pause()
      }
    }
    this.#end(clientId, change, false)
  }

  #end(clientId: ClientId, change: Change, isKept: boolean): void {
    if (this.#changes.get(clientId) === change) this.#changes.delete(clientId)
    this.#settle(change, isKept)
  }

  #settle(change: Change, isKept: boolean): void {
    for (const settle of change.waiting.splice(0)) settle(isKept)
  }

  async #attempt(clientId: ClientId, change: Change): Promise<Attempt> {
    const { owned, will, expiry = owned.expirySeconds } = change
    let record: StoredOwnership | undefined
    if (expiry !== owned.expirySeconds || change.isRewriteDue === true) {
      const found = await this.#read(clientId, owned)
      if (typeof found === 'string') return found
      record = found
    }
    const transaction = this.#transaction(clientId, owned, will, record && { record, expiry })
    if (transaction.success.length === 0) return 'kept'
    const { batcher, clock } = this.#context
    const outcome = await batcher.submit(clientId, () => transaction, clock.now() + WAIT_MS)
    if (outcome.outcome === 'unknown') change.isRewriteDue = true
    if (outcome.outcome !== 'done') return 'unavailable'
    if (!outcome.result.succeeded) return this.#onRecordChanged(clientId, owned)
    if (record !== undefined) {
      owned.modRevision = outcome.result.revision
      owned.expirySeconds = expiry
      // A will that was set during this write may need the record persisted.
      if (change.will === will) change.isRewriteDue = false
    }
    if (will !== undefined) owned.hasWill = will.value !== undefined || change.will !== will
    return 'kept'
  }

  #transaction(
    clientId: ClientId,
    owned: OwnedRecord,
    will: Change['will'],
    rewrite: { readonly record: StoredOwnership; readonly expiry: number } | undefined,
  ): CoordinationTransaction {
    const { keys, nodeId } = this.#context
    const recordKey = keys.session(clientId)
    const success: CoordinationOperation[] = []
    if (will !== undefined) {
      const key = keys.will(nodeId, this.#context.self().incarnation, clientId)
      const { value } = will
      success.push(value === undefined ? { type: 'delete', key } : { type: 'put', key, value })
    }
    if (rewrite !== undefined) {
      const { record, expiry } = rewrite
      const rewritten = { ...record, tokenRevision: owned.token.revision, expiry, user: owned.user }
      success.push(putOwnership(recordKey, rewritten, owned.hasWill))
    }
    return { compare: [isAtRevision(recordKey, owned.modRevision)], success, failure: [] }
  }

  /** Rereads after a failed comparison: our own write of unknown outcome may have advanced the revision. */
  async #onRecordChanged(clientId: ClientId, owned: OwnedRecord): Promise<Attempt> {
    const found = await this.#read(clientId, owned)
    return typeof found === 'string' ? found : 'again'
  }

  /** Returns the record and caches its revision, or returns the reason it cannot be rewritten. */
  async #read(
    clientId: ClientId,
    owned: OwnedRecord,
  ): Promise<StoredOwnership | 'not-owned' | 'unavailable'> {
    const { batcher, clock, keys } = this.#context
    const read = readOnly([keys.session(clientId)])
    const outcome = await batcher.submit(clientId, () => read, clock.now() + WAIT_MS)
    if (outcome.outcome !== 'done') return 'unavailable'
    const owner = ownershipOf(outcome.result.results[0])
    if (owner === undefined || compareTokens(owner.token, owned.token) !== 0) return 'not-owned'
    owned.modRevision = owner.modRevision
    return owner
  }
}
