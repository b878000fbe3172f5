import { FORMER_EXPIRY_INTERVAL_MAX } from '../../core/capped-expiry.ts'
import type { ClientId } from '../../core/ids.ts'
import type {
  QueuedRecord,
  ReceivedRecord,
  SessionRecord,
  StagedOrigin,
  StoredQueueEntry,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import { withQueuedStamp } from '../../core/retained/queued-stamp.ts'
import { decodeReference, encodeReference, type PayloadReference } from './payloads/payload-rows.ts'
import {
  PUBLICATION_BYTES_MIN,
  publicationBytes,
  qosOf,
  readPublication,
  readText,
  writePublication,
  writeText,
} from './publication-codec.ts'
import { allocate, bit, BODY_AT, bodyEnd, corrupt, hasBit, isKind, seal, unseal } from './record-seal.ts'
import { marksFormat, stringifyMarks, type SessionMarks } from './session-marks.ts'

/*
 * Bodies of the session journal's records (record-seal.ts defines the envelope):
 *
 *   session              flags (1: bit 0 disconnected, 1 has marks, 2 `unsentFrom` is 0, 3 an interval of seven days is not capped,
 *                        4 `isUnannounced`), token epoch (8), token revision (8), expiry interval s (4),
 *                        disconnected at (8), marks (the rest; JSON, session-marks.ts)
 *   subscription         flags (1: bits 0–1 QoS, 2 no local, 3 retain as published, 4 has identifier, 5 has `fromPosition`,
 *                        6 `isLeft`, 7 `isRetainedPending`), identifier (4), `fromPosition` (8) if present
 *   subscription list    UTF-8 (subscription-list.ts)
 *   queued message       flags (1: bits 0–1 QoS of the delivery, 2 its retain, 3 came by a shared subscription), count of
 *                        subscription identifiers (4), each of them (4), [group (2 + n), filter (2 + n)],
 *                        publication (publication-codec.ts)
 *   queued reference     like a queued message, with the SHA-256 (32) and length (4) of a shared payload in place of the payload.
 *                        If the shared payload begins with the message's properties, their length (4) follows, and the row has none.
 *   released message     empty (a QoS 2 delivery after PUBREC)
 *   received identifier  empty, or the message id: incarnation (8), number (8), then a byte 1 if a previous owner received it
 *   known publication    empty (the id of a delivered message is in the key)
 *   will                 flags (1: bit 0 has message expiry), message expiry s (4), delay s (4), publication with `lostAtMs` as its expiry
 *
 * The client id, the filter, the position and the packet identifier are in the key (session-keys.ts). All decoders throw
 * `GrapevineError` STORE_CORRUPT naming the key.
 */

const SESSION_BYTES = 29

export function encodeSession(
  key: string,
  record: Omit<SessionRecord, 'clientId'>,
  { staged, isOver }: Pick<SessionMarks, 'staged' | 'isOver'> = {},
): Uint8Array {
  // This holds for most offline sessions, which a flag spares the cost of JSON.
  const isAllUnsent = record.unsentFrom === 0
  const found: Record<keyof SessionMarks, unknown> = {
    username: record.username,
    grant: record.grant,
    stamp: record.stamp,
    login: record.login,
    suspended: record.suspended,
    departure: record.departure,
    tails: record.tails,
    watermarks: record.watermarks,
    beyond: record.beyond,
    gaps: record.gaps,
    watermarkGroup: record.watermarkGroup,
    arrivedAfter: record.arrivedAfter,
    hadWills: record.hadWills,
    unsentFrom: isAllUnsent ? undefined : record.unsentFrom,
    inflightWindow: record.inflightWindow,
    staged,
    isOver,
    queue: record.queue,
    discard: record.discard,
  }
  const hasMarks = Object.values(found).some(mark => mark !== undefined)
  const marks = hasMarks ? stringifyMarks(found as SessionMarks) : ''
  const bytes = allocate('session', SESSION_BYTES + Buffer.byteLength(marks))
  const isUncapped =
    record.expiryIntervalSeconds === FORMER_EXPIRY_INTERVAL_MAX && record.mayBeCapped !== true
  const isOffline = record.disconnectedAtMs !== undefined
  const flags = bit(0, isOffline) | bit(1, hasMarks) | bit(2, isAllUnsent) | bit(3, isUncapped)
  bytes.writeUInt8(flags | bit(4, record.isUnannounced === true), 2)
  bytes.writeDoubleBE(record.token.epoch, 3)
  bytes.writeDoubleBE(record.token.revision, 11)
  bytes.writeUInt32BE(record.expiryIntervalSeconds, 19)
  bytes.writeDoubleBE(record.disconnectedAtMs ?? 0, 23)
  if (hasMarks) bytes.write(marks, 2 + SESSION_BYTES)
  return seal(key, bytes)
}

/** The origin of a tombstone, which is no valid node id. */
const DELETED: StagedOrigin = { nodeId: '(deleted)', token: { epoch: 0, revision: 0 } }

/**
 * Encodes the record that replaces a deleted session's until its queued messages are deleted too. It has the form of a staged session with
 * the lowest token, whose migration no ownership record confirms, so that a release without tombstones discards the messages as well.
 */
export function encodeTombstone(key: string): Uint8Array {
  const record = { token: DELETED.token, expiryIntervalSeconds: 0, disconnectedAtMs: undefined }
  return encodeSession(key, record, { staged: DELETED })
}

/** Takes a result of `decodeSession`, or a session that was loaded from it. */
export function isTombstone({ staged }: { readonly staged?: StagedOrigin | undefined }): boolean {
  return staged?.nodeId === DELETED.nodeId
}

export function decodeSession(
  key: string,
  record: Uint8Array,
  clientId: ClientId,
): { session: SessionRecord; staged: StagedOrigin | undefined; isOver: boolean } {
  const bytes = unseal(key, record, 'session', SESSION_BYTES)
  const flags = bytes.readUInt8(2)
  const expiryIntervalSeconds = bytes.readUInt32BE(19)
  const mayBeCapped = expiryIntervalSeconds === FORMER_EXPIRY_INTERVAL_MAX && !hasBit(flags, 3)
  const session = {
    clientId,
    token: { epoch: bytes.readDoubleBE(3), revision: bytes.readDoubleBE(11) },
    expiryIntervalSeconds,
    ...(mayBeCapped && { mayBeCapped }),
    disconnectedAtMs: hasBit(flags, 0) ? bytes.readDoubleBE(23) : undefined,
    ...(hasBit(flags, 2) && { unsentFrom: 0 }),
    ...(hasBit(flags, 4) && { isUnannounced: true as const }),
  }
  if (!hasBit(flags, 1)) return { session, staged: undefined, isOver: false }
  const { staged, isOver, ...kept } = readMarks(
    key,
    bytes.toString('utf8', 2 + SESSION_BYTES, bodyEnd(bytes)),
  )
  return { session: { ...session, ...kept }, staged, isOver: isOver === true }
}

/** Parses the JSON fields. No schema check is needed: the checksum shows that the journal wrote these bytes. */
function readMarks(key: string, json: string): SessionMarks {
  try {
    return marksFormat.fromJson(JSON.parse(json) as object)
  } catch {
    throw corrupt(key, 'its JSON fields cannot be parsed')
  }
}

export function encodeSubscription(key: string, record: Omit<SubscriptionRecord, 'filter'>): Uint8Array {
  const { qos, noLocal, retainAsPublished, subscriptionIdentifier, fromPosition, isLeft } = record
  const bytes = allocate('subscription', fromPosition === undefined ? 5 : 13)
  bytes.writeUInt8(
    qos |
      bit(2, noLocal) |
      bit(3, retainAsPublished) |
      bit(4, subscriptionIdentifier !== undefined) |
      bit(5, fromPosition !== undefined) |
      bit(6, isLeft === true) |
      bit(7, record.isRetainedPending === true),
    2,
  )
  bytes.writeUInt32BE(subscriptionIdentifier ?? 0, 3)
  if (fromPosition !== undefined) bytes.writeDoubleBE(fromPosition, 7)
  return seal(key, bytes)
}

export function decodeSubscription(key: string, filter: string, record: Uint8Array): SubscriptionRecord {
  const bytes = unseal(key, record, 'subscription', 5)
  const flags = bytes[2] as number
  const subscription = {
    filter,
    qos: qosOf(key, flags & 3),
    noLocal: hasBit(flags, 2),
    retainAsPublished: hasBit(flags, 3),
    subscriptionIdentifier: hasBit(flags, 4) ? bytes.readUInt32BE(3) : undefined,
  }
  if (!hasBit(flags, 5) && !hasBit(flags, 6) && !hasBit(flags, 7)) return subscription
  return {
    ...subscription,
    ...(hasBit(flags, 5) ? { fromPosition: bytes.readDoubleBE(7) } : {}),
    ...(hasBit(flags, 6) ? { isLeft: true } : {}),
    ...(hasBit(flags, 7) ? { isRetainedPending: true } : {}),
  }
}

export function encodeSubscriptionList(key: string, list: string): Uint8Array {
  const bytes = allocate('subscription list', Buffer.byteLength(list))
  bytes.write(list, BODY_AT)
  return seal(key, bytes)
}

export function decodeSubscriptionList(key: string, record: Uint8Array): string {
  const bytes = unseal(key, record, 'subscription list', 1)
  return bytes.toString('utf8', BODY_AT, bodyEnd(bytes))
}

/** A queued message whose payload is in a row of its own. The payload of its `publication` is empty. */
export interface ReferringRow extends QueuedRecord {
  readonly reference: PayloadReference
}

export type QueueRow = StoredQueueEntry | ReferringRow

const NO_PAYLOAD = new Uint8Array()

/** With `reference`, the record has that instead of the payload. */
export function encodeQueued(
  key: string,
  record: Omit<QueuedRecord, 'position'>,
  reference?: PayloadReference,
): Uint8Array {
  const { qos, retain, subscriptionIdentifiers, target } = record
  const stamped = withQueuedStamp(record)
  const publication =
    reference === undefined
      ? stamped
      : {
          ...stamped,
          properties: reference.propertyBytes ? undefined : stamped.properties,
          payload: encodeReference(reference),
        }
  const targetBytes =
    target === undefined ? 0 : 4 + Buffer.byteLength(target.group) + Buffer.byteLength(target.filter)
  const bytes = allocate(
    reference === undefined ? 'queued message' : 'queued reference',
    5 + 4 * subscriptionIdentifiers.length + targetBytes + publicationBytes(publication),
  )
  bytes[2] = qos | bit(2, retain) | bit(3, target !== undefined)
  let at = bytes.writeUInt32BE(subscriptionIdentifiers.length, 3)
  for (const identifier of subscriptionIdentifiers) at = bytes.writeUInt32BE(identifier, at)
  if (target !== undefined) at = writeText(bytes, writeText(bytes, at, target.group), target.filter)
  writePublication(bytes, at, publication)
  return seal(key, bytes)
}

export function encodeReleased(key: string): Uint8Array {
  return seal(key, allocate('released message', 0))
}

/** Decodes a record written by `encodeQueued` or `encodeReleased`. Its position is in the key. */
export function decodeQueueEntry(key: string, record: Uint8Array, position: number): QueueRow {
  if (isKind(record, 'released message')) {
    unseal(key, record, 'released message', 0)
    return { position, isReleased: true }
  }
  const kind = isKind(record, 'queued reference') ? 'queued reference' : 'queued message'
  const message = readQueued(key, unseal(key, record, kind, 5 + PUBLICATION_BYTES_MIN), position)
  if (kind === 'queued message') return message
  const { publication } = message
  const reference = decodeReference(publication.payload)
  if (reference === undefined) throw corrupt(key, 'its length fields are inconsistent')
  return { ...message, publication: { ...publication, payload: NO_PAYLOAD }, reference }
}

function readQueued(key: string, bytes: Buffer, position: number): QueuedRecord {
  const flags = bytes.readUInt8(2)
  const identifiersEnd = 7 + 4 * bytes.readUInt32BE(3)
  if (identifiersEnd > bodyEnd(bytes)) throw corrupt(key, 'its length fields are inconsistent')
  const subscriptionIdentifiers: number[] = []
  for (let at = 7; at < identifiersEnd; at += 4) subscriptionIdentifiers.push(bytes.readUInt32BE(at))
  const qos = qosOf(key, flags & 3)
  const retain = hasBit(flags, 2)
  if (!hasBit(flags, 3)) {
    const publication = readPublication(key, bytes, identifiersEnd)
    return { position, qos, retain, subscriptionIdentifiers, publication }
  }
  const [group, filterStart] = readText(key, bytes, identifiersEnd)
  const [filter, publicationStart] = readText(key, bytes, filterStart)
  const publication = readPublication(key, bytes, publicationStart)
  return { position, qos, retain, subscriptionIdentifiers, publication, target: { group, filter } }
}

export function encodeReceived(
  key: string,
  { id, isFromElsewhere }: Omit<ReceivedRecord, 'packetId'>,
): Uint8Array {
  const bodyBytes = id === undefined ? 0 : isFromElsewhere === true ? 17 : 16
  const bytes = allocate('received identifier', bodyBytes)
  if (id !== undefined) {
    bytes.writeDoubleBE(id.incarnation, 2)
    bytes.writeDoubleBE(id.number, 10)
    if (bodyBytes === 17) bytes.writeUInt8(1, 18)
  }
  return seal(key, bytes)
}

/** Decodes the record of an incoming QoS 2 PUBLISH that awaits PUBREL. Its packet identifier is in the key. */
export function decodeReceived(key: string, record: Uint8Array): Omit<ReceivedRecord, 'packetId'> {
  const bytes = unseal(key, record, 'received identifier', 0)
  if (bodyEnd(bytes) === 2) return { id: undefined }
  unseal(key, record, 'received identifier', 16)
  const id = { incarnation: bytes.readDoubleBE(2), number: bytes.readDoubleBE(10) }
  return bodyEnd(bytes) > 18 ? { id, isFromElsewhere: true } : { id }
}

/** Encodes a `KnownRecord`, a message id kept for deduplication. The body is empty, because the id is in the key. */
export function encodeKnown(key: string): Uint8Array {
  return seal(key, allocate('known publication', 0))
}

export function checkKnown(key: string, record: Uint8Array): void {
  unseal(key, record, 'known publication', 0)
}

export function encodeWill(key: string, will: WillRecord): Uint8Array {
  const { publication, messageExpirySeconds, delaySeconds } = will
  const bytes = allocate('will', 9 + publicationBytes(publication))
  bytes.writeUInt8(bit(0, messageExpirySeconds !== undefined) | bit(1, will.isLeftOut === true), 2)
  bytes.writeUInt32BE(messageExpirySeconds ?? 0, 3)
  bytes.writeUInt32BE(delaySeconds, 7)
  writePublication(bytes, 11, { ...publication, expiresAtMs: will.lostAtMs }) // older releases ignore a will's expiry
  return seal(key, bytes)
}

export function decodeWill(key: string, record: Uint8Array): WillRecord {
  const bytes = unseal(key, record, 'will', 9 + PUBLICATION_BYTES_MIN)
  const publication = readPublication(key, bytes, 11)
  return {
    publication: { ...publication, expiresAtMs: undefined },
    ...(publication.expiresAtMs !== undefined && { lostAtMs: publication.expiresAtMs }),
    ...(hasBit(bytes.readUInt8(2), 1) && { isLeftOut: true }),
    messageExpirySeconds: hasBit(bytes.readUInt8(2), 0) ? bytes.readUInt32BE(3) : undefined,
    delaySeconds: bytes.readUInt32BE(7),
  }
}
