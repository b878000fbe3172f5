import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../core/ids.ts'
import type { StagedOrigin } from '../../core/ports/storage/session-journal.ts'
import { encodeOwnership, type StoredOwnership, ownershipOf } from '../records/session-record.ts'
import { isAtRevision, newNonce, readOnly, resultOf } from '../store/store-calls.ts'
import { OPERATIONS_MAX } from './claim-batcher.ts'
import type { CoordinationContext } from '../coordination-context.ts'

/**
 * Outcome of an outgoing migration. `kept`: the ownership record names this node, and a claimant's compare-and-swap that is still in flight
 * will fail. `moved`: another node owns the session. `ended`: the session has no owner. `unknown`: undecided, e.g. the store is down or
 * was just replaced. `taken`: another node replaced this node's record without receiving the session. `own` is set with `unknown` if the
 * record is from a later claim by this incarnation, which missed the result. Only another claim can then end the migration.
 */
export type MigrationOutcome =
  | { readonly outcome: 'kept' | 'ended' | 'taken' | 'unknown'; readonly own?: StoredOwnership }
  | { readonly outcome: 'moved'; readonly to: NodeId }

type Lookup = StoredOwnership | undefined | 'unknown'

export interface OutcomesContext extends Pick<CoordinationContext, 'store' | 'random' | 'keys' | 'nodeId'> {
  ownIncarnation(): StoredOwnership['incarnation']
  /** False while this node is suspended. */
  isActive(): boolean
  /** True while records may be missing or stale because the store was replaced. If omitted, always false. */
  readonly isSettling?: () => boolean
  /** The nodes that are waited for because they have not reclaimed their sessions in a replaced store. If omitted, none. */
  readonly awaitedOwners?: () => readonly NodeId[]
}

/**
 * Determines the outcome of migrations from the ownership records.
 *
 * Invariants: `kept` is returned only after rewriting the record under the same token, so that a claimant that was given consent
 * fails its compare-and-swap (PROTOCOL 5.3). After the store was emptied or restored, `settle` and `find` return `unknown` until running
 * nodes have had time to reclaim their sessions. A node that is down may still own the session after that.
 */
export class SessionOutcomes {
  readonly #context: OutcomesContext
  /** The lookups of the request in flight, followed by those that wait for the next. */
  readonly #lookups: { readonly clientId: ClientId; readonly resolve: (found: Lookup) => void }[] = []

  constructor(context: OutcomesContext) {
    this.#context = context
  }

  /** Tries to revoke this node's consent to a takeover by `to` by rewriting the record. Returns the migration's outcome; never rejects. */
  async settle(clientId: ClientId, token: FencingToken, to: NodeId): Promise<MigrationOutcome> {
    const { store, random, keys, nodeId, isSettling, awaitedOwners } = this.#context
    const record = await this.#read(clientId)
    // A suspended node first learns from its `lost/` keys which sessions were taken. The record may no longer show that.
    if (record === 'unknown' || !this.#context.isActive()) return { outcome: 'unknown' }
    if (record?.from === nodeId && isFreshStartAfter(record, token)) return { outcome: 'taken' }
    const isOwn = record?.node === nodeId && record.incarnation === this.#context.ownIncarnation()
    if (isOwn && compareTokens(record.token, token) > 0) return { outcome: 'unknown', own: record }
    if (record?.node !== nodeId || compareTokens(record.token, token) !== 0) return outcomeOf(record, nodeId)
    if (awaitedOwners?.().includes(to) === true) return { outcome: 'unknown' }
    const value = encodeOwnership({ ...record, tokenRevision: token.revision, nonce: newNonce(random) })
    const key = keys.session(clientId)
    const written = await store.transact({
      compare: [isAtRevision(key, record.modRevision)],
      success: [{ type: 'put', key, value }],
      failure: [{ type: 'get', key }],
    })
    if (written.outcome !== 'done' || isSettling?.() === true) return { outcome: 'unknown' }
    if (written.result.succeeded) return { outcome: 'kept' }
    return outcomeOf(ownershipOf(written.result.results[0]), nodeId)
  }

  /** Reads the current owner without writing. Never returns `kept`. */
  async find(clientId: ClientId): Promise<MigrationOutcome> {
    const record = await this.#read(clientId)
    return record === 'unknown' ? { outcome: 'unknown' } : outcomeOf(record, this.#context.nodeId)
  }

  /** Returns this node's token for a staged session if the record shows it migrated here from `from`. May reject. */
  async tokenOfStaged(clientId: ClientId, from: StagedOrigin): Promise<FencingToken | undefined> {
    const { store, keys, nodeId } = this.#context
    const outcome = await store.transact(readOnly([keys.session(clientId)]))
    const record = ownershipOf(resultOf(outcome).results[0])
    const isOwn = record?.node === nodeId && hasMigratedFrom(record, from.nodeId)
    return isOwn && compareTokens(record.token, from.token) > 0 ? record.token : undefined
  }

  #read(clientId: ClientId): Promise<Lookup> {
    return new Promise(resolve => {
      if (this.#lookups.push({ clientId, resolve }) === 1) void this.#readBatches()
    })
  }

  /** One request at a time: thousands of migrations can time out together, and must not delay lease renewals. */
  async #readBatches(): Promise<void> {
    const { store, keys, isSettling, awaitedOwners } = this.#context
    while (this.#lookups.length > 0) {
      const batch = this.#lookups.slice(0, OPERATIONS_MAX).map(({ clientId }) => keys.session(clientId))
      const outcome = await store.transact(readOnly(batch))
      if (outcome.outcome !== 'done' || isSettling?.() === true) {
        for (const { resolve } of this.#lookups.splice(0)) resolve('unknown')
        return
      }
      const missing = (awaitedOwners?.().length ?? 0) > 0 ? 'unknown' : undefined
      for (const [index, { resolve }] of this.#lookups.splice(0, batch.length).entries())
        resolve(ownershipOf(outcome.result.results[index]) ?? missing)
    }
  }
}

/**
 * `reconnect` means that the owner has claimed the migrated session again. A reclaimed record names no previous owner, unless its session
 * was taken from a dead one.
 */
function hasMigratedFrom({ how, from, expiry }: StoredOwnership, nodeId: NodeId): boolean {
  if (how === 'reclaimed') return from === undefined && expiry > 0
  return (how === 'moved' || how === 'reconnect') && from === nodeId
}

/** True if the record's claim began a new session after `token`. A replaced store may have lost a migration in between. */
function isFreshStartAfter({ how, token: claimed }: StoredOwnership, token: FencingToken): boolean {
  const isLater = claimed.epoch === token.epoch && claimed.revision > token.revision
  return isLater && (how === 'clean' || how === 'owner-lost')
}

/** Derives the outcome from a record. One that names this node gives `unknown`: a rewrite by `settle` or a local claim must decide. */
function outcomeOf(record: StoredOwnership | undefined, nodeId: NodeId): MigrationOutcome {
  if (record === undefined) return { outcome: 'ended' }
  return record.node === nodeId ? { outcome: 'unknown' } : { outcome: 'moved', to: record.node }
}
