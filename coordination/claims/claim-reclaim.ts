/**
 * Rewrites a node's session records and wills after the coordination store was restored from a backup or emptied.
 *
 * The owner is unchanged, so the token is copied and everything stored under it stays valid. Invariant: a record with a
 * newer token comes from a later claim and is left alone.
 */
import { compareTokens, type ClientId } from '../../core/ids.ts'
import type {
  CoordinationTransaction,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { GrapevineError } from '../../core/errors.ts'
import { toObservation } from './record-observation.ts'
import { putOwnership } from '../records/session-record.ts'
import { entryOf, isAtRevision, newNonce } from '../store/store-calls.ts'
import type { ContestContext } from './contest-context.ts'
import type { OwnedRecord } from './owned-sessions.ts'

export interface ReclaimContext extends Pick<
  ContestContext,
  'batcher' | 'clock' | 'random' | 'keys' | 'nodeId' | 'self'
> {
  /** Returns the encoded will of an owned session, or undefined if it has none. */
  willOf(clientId: ClientId, owned: OwnedRecord): Uint8Array | undefined
  /** True if a new owner has reported activating the session. It may have ended on that node, so a missing record is not recreated. */
  isHandedOver(clientId: ClientId): boolean
}

const CONCURRENCY = 480
const WAIT_MS = 10_000

/**
 * Restores the sessions' records and wills, and returns the client ids whose record has a newer token. Rejects with
 * COORDINATION_UNAVAILABLE if the store is unavailable or this node's lease is lost; it is safe to retry.
 */
export async function reclaim(
  context: ReclaimContext,
  sessions: readonly (readonly [ClientId, OwnedRecord])[],
): Promise<ClientId[]> {
  const lost: ClientId[] = []
  const remaining = sessions.values()
  const work = async (): Promise<void> => {
    for (const [clientId, owned] of remaining)
      if (!(await reclaimOne(context, clientId, owned))) lost.push(clientId)
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
  return lost
}

/** Restores one session's record and will. Returns false if the stored record has a newer token. */
async function reclaimOne(context: ReclaimContext, clientId: ClientId, owned: OwnedRecord): Promise<boolean> {
  const { batcher, clock, random, keys, nodeId } = context
  const key = keys.session(clientId)
  const willKey = keys.will(nodeId, context.self().incarnation, clientId)
  const get = [key, willKey].map(name => ({ type: 'get' as const, key: name }))
  const submit = async (transaction: CoordinationTransaction): Promise<CoordinationTransactionResult> => {
    const outcome = await batcher.submit(clientId, () => transaction, clock.now() + WAIT_MS)
    if (outcome.outcome === 'done') return outcome.result
    throw new GrapevineError(
      'COORDINATION_UNAVAILABLE',
      `could not rewrite the session records: ${outcome.outcome}`,
    )
  }
  const will = context.willOf(clientId, owned)
  let found = await submit({ compare: [], success: get, failure: [] })
  for (;;) {
    const { owner, modRevision } = toObservation(undefined, found)
    const order = owner === undefined ? -1 : compareTokens(owner.token, owned.token)
    if (order > 0) return false
    if (owner === undefined && context.isHandedOver(clientId)) return true
    const { incarnation } = context.self()
    const isOwn = order === 0 && owner?.node === nodeId && owner.incarnation === incarnation
    const hasOldWill = entryOf(found.results[1]) !== undefined
    if (isOwn && will === undefined && (owned.hasWill || !hasOldWill)) {
      owned.modRevision = modRevision
      return true
    }
    const record = {
      node: nodeId,
      incarnation,
      epoch: owned.token.epoch,
      tokenRevision: owned.token.revision,
      nonce: newNonce(random),
      expiry: owned.expirySeconds,
      how: 'reclaimed' as const,
      from: owned.takenFrom,
      sinceMs: clock.wallNow(),
      user: owned.user,
    }
    const success = isOwn ? [] : [putOwnership(key, record, owned.hasWill)]
    if (will !== undefined) success.push({ type: 'put', key: willKey, value: will })
    // A backup may contain a will that has since been published or discarded.
    else if (!owned.hasWill) success.push({ type: 'delete', key: willKey })
    if (owner !== undefined && !isOwn) {
      // A restored record may name a former owner, whose will was handled when the session left it.
      const oldWillKey = keys.will(owner.node, owner.incarnation, clientId)
      if (oldWillKey !== willKey) success.push({ type: 'delete', key: oldWillKey })
    }
    found = await submit({ compare: [isAtRevision(key, modRevision)], success, failure: get })
    if (!found.succeeded) continue
    owned.modRevision = isOwn ? modRevision : found.revision
    return true
  }
}
