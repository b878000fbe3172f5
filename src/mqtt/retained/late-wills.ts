/** Applies the rules for late wills (PROTOCOL 11.7) to this node's retained messages. */
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { lateStampTime, repeatsWill, type LateWill } from '../../../core/retained/late-will.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'
import type { RetainedMessages } from './retained-messages.ts'

type Retained = Pick<RetainedMessages, 'entryOf' | 'publishedBy'>

/** Returns the time with which to stamp a late will, or a rule's copy of it. One that is too old to be retained gets a time that loses. */
export function stampTimeOf(
  retained: Retained,
  message: Publication,
  late: LateWill,
): { readonly time: number; readonly isTooOld: boolean } {
  const current = currentOf(retained, message, late)
  const isFromSameClient = current !== undefined && retained.publishedBy(message.publisher)(current)
  const time = lateStampTime(late, current, isFromSameClient)
  if (time !== undefined) return { time, isTooOld: false }
  return { time: Math.min(late.latest, (current as RetainedEntry).stamp.time - 1), isTooOld: true }
}

/** True if the will's own client has published another value to the topic since. */
export function isObsolete(retained: Retained, will: Publication, late: LateWill): boolean {
  const current = currentOf(retained, will, late)
  if (current === undefined || !retained.publishedBy(will.publisher)(current)) return false
  return lateStampTime(late, current, true) === undefined && !repeatsWill(current, will)
}

function currentOf(
  retained: Retained,
  { topic }: Publication,
  { found }: LateWill,
): RetainedEntry | undefined {
  const own = retained.entryOf(topic)
  if (found?.topic !== topic) return own
  return own !== undefined && compareStamps(own.stamp, found.stamp) > 0 ? own : found
}
