/** Converts between retained entries and their encoding on the "retained" channel. */
import { limits } from '../../core/limits.ts'
import type { RetainedEntry, RetainedReplica } from '../../core/ports/retained.ts'
import { isAbsent, payloadBytesOf, tombstoneOf, withoutPayload } from '../../core/retained/retained-entry.ts'
import type { Timeline } from '../../core/timeline.ts'
import { decodePublish, encodePublish, stampPublish } from '../wire/forward-codec.ts'
import { encodeRetainedFrame, type EncodedEntry } from '../wire/retained-frame-codec.ts'
import type { RetainedPlacement } from './retained-placement.ts'

export interface EntrySource {
  readonly replica: RetainedReplica
  readonly placement: Pick<RetainedPlacement, 'isLarge'>
  readonly timeline: Pick<Timeline, 'now'>
}

const READ_AHEAD = 256

/** Yields a frame for each topic that has an entry. Yields undefined while payloads are read from disk, and then calls `onRead`. */
export function* entryFrames(
  source: EntrySource,
  topics: readonly string[],
  onRead: () => void,
): Iterable<Uint8Array | undefined> {
  const { replica, placement } = source
  for (let first = 0; first < topics.length; first += READ_AHEAD) {
    const read: RetainedEntry[] = []
    let pendingReads = 0
    let isWaiting = false
    for (const topic of topics.slice(first, first + READ_AHEAD)) {
      const entry = replica.entryOf(topic)
      if (entry === undefined) continue
      if (entry.storedBytes === undefined || placement.isLarge(entry)) {
        read.push(entry)
        continue
      }
      pendingReads++
      replica.read(entry, whole => {
        // Skip a version that is unreadable or no longer in the journal. If it was replaced, a later pass covers the new version.
        if (whole !== undefined) read.push(whole)
        if (--pendingReads === 0 && isWaiting) onRead()
      })
    }
    isWaiting = true
    while (pendingReads > 0) yield undefined
    for (const entry of read) yield frameOf(source, entry)
  }
}

export function frameOf(source: EntrySource, entry: RetainedEntry): Uint8Array {
  const { payloadBytes, publish } = encodeEntry(source, entry)
  return encodeRetainedFrame(
    payloadBytes === undefined ? { type: 'entry', publish } : { type: 'large', payloadBytes, publish },
  )
}

/** Encodes an entry, which must include its payload unless that is large or on other nodes. */
export function encodeEntry({ placement, timeline }: EntrySource, stored: RetainedEntry): EncodedEntry {
  const remainingMs = stored.expiresAtMs === undefined ? 0 : stored.expiresAtMs - timeline.now()
  // An expired entry still supersedes the peer's older message.
  const entry = remainingMs < 0 ? tombstoneOf(stored) : stored
  const isLarge = isAbsent(entry) || placement.isLarge(entry)
  const publish = encodePublish(isLarge ? withoutPayload(entry) : entry)
  // The frame's sequence number is unused here, but the decoder requires it to be nonzero at QoS ≥ 1.
  stampPublish(publish, entry.qos === 0 ? 0 : 1, Math.max(0, Math.floor(remainingMs)))
  return { publish, payloadBytes: isLarge ? payloadBytesOf(entry) : undefined }
}

/** Returns undefined if an entry is invalid. */
export function decodeEntries(encoded: readonly EncodedEntry[], nowMs: number): RetainedEntry[] | undefined {
  const entries = encoded.map(entry => decodeEntry(entry, nowMs))
  return entries.every(entry => entry !== undefined) ? entries : undefined
}

function decodeEntry({ publish, payloadBytes }: EncodedEntry, nowMs: number): RetainedEntry | undefined {
  const publication = decodePublish(publish, nowMs, '', false)?.publication
  if (publication?.stamp === undefined) return undefined
  const entry = publication as RetainedEntry
  if (payloadBytes === undefined) return entry
  const isPossible = payloadBytes > 0 && payloadBytes <= limits.packetBytesMax
  return isPossible && publication.payload.length === 0 ? { ...entry, absentBytes: payloadBytes } : undefined
}
