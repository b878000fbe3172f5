/** Writes the ownership records for the sessions of a stopped node. Invariant: the record of another node is never replaced. */
import {
  decodeOwnership,
  putOwnership,
  type StoredOwnership,
} from '../../coordination/records/session-record.ts'
import {
  isAtRevision,
  newNonce,
  resultOf,
  withRetries,
  entryOf,
  readOnly,
} from '../../coordination/store/store-calls.ts'
import type { CoordinationContext } from '../../coordination/coordination-context.ts'
import { GrapevineError } from '../../core/errors.ts'
import { compareTokens, type Incarnation, type NodeId } from '../../core/ids.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { userTag } from '../auth/user-tag.ts'
import type { SessionRow } from './stored-sessions.ts'

export type ClusterContext = Omit<CoordinationContext, 'logger' | 'nodeId'>

/** A stored session and its record in the coordination store. */
export interface ObservedSession {
  readonly row: SessionRow
  readonly record: StoredOwnership | undefined
  readonly modRevision: number
}

export interface Claimant {
  readonly member: NodeId
  readonly epoch: number
  /** The incarnation under which each worker of the node is being registered. */
  readonly incarnations: ReadonlyMap<NodeId, Incarnation>
}

/** Total time for which a call to an unavailable coordination store is retried. */
const RETRY_MS = 15_000

export function retrying<T>(context: ClusterContext, call: () => Promise<T>): Promise<T> {
  return withRetries(context, RETRY_MS, call)
}

/** Reads the ownership records of the sessions. Rejects with COORDINATION_UNAVAILABLE. */
export async function observe(
  context: ClusterContext,
  rows: readonly SessionRow[],
): Promise<ObservedSession[]> {
  const { store, keys } = context
  const read = readOnly(rows.map(({ clientId }) => keys.session(clientId)))
  const { results } = await retrying(context, async () => resultOf(await store.transact(read)))
  return rows.map((row, index) => {
    const entry = entryOf(results[index])
    return { row, record: entry && decodeOwnership(entry), modRevision: entry?.modRevision ?? 0 }
  })
}

/**
 * Claims the sessions for `claimant.member`, except those that another node owns or that are superseded (`isSuperseded`). Returns those
 * that other nodes own. `rows` must have distinct client ids. Rejects with COORDINATION_UNAVAILABLE.
 */
export function claim(
  context: ClusterContext,
  claimant: Claimant,
  rows: readonly SessionRow[],
): Promise<ObservedSession[]> {
  return retrying(context, async () => {
    const refused: ObservedSession[] = []
    const success: CoordinationOperation[] = []
    for (const observed of await observe(context, rows)) {
      const { record } = observed
      if (record !== undefined && !claimant.incarnations.has(record.node)) refused.push(observed)
      else if (!isSuperseded(observed, claimant)) success.push(swap(context, claimant, observed))
    }
    const { results } = resultOf(await context.store.transact({ compare: [], success, failure: [] }))
    if (results.some(result => result.type === 'transaction' && !result.result.succeeded))
      throw new GrapevineError('COORDINATION_UNAVAILABLE', 'other nodes keep claiming the same sessions')
    return refused
  })
}

/** True if this import has already claimed the session and `row` is an incomplete migration (`staged`) or has no newer token. */
function isSuperseded({ row, record }: ObservedSession, { incarnations }: Claimant): boolean {
  if (record === undefined || record.incarnation !== incarnations.get(record.node)) return false
  return row.staged !== undefined || compareTokens(record.token, row.session.token) >= 0
}

function swap(
  { keys, clock, random }: ClusterContext,
  { member, epoch, incarnations }: Claimant,
  { row: { clientId, session, staged }, modRevision }: ObservedSession,
): CoordinationOperation {
  const key = keys.session(clientId)
  // The node activates a staged session if the record says that it migrated here under a new token (PROTOCOL 5.3).
  const origin =
    staged === undefined
      ? ({ how: 'reclaimed', epoch: session.token.epoch, tokenRevision: session.token.revision } as const)
      : ({ how: 'moved', from: staged.nodeId, epoch, tokenRevision: 0 } as const)
  const { username } = session.grant ?? session
  const record = {
    ...origin,
    // Nodes without `auth.bindClientIds` ignore the tag.
    user: username ? userTag(username) : undefined,
    node: member,
    incarnation: incarnations.get(member) ?? 0,
    nonce: newNonce(random),
    expiry: session.expiryIntervalSeconds,
    sinceMs: Math.round(clock.wallNow()),
  }
  const success = [putOwnership(key, record, true)]
  return {
    type: 'transaction',
    transaction: { compare: [isAtRevision(key, modRevision)], success, failure: [] },
  }
}
