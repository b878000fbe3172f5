import type { RetainedEntry } from '../ports/retained.ts'
import type { Publication, RetainedStamp } from '../publication.ts'

/** A large retained message whose payload is stored on other nodes. */
export type AbsentEntry = RetainedEntry & { readonly absentBytes: number }

/** True if the payload is stored on other nodes and must be fetched before delivery. */
export function isAbsent(publication: Publication): publication is AbsentEntry {
  return (publication as RetainedEntry).absentBytes !== undefined
}

/** Returns the message with its payload, or undefined if the payload must be read from disk or another node. */
export function wholeOf(publication: Publication): Publication | undefined {
  const { absentBytes, storedBytes, whole } = publication as RetainedEntry
  return absentBytes === undefined && storedBytes === undefined ? publication : whole
}

/** True if the entry's payload size (`payloadBytesOf`) is 0, which records the deletion of a retained message. */
export function isTombstone(entry: RetainedEntry): boolean {
  return payloadBytesOf(entry) === 0
}

/** Returns the payload size, wherever the payload is stored. */
export function payloadBytesOf({ payload, absentBytes, storedBytes }: RetainedEntry): number {
  return absentBytes ?? storedBytes ?? payload.length
}

/** Returns a copy whose payload is only in the journal. Listing the fields explicitly minimizes memory per entry. */
export function inJournal(entry: RetainedEntry): RetainedEntry {
  return {
    topic: entry.topic,
    payload: NO_PAYLOAD,
    qos: entry.qos,
    retain: true,
    properties: entry.properties,
    expiresAtMs: entry.expiresAtMs,
    publisher: entry.publisher,
    stamp: entry.stamp,
    storedBytes: entry.payload.length,
    whole: undefined,
  }
}

/** Inverse of `inJournal`. */
export function fromJournal(entry: RetainedEntry, payload: Uint8Array): RetainedEntry {
  const { topic, qos, properties, expiresAtMs, publisher, stamp } = entry
  return { topic, payload, qos, retain: true, properties, expiresAtMs, publisher, stamp }
}

/** Returns a copy whose payload is marked as stored on other nodes. */
export function withoutPayload(entry: RetainedEntry): AbsentEntry {
  const { topic, qos, retain, properties, expiresAtMs, publisher, stamp } = entry
  const absentBytes = payloadBytesOf(entry)
  return { topic, payload: NO_PAYLOAD, qos, retain, properties, expiresAtMs, publisher, stamp, absentBytes }
}

export function withPayload({ absentBytes: _, ...entry }: AbsentEntry, payload: Uint8Array): RetainedEntry {
  return { ...entry, payload }
}

/** Returns a copy that owns its payload. It avoids Node's buffer pool, because a pooled slice would keep the whole slab alive. */
export function withOwnPayload(entry: RetainedEntry): RetainedEntry {
  const payload = Buffer.allocUnsafeSlow(entry.payload.length)
  payload.set(entry.payload)
  return { ...entry, payload }
}

/** Returns a deletion with the entry's stamp. */
export function tombstoneOf({ topic, qos, stamp }: RetainedEntry): RetainedEntry {
  const empty = { payload: NO_PAYLOAD, properties: undefined, expiresAtMs: undefined }
  return { topic, qos, retain: true, publisher: '', stamp, ...empty }
}

/** Returns the tombstone that takes the place of an expired entry. It has the same stamp, so checksums do not change. */
export function expiryOf(entry: RetainedEntry): RetainedEntry {
  return { ...tombstoneOf(entry), isExpiry: true }
}

/** No publication has this origin: it is above all incarnations, and below the origins with a publisher (retained-origin.ts). */
const ERASURE_ORIGIN = 2 ** 52 - 1

/** Returns the tombstone for a deleted tenant's message. */
export function erasureOf(entry: RetainedEntry, time: number): RetainedEntry {
  return { ...tombstoneOf(entry), stamp: { time, origin: ERASURE_ORIGIN } }
}

/** An erasure stays inside the cluster: no subscriber, bridge or link receives it. */
export function isErasure(entry: RetainedEntry): boolean {
  return entry.stamp.origin === ERASURE_ORIGIN && isTombstone(entry)
}

/** Positive when `a` wins over `b`. */
export function compareStamps(a: RetainedStamp, b: RetainedStamp): number {
  return a.time - b.time || a.origin - b.origin
}

const NO_PAYLOAD = new Uint8Array(0)
