import type { ClientId, Incarnation, NodeId } from '../../core/ids.ts'
import type {
  CoordinationEntry,
  CoordinationOperation,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { decodeStoredDeath, type StoredDeath } from './claim-policy.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import { decodeOwnership, type StoredOwnership } from '../records/session-record.ts'
import { entryOf } from '../store/store-calls.ts'

/** The last observation of a session record, with its owner's status from the same read. */
export interface RecordObservation {
  /** The record's mod revision; 0 if there is no record. */
  readonly modRevision: number
  /** Undefined if the record is missing or malformed. */
  readonly owner: StoredOwnership | undefined
  /** False for `UNSEEN`, the placeholder used before the record has been read. */
  readonly wasRead: boolean
  /** True if the owner's member key, death record and will were read with the record. */
  readonly isOwnerKnown: boolean
  /** True if the owner's member key existed, regardless of the membership watch. */
  readonly isOwnerRegistered: boolean
  readonly deathRecord: StoredDeath | undefined
  /** The will that the owner stored for this client. */
  readonly will: CoordinationEntry | undefined
  /** The incarnation key of the owner's node, which names its latest process. */
  readonly latest: CoordinationEntry | undefined
}

/** Most client ids have no owner, so the first attempt assumes that and saves a read. */
export const UNSEEN: RecordObservation = {
  modRevision: 0,
  owner: undefined,
  wasRead: false,
  isOwnerKnown: false,
  isOwnerRegistered: false,
  deathRecord: undefined,
  will: undefined,
  latest: undefined,
}

/** Returns the reads for a session record and, if `owner` is given, that owner's member key, death record, will and incarnation key. */
export function observationReads(
  keys: CoordinationKeys,
  clientId: ClientId,
  owner: { readonly node: NodeId; readonly incarnation: Incarnation } | undefined,
): CoordinationOperation[] {
  const names = [keys.session(clientId)]
  if (owner !== undefined) {
    const { node, incarnation } = owner
    names.push(
      keys.member(node, incarnation),
      keys.dead(node, incarnation),
      keys.will(node, incarnation, clientId),
      keys.incarnation(node),
    )
  }
  return names.map(key => ({ type: 'get', key }))
}

/** Interprets the results of `observationReads` for the owner `asked`. */
export function toObservation(
  asked: { readonly node: NodeId; readonly incarnation: Incarnation } | undefined,
  { results }: CoordinationTransactionResult,
): RecordObservation {
  const [record, member, note, will, latest] = results.map(entryOf)
  const owner = record && decodeOwnership(record)
  const isOwnerKnown =
    results.length > 1 &&
    owner !== undefined &&
    owner.node === asked?.node &&
    owner.incarnation === asked.incarnation
  return {
    modRevision: record?.modRevision ?? 0,
    owner,
    wasRead: true,
    isOwnerKnown,
    isOwnerRegistered: isOwnerKnown && member !== undefined,
    deathRecord: isOwnerKnown && note !== undefined ? decodeStoredDeath(note.value) : undefined,
    will: isOwnerKnown ? will : undefined,
    latest: isOwnerKnown ? latest : undefined,
  }
}
