/** The conditions under which a machine's workers share one retained index (PROTOCOL 10.11). */
import type { RetainedUsage } from '../../../core/ports/retained-sharing.ts'

/** With fewer machines, the loss of one would leave a single index. */
export const SHARING_MACHINES_MIN = 3

/** A worker begins to load its own index when less than this much of a limit is left, because only an index can enforce it. */
const HEADROOM_SHARE = 0.1
const HEADROOM_MESSAGES_MIN = 10_000
const HEADROOM_BYTES_MIN = 64 * 1024 * 1024

export function isNearLimit(usage: RetainedUsage, limit: RetainedUsage): boolean {
  return (
    limit.count - usage.count < Math.max(HEADROOM_SHARE * limit.count, HEADROOM_MESSAGES_MIN) ||
    limit.byteCount - usage.byteCount < Math.max(HEADROOM_SHARE * limit.byteCount, HEADROOM_BYTES_MIN)
  )
}

export function isAtLimit(usage: RetainedUsage, limit: RetainedUsage): boolean {
  return usage.count >= limit.count || usage.byteCount >= limit.byteCount
}
