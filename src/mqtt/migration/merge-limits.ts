/** How much of a queue a migration may have in memory in order to merge it with tails. Longer queues are merged on disk. */
import { limits } from '../../../core/limits.ts'
import type { DeliveryQueue } from '../session/delivery-queue.ts'

/** True if the whole queue may be loaded. */
export function isShort({ size, byteCount }: DeliveryQueue): boolean {
  return size <= limits.mergeMessagesMax && byteCount <= limits.mergeBytesMax
}

/** True if a session that waits for tails may keep another message in memory. */
export function fitsMerge({ waitingCount, storedCount, waitingBytes }: DeliveryQueue): boolean {
  return waitingCount - storedCount < limits.mergeMessagesMax && waitingBytes < limits.mergeBytesMax
}

/** Like `fitsMerge`, for a departing session that is migrating back. */
export function fitsReturn({ waitingCount, storedCount, waitingBytes }: DeliveryQueue): boolean {
  return waitingCount - storedCount < limits.returnMessagesMax && waitingBytes < limits.returnBytesMax
}
