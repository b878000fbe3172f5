import type { Incarnation, NodeId } from '../../core/ids.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationTransaction,
} from '../../core/ports/coordination-store.ts'
import type { ClaimRequest } from '../../core/ports/session-ownership.ts'
import { observationReads, type RecordObservation } from './record-observation.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import {
  putOwnership,
  type OwnershipOrigin,
  type OwnershipRecord,
  type StoredOwnership,
} from '../records/session-record.ts'
import { isAbsent, isAtRevision, isPresent } from '../store/store-calls.ts'
import { decodeIncarnation } from '../records/incarnation-record.ts'
import { encodeRecord } from '../records/json-record.ts'
import { marked } from '../records/will-record.ts'
import type { FailureTimes } from '../wills/due-will.ts'

/**
 * The previous owner of a claimed record: none, this node (in any incarnation), an owner that consented, or a dead
 * owner.
 */
export type ClaimKind = 'unowned' | 'own' | 'consented' | 'dead'

/** What a claim does with the previous owner's will (PROTOCOL 11.3). `due`: the will is marked, and stays until it is published. */
export type WillDecision = 'delete' | 'due'

/** A dead incarnation's will that a claim makes due. */
export interface PreviousWill {
  readonly entry: CoordinationEntry
  readonly times: FailureTimes
}

export interface Swap {
  readonly self: { readonly nodeId: NodeId; readonly incarnation: Incarnation; readonly epoch: number }
  readonly request: Pick<ClaimRequest, 'clientId' | 'cleanStart' | 'expiryIntervalSeconds'>
  /** The encoded will to store. */
  readonly will: Uint8Array | undefined
  readonly kind: ClaimKind
  /** The record that the swap replaces. */
  readonly observation: RecordObservation
  readonly willDecision: WillDecision
  readonly dueWill?: PreviousWill | undefined
  /** True if an unsettled swap of this node (see `UnsettledWrites`) wrote the observed record, and this swap repeats it. */
  readonly isSettling: boolean
  readonly nonce: string
  /** Time of this claim, in wall clock ms. */
  readonly sinceMs: number
  /** The tag of the user to bind the session to. */
  readonly user?: string | undefined
}

/**
 * Builds a claim's nested transaction. On success it swaps the record, stores the will, applies `willDecision` to the
 * previous owner's will and, if that owner is dead, writes a `lost/` key that tells it of the takeover should it return.
 * On failure it reads what the next attempt needs.
 */
export function swapTransaction(keys: CoordinationKeys, swap: Swap): CoordinationTransaction {
  const { self, request, will, kind, willDecision, dueWill } = swap
  const { owner, modRevision, will: oldWill, latest } = swap.observation
  const { clientId } = request
  const recordKey = keys.session(clientId)
  const compare: CoordinationCompare[] = [isAtRevision(recordKey, modRevision)]
  const success = [putOwnership(recordKey, newRecord(swap), will !== undefined)]
  if (owner !== undefined && kind === 'dead') {
    compare.push(...isStillDead(keys, owner, latest))
    success.push({
      type: 'put',
      key: keys.lost(owner.node, owner.incarnation, clientId),
      value: lostNote(swap),
    })
  }
  const willKey = will && keys.will(self.nodeId, self.incarnation, clientId)
  if (will !== undefined && willKey !== undefined) success.push({ type: 'put', key: willKey, value: will })
  if (owner !== undefined) {
    const key = keys.will(owner.node, owner.incarnation, clientId)
    if (willDecision === 'due') {
      // Fails if the will has not been read yet, or if the leader has published it since.
      compare.push(isAtRevision(key, oldWill?.modRevision ?? 0))
      if (dueWill !== undefined)
        success.push({ type: 'put', key, value: marked(dueWill.entry.value, dueWill.times.deadAtMs) })
    } else if (key !== willKey) success.push({ type: 'delete', key })
  }
  // A swap with consent rarely fails, so it does not carry the reads of the owner's status.
  const isStatusNeeded = kind !== 'consented' || willDecision === 'due'
  return { compare, success, failure: observationReads(keys, clientId, isStatusNeeded ? owner : undefined) }
}

/** A stored session also requires that no successor has registered: it may have verified the session already, and would then keep it. */
function isStillDead(
  keys: CoordinationKeys,
  { node, incarnation, expiry }: StoredOwnership,
  latest: CoordinationEntry | undefined,
): CoordinationCompare[] {
  const compare = [isAbsent(keys.member(node, incarnation))]
  if (expiry === 0) return compare
  compare.push(isAtRevision(keys.incarnation(node), latest?.modRevision ?? 0))
  const successor = (latest && decodeIncarnation(latest, 1))?.incarnation ?? incarnation
  if (successor > incarnation) compare.push(isAbsent(keys.member(node, successor)))
  return compare
}

/** Builds an unbatched claim of an unowned client id. It does nothing if a record exists or this node is not a member. */
export function firstClaim(
  keys: CoordinationKeys,
  { self, request, nonce, sinceMs, user }: Pick<Swap, 'self' | 'request' | 'nonce' | 'sinceMs' | 'user'>,
): CoordinationTransaction {
  const { nodeId: node, incarnation, epoch } = self
  const { clientId, expiryIntervalSeconds: expiry } = request
  const key = keys.session(clientId)
  const record = {
    node,
    incarnation,
    epoch,
    tokenRevision: 0,
    nonce,
    expiry,
    how: 'new',
    sinceMs,
    user,
  } as const
  return {
    compare: [isPresent(keys.member(node, incarnation)), isAtRevision(key, 0)],
    success: [putOwnership(key, record, false)],
    failure: [],
  }
}

function newRecord(swap: Swap): OwnershipRecord {
  const { self, request, kind, isSettling, nonce, sinceMs, user } = swap
  const { owner } = swap.observation
  const isOwn = owner?.node === self.nodeId
  const previous = isOwn ? (request.cleanStart ? undefined : cameFrom(owner)) : owner?.node
  return {
    node: self.nodeId,
    incarnation: self.incarnation,
    epoch: self.epoch,
    tokenRevision: 0,
    nonce,
    expiry: request.expiryIntervalSeconds,
    how:
      isSettling && owner !== undefined && !request.cleanStart
        ? owner.how
        : originOf(kind, request.cleanStart),
    from: isSettling ? owner?.from : previous,
    sinceMs,
    user,
  }
}

/** Returns the node that the session migrated from, if any. The record keeps it, so that a restart can recognize the staged session. */
function cameFrom({ how, from }: StoredOwnership): NodeId | undefined {
  return how === 'moved' || how === 'reconnect' ? from : undefined
}

function originOf(kind: ClaimKind, cleanStart: boolean): OwnershipOrigin {
  if (kind === 'unowned') return 'new'
  if (cleanStart) return 'clean'
  if (kind === 'own') return 'reconnect'
  return kind === 'consented' ? 'moved' : 'owner-lost'
}

/** Returns the value for a `lost/` key. The value is informational: a returning owner uses only the key's revision. */
function lostNote({ self, sinceMs }: Swap): Uint8Array {
  return encodeRecord({ to: self.nodeId, atMs: sinceMs }).slice()
}
