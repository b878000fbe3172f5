/**
 * Keeps a retained message's stamp while it is in a client's stored or migrating queue, so that a late migration tail can be ordered
 * against wills (PROTOCOL 11.7), and an outdated write is recognized when it is sent (10.13).
 *
 * The stamp takes the place of `publisher`, which a queued message no longer needs and which every release stores and migrates unchanged.
 * Format: NUL, which no client id contains [MQTT-1.5.4-2], `@`, and the time and origin in decimal, separated by a comma. The data of a
 * receipt may follow (queued-origin.ts), and then `,r` for a repeat.
 */
import { decimal } from '../decimal.ts'
import type { QueuedRecord } from '../ports/storage/session-journal.ts'
import type { Publication, RetainedStamp } from '../publication.ts'
import { originText } from '../queued-origin.ts'
import { publisherForKey } from '../shared-members.ts'

const MARK = '\u0000@'
const REPEAT_MARK = ',r'

/** Returns the publication to serialize. A shared-subscription message keeps its `sticky` key instead. */
export function withQueuedStamp({
  publication,
  target,
}: Pick<QueuedRecord, 'publication' | 'target'>): Publication {
  const { stamp, publisher, publisherKey = 0 } = publication
  if (target !== undefined && publisher === '' && publisherKey !== 0)
    return { ...publication, publisher: publisherForKey(publisherKey) }
  if (stamp === undefined || target !== undefined) return publication
  const suffix = publication.isRepeat === true ? REPEAT_MARK : ''
  return {
    ...publication,
    publisher: `${MARK}${decimal(stamp.time)},${decimal(stamp.origin)}${originText(publisher)}${suffix}`,
  }
}

/** A repeat has no id, with which a migrated session would drop it as a duplicate. */
export function repeatOf(write: Publication): Publication {
  return { ...write, id: undefined, isRepeat: true }
}

export function isQueuedRepeat({ isRepeat, publisher }: Publication): boolean {
  return isRepeat === true || (publisher.startsWith(MARK) && publisher.endsWith(REPEAT_MARK))
}

export function queuedStampOf({ stamp, publisher }: Publication): RetainedStamp | undefined {
  if (!publisher.startsWith(MARK)) return stamp
  const [time = 0, origin = 0] = publisher.slice(MARK.length).split(',').map(Number)
  return { time, origin }
}
