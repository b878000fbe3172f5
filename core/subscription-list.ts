/**
 * All subscriptions of one session as a single string. The journal stores it in one row, and the routing index can adopt it unchanged.
 *
 * The string begins with the common prefix of the filters, such as `devices/7/`. The entries follow, sorted by filter: NUL, the rest of the
 * filter, NUL, `#`, one character of flags, the decimal subscription identifier if there is one, and `,` with `fromPosition` if that is
 * set. No filter contains NUL [MQTT-4.7.3-2].
 */
import type { SubscriptionRecord } from './ports/storage/session-journal.ts'
import type { QoS } from './qos.ts'
import { hasWildcard } from './topic.ts'

/** A list is limited in entries and in characters, because each change rewrites all of it. */
export const LIST_ENTRIES_MAX = 32
const LIST_LENGTH_MAX = 2048

export const QOS = 3
export const NO_LOCAL = 4
export const RETAIN_AS_PUBLISHED = 8
/** Flag: the entry omits the common prefix. Only the routing index clears it, in its own copy. */
export const OMITS_PREFIX = 16
const IS_LEFT = 32
/** Keeps the flags character from being NUL. */
export const FLAGS_BASE = 64
export const RETAINED_PENDING = 128

/** Returns undefined if the subscriptions do not fit in a list. */
export function formatList(subscriptions: readonly SubscriptionRecord[]): string | undefined {
  if (subscriptions.length > LIST_ENTRIES_MAX) return undefined
  const sorted = subscriptions.toSorted((a, b) => (a.filter < b.filter ? -1 : 1))
  const prefix = commonPrefix(sorted[0]?.filter ?? '', sorted.at(-1)?.filter ?? '')
  const fields = [prefix]
  for (const subscription of sorted) {
    if (subscription.filter.includes('\0')) return undefined
    fields.push(subscription.filter.slice(prefix.length), formatOptions(subscription))
  }
  const list = fields.join('\0')
  return list.length > LIST_LENGTH_MAX ? undefined : list
}

export function parseList(list: string): SubscriptionRecord[] {
  const fields = list.split('\0')
  const subscriptions: SubscriptionRecord[] = []
  for (let i = 1; i < fields.length; i += 2)
    subscriptions.push(parseEntry(`${fields[0]}${fields[i]}`, fields[i + 1] as string))
  return subscriptions
}

/** The filters of a list, split after their common prefix. */
export interface SplitFilters {
  readonly prefix: string
  /** The suffixes of the filters without wildcards. */
  readonly exact: readonly string[]
  readonly wildcards: readonly string[]
}

/** The last result of `splitFilters`. The lists of a fleet's devices mostly differ only in their prefix, so it can usually be reused. */
let last: SplitFilters & { readonly list: string; readonly entries: string } = {
  list: '',
  entries: '',
  prefix: '',
  exact: [],
  wildcards: [],
}

export function listSize(list: string): number {
  const { exact, wildcards } = splitFilters(list)
  return exact.length + wildcards.length
}

export function splitFilters(list: string): SplitFilters {
  if (list !== last.list) {
    const prefix = list.slice(0, list.indexOf('\0'))
    const entries = list.slice(prefix.length)
    const { exact, wildcards } = entries === last.entries ? last : splitEntries(entries)
    last = { list, entries, prefix, exact, wildcards }
  }
  const { prefix, exact, wildcards } = last
  return hasWildcard(prefix) ? { prefix, exact: [], wildcards: [...exact, ...wildcards] } : last
}

function splitEntries(entries: string): Omit<SplitFilters, 'prefix'> {
  const exact: string[] = []
  const wildcards: string[] = []
  const fields = entries.split('\0')
  for (let i = 1; i < fields.length; i += 2) {
    const suffix = fields[i] as string
    if (hasWildcard(suffix)) wildcards.push(suffix)
    else exact.push(suffix)
  }
  return { exact, wildcards }
}

/** A quick test that is false for every list with a shared or queue subscription or a `fromPosition`, and for some others. */
export function isPlainList(list: string): boolean {
  return !list.includes('$') && !list.includes(',')
}

function commonPrefix(first: string, last: string): string {
  let length = 0
  while (length < first.length && first.charCodeAt(length) === last.charCodeAt(length)) length++
  // Half of a surrogate pair could not be stored as UTF-8.
  const splitsPair = length > 0 && (first.codePointAt(length - 1) as number) > 0xffff
  return first.slice(0, splitsPair ? length - 1 : length)
}

function formatOptions(subscription: SubscriptionRecord): string {
  const { qos, noLocal, retainAsPublished, subscriptionIdentifier = 0, fromPosition, isLeft } = subscription
  const flags =
    qos |
    (noLocal ? NO_LOCAL : 0) |
    (retainAsPublished ? RETAIN_AS_PUBLISHED : 0) |
    (isLeft === true ? IS_LEFT : 0) |
    (subscription.isRetainedPending === true ? RETAINED_PENDING : 0)
  const identifier = subscriptionIdentifier === 0 ? '' : subscriptionIdentifier
  const position = fromPosition === undefined ? '' : `,${fromPosition}`
  return `#${String.fromCharCode(FLAGS_BASE | OMITS_PREFIX | flags)}${identifier}${position}`
}

function parseEntry(filter: string, options: string): SubscriptionRecord {
  const flags = options.charCodeAt(1)
  const subscription = {
    filter,
    qos: (flags & QOS) as QoS,
    noLocal: (flags & NO_LOCAL) !== 0,
    retainAsPublished: (flags & RETAIN_AS_PUBLISHED) !== 0,
    subscriptionIdentifier: undefined,
  }
  if (options.length === 2 && (flags & (IS_LEFT | RETAINED_PENDING)) === 0) return subscription
  const [identifier, position] = options.slice(2).split(',')
  return {
    ...subscription,
    subscriptionIdentifier: identifier === '' ? undefined : Number(identifier),
    ...(position === undefined ? {} : { fromPosition: Number(position) }),
    ...((flags & IS_LEFT) === 0 ? {} : { isLeft: true }),
    ...((flags & RETAINED_PENDING) === 0 ? {} : { isRetainedPending: true }),
  }
}
