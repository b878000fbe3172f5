import type { Incarnation } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { encodeRecord, parseRecord } from './json-record.ts'
import { isAddressList } from './member-record.ts'

/** Value of a node's incarnation key: describes the node's newest incarnation. */
export interface IncarnationRecord {
  /** Changes with every write, so the writer can tell whether a write of unknown outcome was applied. */
  readonly nonce: string
  /** Store epoch in which the incarnation was assigned. With the key's mod revision it gives the default for `incarnation`. */
  readonly epoch?: number | undefined
  /** Used instead of deriving the incarnation from the mod revision. Set by a rewrite for an existing incarnation, or a data import. */
  readonly incarnation?: Incarnation | undefined
  readonly dataDirId?: string | undefined
  /** The incarnation's `MemberDescription.lockId` and mesh addresses, which are needed after its member key has expired. */
  readonly lockId?: string | undefined
  readonly addresses?: readonly string[] | undefined
  /** First of the consecutive incarnations on `dataDirId`; a promoted replica counts as the same directory. Default: this incarnation. */
  readonly sameDirSince?: Incarnation | undefined
  /**
   * When the node began to use this data directory, in ms by its wall clock. Only the node writes it; if it is missing, the next start
   * counts.
   */
  readonly sameDirSinceMs?: number | undefined
  /** True if the data directory held no sessions at that time. A new `dataDirId` alone does not show that, because a directory can move. */
  readonly wasDirEmpty?: boolean | undefined
  /** Incarnations up to and including this number have ended, for example because the node was drained or its data was imported. */
  readonly overUpTo?: Incarnation | undefined
  /** True if the node was retired: other nodes keep no messages for it until it rejoins. See `known-nodes.ts`. */
  readonly isRetired?: boolean | undefined
  /** True if an operator ran `grapevine nodes forget`, or the member horizon has passed, so that the node is no longer reported as down. */
  readonly isForgotten?: boolean | undefined
  /** True if the node left with all its sessions migrated but was not retired, for example because its outboxes still held messages. */
  readonly hasMoved?: boolean | undefined
  /** True while the incarnation is pending (PROTOCOL 2.5). It then keeps the `isRetired` and `isForgotten` of its predecessor. */
  readonly isPending?: boolean | undefined
  /** True if all incarnations so far were pending, so that no node expects this one to return. */
  readonly isNew?: boolean | undefined
  /** When the node was retired, or its incarnation was ended, in ms by the writer's wall clock. */
  readonly endedAtMs?: number | undefined
  /**
   * The level of the node's last own process, which a promoted replica leaves unchanged. Only a leader of release 0.7.0 acts on it: it
   * applies the member horizon in full only to a node with level 4 or higher.
   */
  readonly protocolLevel?: number | undefined
  /** The sequence of the incarnation's interest when it last registered again (PROTOCOL 7.1). Releases up to 0.6.0 write none. */
  readonly rejoinSequence?: number | undefined
}

/** Incarnation numbers per epoch, so that a later epoch gives higher incarnations even if the store's revision has gone back. */
const REVISIONS_PER_EPOCH = 2 ** 40
/** Maximum number of epoch increases that raise incarnation numbers, which must stay safe integers below `DEAD_LETTERS_FROM`. */
const EPOCH_STEPS_MAX = 8190

/** Returns the incarnation whose key was written at that epoch and revision. */
export function incarnationAt(epoch: number, revision: number): Incarnation {
  return Math.min(epoch - 1, EPOCH_STEPS_MAX) * REVISIONS_PER_EPOCH + revision
}

export function encodeIncarnation(record: IncarnationRecord): Uint8Array {
  return encodeRecord({ ...record, mindsCopies: true })
}

/** An `IncarnationRecord` as read from the store, with its defaults applied. */
export type StoredIncarnation = NonNullable<ReturnType<typeof decodeIncarnation>>

/** Returns undefined if the value is malformed. `epoch` is the default for a record that names no store epoch. */
export function decodeIncarnation({ value, modRevision }: CoordinationEntry, epoch: number) {
  const fields = parseRecord(value)
  if (fields === undefined || typeof fields['nonce'] !== 'string') return undefined
  const { nonce, dataDirId, lockId, addresses, sameDirSinceMs, endedAtMs, protocolLevel } = fields
  const given = typeof fields['epoch'] === 'number' ? fields['epoch'] : epoch
  const { incarnation = incarnationAt(given, modRevision) } = fields
  const { sameDirSince = incarnation } = fields
  if (!Number.isSafeInteger(incarnation) || !Number.isSafeInteger(sameDirSince)) return undefined
  const { overUpTo = 0 } = fields
  return {
    nonce,
    incarnation: incarnation as Incarnation,
    dataDirId: typeof dataDirId === 'string' ? dataDirId : undefined,
    lockId: typeof lockId === 'string' ? lockId : undefined,
    addresses: isAddressList(addresses) ? addresses : [],
    sameDirSince: sameDirSince as Incarnation,
    sameDirSinceMs: typeof sameDirSinceMs === 'number' ? sameDirSinceMs : undefined,
    wasDirEmpty: fields['wasDirEmpty'] === true,
    overUpTo: Number(overUpTo),
    isRetired: fields['isRetired'] === true,
    isForgotten: fields['isForgotten'] === true,
    hasMoved: fields['hasMoved'] === true,
    isPending: fields['isPending'] === true,
    isNew: fields['isNew'] === true,
    endedAtMs: typeof endedAtMs === 'number' ? endedAtMs : undefined,
    protocolLevel: typeof protocolLevel === 'number' ? protocolLevel : 0,
    rejoinSequence: typeof fields['rejoinSequence'] === 'number' ? fields['rejoinSequence'] : undefined,
    /** False if written by a release without replication: any replicas still listed for the node are then stale. */
    mindsCopies: fields['mindsCopies'] === true,
  }
}
