/** Builds the entries that `RetainedMessages` stores. */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication, RetainedStamp } from '../../../core/publication.ts'
import { isAbsent } from '../../../core/retained/retained-entry.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { LimitServices } from './retained-limits.ts'

export type RetainedServices = LimitServices &
  Pick<MqttServices, 'timeline' | 'clockSync'> & {
    readonly journal: Pick<SessionJournal, 'appended' | 'committed' | 'onCommitted'>
  }

const NO_PAYLOAD = Buffer.alloc(0)

/** Builds an entry with copied properties. Its payload may be a view, and must be copied if it is kept in memory. */
export function entryOf(publication: Publication, stamp: RetainedStamp): RetainedEntry {
  const { topic, payload, qos, properties, expiresAtMs } = publication
  const entry: RetainedEntry = {
    topic,
    payload: payload.length === 0 ? NO_PAYLOAD : payload,
    qos,
    retain: true,
    properties: properties === undefined ? undefined : Buffer.from(properties),
    expiresAtMs,
    publisher: '',
    stamp,
  }
  if ((publication as RetainedEntry).isExpiry === true) return { ...entry, isExpiry: true }
  return isAbsent(publication) ? { ...entry, absentBytes: publication.absentBytes } : entry
}

/**
 * Returns the tombstone with its expiry on the node's timeline: `retained.tombstoneTtlMs` after the deletion's stamp, or `untilMs` (the
 * expiry that an earlier incarnation stored) if that is later. Never more than one TTL from now.
 */
export function withTombstoneExpiry(
  { timeline, options }: RetainedServices,
  deletion: RetainedEntry,
  untilMs = 0,
): RetainedEntry {
  const ttlMs = options.retainedTombstoneTtlMs
  const endsAtMs = timeline.pastAt(wallMsOf(deletion.stamp.time)) + ttlMs
  return { ...deletion, expiresAtMs: Math.min(Math.max(endsAtMs, untilMs), timeline.now() + ttlMs) }
}
