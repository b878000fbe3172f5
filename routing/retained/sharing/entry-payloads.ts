/** Fetches, copies and encodes the entries that sources and readers exchange. */
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { isAbsent, withPayload } from '../../../core/retained/retained-entry.ts'
import type { EncodedEntry } from '../../wire/retained-frame-codec.ts'
import { encodeEntry } from '../entry-frames.ts'
import { FRAME_BYTES, type SharingContext } from './sharing-context.ts'

/** Implements `RetainedSharing.complete`. */
export function complete(
  { replica, placement }: SharingContext,
  entry: RetainedEntry,
  done: (whole: Publication | undefined) => void,
): void {
  if (!isAbsent(entry)) return done(entry)
  const fetch = (): void => placement.fetch(entry, payload => done(payload && withPayload(entry, payload)))
  // This worker has the payload of its own message until the holders do.
  const own = replica.isCurrent(entry) ? replica.entryOf(entry.topic) : undefined
  if (own?.storedBytes === undefined) fetch()
  else replica.read(own, whole => (whole === undefined ? fetch() : done(whole)))
}

/** Returns a copy that has no message id and refers to no packet or frame. */
export function detached({
  topic,
  payload,
  qos,
  properties,
  expiresAtMs,
  stamp,
  absentBytes,
}: RetainedEntry): RetainedEntry {
  const bytes = { payload: Buffer.from(payload), properties: properties && Buffer.from(properties) }
  const entry = { topic, ...bytes, qos, retain: true, expiresAtMs, publisher: '', stamp }
  return absentBytes === undefined ? entry : { ...entry, absentBytes }
}

/** Yields the encoded entries for one frame at a time. */
export function* inFrames(
  context: SharingContext,
  entries: readonly RetainedEntry[],
): Generator<EncodedEntry[]> {
  const frame: EncodedEntry[] = []
  let byteCount = 0
  for (const entry of entries) {
    const encoded = encodeEntry(context, entry)
    frame.push(encoded)
    byteCount += encoded.publish.length
    if (byteCount < FRAME_BYTES) continue
    yield frame.splice(0)
    byteCount = 0
  }
  if (frame.length > 0) yield frame
}
