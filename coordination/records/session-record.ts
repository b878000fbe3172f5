import type { FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import { isCount, oneOf, type Fields } from '../../core/json-value.ts'
import type {
  CoordinationEntry,
  CoordinationOperation,
  CoordinationOperationResult,
} from '../../core/ports/coordination-store.ts'
import { isNamelessTag, LISTED_MARK, RELEASED, withoutMark } from '../../core/user-binding.ts'
import { entryOf } from '../store/store-calls.ts'
import { parseRecord } from './json-record.ts'

const ORIGINS = ['new', 'reconnect', 'moved', 'clean', 'owner-lost', 'reclaimed'] as const
const isOrigin = oneOf(...ORIGINS)
/** The tag that release 0.7.0 and earlier store for anonymous clients. It binds nobody. */
const ANONYMOUS_TAG = '47DEQpj8HBQ'

/**
 * How the owner acquired the session. `new`: it had no owner. `reconnect`: the same node already owned it.
 * `moved`: the previous owner consented and sent the state, if any. `clean`: Clean Start discarded the earlier state. `owner-lost`: the
 * previous owner is dead. `reclaimed`: the record was written again under its old token, after the coordination store was restored or
 * emptied or when a data directory was imported.
 */
export type OwnershipOrigin = (typeof ORIGINS)[number]

/**
 * A session's ownership record in the coordination store: about 150 B of JSON. It is not leased, so it outlives its
 * owner and tells a returning node whether its stored session was superseded.
 */
export interface OwnershipRecord {
  readonly node: NodeId
  readonly incarnation: Incarnation
  /** Epoch of the fencing token. */
  readonly epoch: number
  /** Revision of the fencing token; 0 means this record's own mod revision. A rewrite that keeps the token sets it explicitly. */
  readonly tokenRevision: number
  /** Random per claim, so the claimant can tell whether a write of unknown outcome was applied. */
  readonly nonce: string
  /** Session expiry interval in seconds, as last written; 0xFFFFFFFF means never. */
  readonly expiry: number
  readonly how: OwnershipOrigin
  /**
   * The other node that owned the session before. Kept if the session migrated here and is resumed here again. A reclaim keeps it only
   * if the reclaiming process took the session from a dead owner.
   */
  readonly from?: NodeId | undefined
  /** Wall clock ms at which the token was issued or the record was reclaimed, even if the owner did not change. */
  readonly sinceMs: number
  /** The session's binding; see core/user-binding.ts. */
  readonly user?: string | undefined
}

export interface StoredOwnership extends OwnershipRecord {
  readonly modRevision: number
  readonly token: FencingToken
}

export function encodeOwnership(record: OwnershipRecord): Uint8Array {
  const { node, incarnation, epoch, tokenRevision, nonce, expiry, how, from, sinceMs, user } = record
  const fields = {
    node,
    incarnation,
    epoch,
    tokenRevision,
    nonce,
    expiry,
    how,
    from,
    sinceMs,
    ...encodeBinding(user),
  }
  // Uses Node's buffer pool, since most encoded records are short-lived.
  return Buffer.from(JSON.stringify(fields))
}

/** Members of release 0.7.0 compare `user` as a whole, so the rest of the binding has its own fields. */
function encodeBinding(user = ''): Fields | undefined {
  if (user === '') return undefined
  if (user === RELEASED) return { released: true }
  if (isNamelessTag(user)) return { nameless: user }
  return user.endsWith(LISTED_MARK) ? { user: withoutMark(user), listed: true } : { user }
}

function decodeBinding({ user, listed, released, nameless }: Fields): string | undefined {
  if (released === true) return RELEASED
  if (isNamelessTag(nameless)) return nameless
  if (typeof user !== 'string' || user === ANONYMOUS_TAG) return undefined
  return listed === true ? user + LISTED_MARK : user
}

/**
 * Returns the operation that writes an ownership record. With expiry 0 the session cannot outlive its owner's process, so an embedded
 * store need not persist the record, unless `hasWill`: after a restart, the leader needs the record to find the dead owner's will.
 */
export function putOwnership(key: string, record: OwnershipRecord, hasWill: boolean): CoordinationOperation {
  const isVolatile = record.expiry === 0 && !hasWill
  return { type: 'put', key, value: encodeOwnership(record), isVolatile }
}

/** Returns undefined if the value is malformed. Such a record confers no ownership and may be overwritten. */
export function decodeOwnership({ value, modRevision }: CoordinationEntry): StoredOwnership | undefined {
  const fields = parseRecord(value) ?? {}
  const { node, incarnation, epoch, tokenRevision, nonce, expiry, how, from, sinceMs } = fields
  if (typeof node !== 'string' || typeof nonce !== 'string' || !isOrigin(how)) return undefined
  if (!isCount(incarnation) || !isCount(epoch) || !isCount(tokenRevision)) return undefined
  if (!isCount(expiry) || !isCount(sinceMs)) return undefined
  if (from !== undefined && typeof from !== 'string') return undefined
  const token = { epoch, revision: tokenRevision === 0 ? modRevision : tokenRevision }
  const record = { node, incarnation, epoch, tokenRevision, nonce, expiry, how, from, sinceMs }
  const user = decodeBinding(fields)
  return { ...record, modRevision, token, ...(user !== undefined && { user }) }
}

/** Decodes the record that a `get` found; undefined if it is absent or malformed. */
export function ownershipOf(result: CoordinationOperationResult | undefined): StoredOwnership | undefined {
  const entry = entryOf(result)
  return entry && decodeOwnership(entry)
}
