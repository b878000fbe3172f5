/**
 * All subscriptions of one session as a single string, which is stored in one row.
 *
 * The string holds each filter and its options in turn, sorted by filter and separated by NUL, which no filter contains [MQTT-4.7.3-2]. The
 * options are one character of flags, the decimal subscription identifier if there is one, and `,` with `fromPosition` if that is set.
 */
import type { SubscriptionRecord } from '../core/ports/storage/session-journal.ts'
import type { QoS } from '../core/qos.ts'
import { bit, hasBit } from './record-seal.ts'

/** A list is limited in entries and in characters, because each change rewrites all of it. */
export const LIST_ENTRIES_MAX = 32
const LIST_LENGTH_MAX = 2048

/** Keeps the flags character from being NUL. Bits 0–1 are the QoS, 2 No Local, 3 Retain As Published, 4 `isLeft`. */
const FLAGS_BASE = 64

/** Returns undefined if the subscriptions do not fit in a list. */
export function formatList(subscriptions: readonly SubscriptionRecord[]): string | undefined {
  if (subscriptions.length > LIST_ENTRIES_MAX) return undefined
  const fields: string[] = []
  for (const subscription of subscriptions.toSorted((a, b) => (a.filter < b.filter ? -1 : 1))) {
    if (subscription.filter.includes('\0')) return undefined
    fields.push(subscription.filter, formatOptions(subscription))
  }
  const list = fields.join('\0')
  return list.length > LIST_LENGTH_MAX ? undefined : list
}

export function parseList(list: string): SubscriptionRecord[] {
  const subscriptions: SubscriptionRecord[] = []
  for (let at = 0; at < list.length;) {
    const filterEnd = fieldEnd(list, at)
    const end = fieldEnd(list, filterEnd + 1)
    const flags = list.charCodeAt(filterEnd + 1)
    const subscription = {
      filter: list.slice(at, filterEnd),
      qos: (flags & 3) as QoS,
      noLocal: hasBit(flags, 2),
      retainAsPublished: hasBit(flags, 3),
      subscriptionIdentifier: undefined,
    }
    const isPlain = end === filterEnd + 2 && !hasBit(flags, 4)
    subscriptions.push(isPlain ? subscription : withOptions(subscription, list.slice(filterEnd + 1, end)))
    at = end + 1
  }
  return subscriptions
}

function fieldEnd(list: string, from: number): number {
  const end = list.indexOf('\0', from)
  return end === -1 ? list.length : end
}

function formatOptions(subscription: SubscriptionRecord): string {
  const { qos, noLocal, retainAsPublished, subscriptionIdentifier, fromPosition, isLeft } = subscription
  const flags = FLAGS_BASE | qos | bit(2, noLocal) | bit(3, retainAsPublished) | bit(4, isLeft === true)
  const position = fromPosition === undefined ? '' : `,${fromPosition}`
  return `${String.fromCharCode(flags)}${subscriptionIdentifier ?? ''}${position}`
}

function withOptions(subscription: SubscriptionRecord, options: string): SubscriptionRecord {
  const [identifier, position] = options.slice(1).split(',')
  return {
    ...subscription,
    subscriptionIdentifier: identifier === '' ? undefined : Number(identifier),
    ...(position === undefined ? {} : { fromPosition: Number(position) }),
    ...(hasBit(options.charCodeAt(0), 4) ? { isLeft: true } : {}),
  }
}
