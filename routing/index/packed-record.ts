/**
 * All ordinary subscriptions of one session as a single flat string, a small fraction of the memory that they take as objects.
 *
 * The string begins with the common prefix of the filters flagged `HASHED`, such as `devices/7/`, which their entries omit. Each entry is
 * NUL, the filter, NUL, `#`, one character of flags, and the decimal subscription identifier, if any. Filters and topics cannot contain
 * NUL [MQTT-4.7.3-2] or continue after a `#` [MQTT-4.7.1-1], so a search for NUL, filter, NUL finds only entries.
 *
 * A stored subscription list (core/subscription-list.ts) for which `isPlainList` holds is such a record, with every entry hashed.
 */
import type { LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'
import type { QoS } from '../../core/qos.ts'
import {
  FLAGS_BASE,
  NO_LOCAL,
  OMITS_PREFIX,
  QOS,
  RETAIN_AS_PUBLISHED,
  RETAINED_PENDING,
} from '../../core/subscription-list.ts'

/** Flag: the filter is indexed in the hash table of `PackedSubscriptions`, not in the local index's `FilterTable`. */
const HASHED = OMITS_PREFIX

const NO_IDENTIFIERS: readonly number[] = []
const OPTIONS = Array.from(
  { length: 2 * RETAINED_PENDING },
  (_, flags) => `#${String.fromCharCode(FLAGS_BASE | flags)}`,
)

/** Keeps temporary allocations small, because a starting node may pack the subscriptions of millions of stored sessions. */
export function packRecord(subscriptions: readonly LocalSubscription[], hashed: readonly boolean[]): string {
  const prefix = commonPrefix(subscriptions, hashed)
  const fields = new Array<string>(1 + 2 * subscriptions.length)
  fields[0] = prefix
  for (let i = 0; i < subscriptions.length; i++) {
    const subscription = subscriptions[i] as LocalSubscription
    const { filter, qos, noLocal, retainAsPublished, subscriptionIdentifiers } = subscription
    const flags =
      qos |
      (noLocal ? NO_LOCAL : 0) |
      (retainAsPublished ? RETAIN_AS_PUBLISHED : 0) |
      (subscription.isRetainedPending === true ? RETAINED_PENDING : 0) |
      (hashed[i] ? HASHED : 0)
    fields[1 + 2 * i] = hashed[i] ? filter.slice(prefix.length) : filter
    const options = OPTIONS[flags] as string
    fields[2 + 2 * i] =
      subscriptionIdentifiers.length === 0 ? options : `${options}${subscriptionIdentifiers[0]}`
  }
  // Unlike concatenation, `join` yields a flat string that holds no reference to its parts.
  return fields.join('\0')
}

export function unpackRecord(
  record: string,
  subscriber: LocalDelivery,
): { readonly subscription: LocalSubscription; readonly isHashed: boolean }[] {
  const fields = record.split('\0')
  const entries = []
  for (let i = 1; i < fields.length; i += 2) {
    const options = fields[i + 1] as string
    entries.push({
      subscription: decode(filterAt(fields, i), options, subscriber),
      isHashed: isHashed(options),
    })
  }
  return entries
}

/** Returns the filters flagged `HASHED`, as their common prefix and the rest of each. */
export function hashedFilters(record: string): { readonly prefix: string; readonly suffixes: string[] } {
  const fields = record.split('\0')
  const suffixes: string[] = []
  for (let i = 1; i < fields.length; i += 2)
    if (isHashed(fields[i + 1] as string)) suffixes.push(fields[i] as string)
  return { prefix: fields[0] as string, suffixes }
}

export function hasHashed(record: string, filter: string): boolean {
  return hashedOptionsAt(record, filter) !== -1
}

/** Decodes the record's entry for `filter`, which must exist and have the `HASHED` flag. */
export function subscriptionIn(record: string, filter: string, subscriber: LocalDelivery): LocalSubscription {
  const at = hashedOptionsAt(record, filter)
  const end = record.indexOf('\0', at)
  return decode(filter, record.slice(at, end === -1 ? undefined : end), subscriber)
}

/** Returns the record with the `HASHED` flag of its entry for `filter` cleared. */
export function withoutHash(record: string, filter: string, subscriber: LocalDelivery): string {
  const entries = unpackRecord(record, subscriber)
  return packRecord(
    entries.map(({ subscription }) => subscription),
    entries.map(entry => entry.isHashed && entry.subscription.filter !== filter),
  )
}

/** Returns the common prefix of the hashed filters. */
function commonPrefix(subscriptions: readonly LocalSubscription[], hashed: readonly boolean[]): string {
  let prefix: string | undefined
  for (let i = 0; i < subscriptions.length; i++) {
    if (hashed[i] !== true) continue
    const { filter } = subscriptions[i] as LocalSubscription
    prefix ??= filter
    // V8 compares whole strings much faster than `startsWith` compares their characters.
    const head = filter.substring(0, prefix.length)
    if (head === prefix) continue
    let length = 0
    while (filter.charCodeAt(length) === prefix.charCodeAt(length)) length++
    prefix = prefix.slice(0, length)
  }
  return prefix ?? ''
}

function filterAt(fields: readonly string[], i: number): string {
  const text = fields[i] as string
  return isHashed(fields[i + 1] as string) ? (fields[0] as string) + text : text
}

function hashedOptionsAt(record: string, filter: string): number {
  const prefixLength = record.indexOf('\0')
  if (prefixLength === -1 || !filter.startsWith(record.slice(0, prefixLength))) return -1
  const entry = `\0${filter.slice(prefixLength)}\0`
  // Check the flag: an entry without `HASHED` holds a whole filter, which may equal this filter with its prefix removed.
  for (let at = record.indexOf(entry); at !== -1; at = record.indexOf(entry, at + 1))
    if ((record.charCodeAt(at + entry.length + 1) & HASHED) !== 0) return at + entry.length
  return -1
}

function isHashed(options: string): boolean {
  return (options.charCodeAt(1) & HASHED) !== 0
}

function decode(filter: string, options: string, subscriber: LocalDelivery): LocalSubscription {
  const flags = options.charCodeAt(1)
  // Same fields in the same order as other subscriptions, so that the publish path sees one object shape.
  return {
    filter,
    group: undefined,
    qos: (flags & QOS) as QoS,
    noLocal: (flags & NO_LOCAL) !== 0,
    retainAsPublished: (flags & RETAIN_AS_PUBLISHED) !== 0,
    subscriber,
    subscriptionIdentifiers: options.length === 2 ? NO_IDENTIFIERS : [Number(options.slice(2))],
    fromPosition: undefined,
    routedFromMs: undefined,
    isRetainedPending: (flags & RETAINED_PENDING) !== 0,
  }
}
