/**
 * Keeps a client's retained QoS 0 writes to a topic in order when the client changes nodes (PROTOCOL 10.13). QoS 0 forwards do not migrate
 * with their publisher, so those on a stalled link can arrive after the writes that the publisher has made through another node.
 */
import type { LatestRetained, RetainedEntry } from '../../core/ports/retained.ts'
import { isReplacedByOwnClient } from '../../core/retained/late-will.ts'

/** An outdated write of this age was delayed on its link. A younger one may merely be concurrent with another client's write. */
const DELAYED_MS = 1000

/** True if a forwarded write must be dropped, because subscribers may have received a later one from its publisher. */
export function isOvertakenWrite(write: RetainedEntry, retained: LatestRetained): boolean {
  // Messages with an id are wills (`WillOrder`), or have QoS ≥ 1 and migrate as pending forwards.
  if (write.id !== undefined) return false
  const { stamp } = write
  const latest = retained.latestOf(write)
  if (latest === undefined || latest.stamp.time <= stamp.time || retained.mayBeAhead(latest)) return false
  // With the same origin, anti-entropy is ahead of the link, on which the newer write follows in order.
  if (isReplacedByOwnClient(stamp, latest.stamp) && latest.stamp.origin !== stamp.origin) return true
  // Only the topic's latest write is known, and it may have replaced a later one of this publisher.
  return retained.ageMs(write) >= DELAYED_MS
}
