/**
 * Deletes the retained messages that match a filter, a batch at a time. Each batch waits for the disk and the other nodes, so neither
 * memory nor the delay for clients depends on the number of topics.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { isReservedTopic, topicMatches } from '../../core/topic.ts'
import type { MessageControl, PublishOutcome } from '../schemas/admin/message-control.ts'

const BATCH_TOPICS = 500
/** After this time a request responds with a cursor, so that its caller can show progress or stop. */
const REQUEST_MS = 1000
const EMPTY = Buffer.alloc(0)

interface Deletion {
  readonly filter: string
  readonly dryRun: boolean
  readonly next?: string | undefined
}

interface Progress {
  readonly count: number
  readonly next: string | undefined
  /** Anything but `accepted` has ended the request early. */
  readonly outcome: PublishOutcome
}

/** Returns undefined if the cursor is unknown. */
export async function deleteRetained(
  messages: MessageControl,
  { filter, dryRun, next }: Deletion,
): Promise<Progress | undefined> {
  const endMs = performance.now() + REQUEST_MS
  let count = 0
  let page =
    next === undefined
      ? messages.retained({ filter, text: '', limit: BATCH_TOPICS })
      : messages.moreRetained(next)
  while (page !== undefined) {
    // The filter is checked again, because the cursor may come from another listing.
    const batch = page.items.filter(({ topic }) => topicMatches(filter, topic) && !isReservedTopic(topic))
    const outcomes = dryRun
      ? []
      : await Promise.all(
          batch.map(({ topic }) => messages.publish({ topic, payload: EMPTY, qos: 1, retain: true }, true)),
        )
    const refusals = outcomes.filter(outcome => outcome !== 'accepted' && outcome !== 'under-way')
    const outcome = refusals[0] ?? (outcomes.includes('under-way') ? 'under-way' : 'accepted')
    count += batch.length - refusals.length
    if (outcome !== 'accepted' || page.next === undefined || performance.now() >= endMs)
      return { count, next: page.next, outcome }
    await nextTurn()
    page = messages.moreRetained(page.next)
  }
  return undefined
}
