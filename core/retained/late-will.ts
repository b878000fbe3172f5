/** Orders a will that is published some time after its connection ended against the topic's retained message (PROTOCOL 11.7). */
import type { Incarnation } from '../ids.ts'
import type { RetainedEntry } from '../ports/retained.ts'
import type { Publication, RetainedStamp } from '../publication.ts'
import { wholeOf } from './retained-entry.ts'
import { mayBeFrom, publisherKeyOf } from './retained-origin.ts'

/** Bounds on the time at which a connection ended, as hybrid timestamps. */
export interface EndBounds {
  /** When the connection's node was last known to be alive. */
  readonly earliest: number
  /** Precedes all messages of the client's later connections. */
  readonly latest: number
}

export interface LateWill extends EndBounds {
  /** The incarnation that accepted the connection. */
  readonly incarnation: Incarnation
  /** The retained message of the will's topic according to another member, if this one has no complete index. */
  readonly found: RetainedEntry | undefined
}

/**
 * Returns the time for a late will's stamp, or undefined if the will must not replace `current`. The stamp is backdated, so that it also
 * loses against newer messages that have not reached this node yet.
 */
export function lateStampTime(
  { earliest, latest, incarnation }: LateWill,
  current: RetainedEntry | undefined,
  isFromSameClient: boolean,
): number | undefined {
  if (current === undefined) return latest
  const { time, origin } = current.stamp
  const isFromSameNode = mayBeFrom(origin, incarnation)
  const isFromSameConnection = isFromSameClient && isFromSameNode
  const isOlder = time <= (isFromSameClient || isFromSameNode ? latest : earliest)
  return isFromSameConnection || isOlder ? Math.max(latest, time + 1) : undefined
}

/** True if the entry is known to have the will's payload. */
export function repeatsWill(entry: RetainedEntry, { payload }: Publication): boolean {
  const known = wholeOf(entry)?.payload
  return known !== undefined && Buffer.compare(known, payload) === 0
}

export function isReplacedByOwnClient(stamp: RetainedStamp, other: RetainedStamp): boolean {
  return other.time > stamp.time && publisherKeyOf(other.origin) === publisherKeyOf(stamp.origin)
}

/**
 * True if a forwarded will must not be delivered, because its client has replaced it with `current` and that message took another path.
 * `sender` forwarded the will; it is undefined if the will is already known to be out of order.
 */
export function isOvertaken(
  will: RetainedEntry,
  current: RetainedEntry,
  sender: Incarnation | undefined,
): boolean {
  if (!isReplacedByOwnClient(will.stamp, current.stamp)) return false
  const { origin } = current.stamp
  // Anti-entropy can be ahead of the sender's outbox, from which the newer message then follows in order.
  const followsInOrder =
    sender !== undefined && current.qos > 0 && (origin === will.stamp.origin || mayBeFrom(origin, sender))
  return !followsInOrder && !repeatsWill(current, will)
}
