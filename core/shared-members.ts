/** How nodes describe the members of a shared subscription to each other: eligibility levels and member counts. */

/** Levels of eligibility to receive a message. Each level includes the previous ones. */
export const eligibility = {
  /** Connected members that can be sent the message immediately. */
  ready: 1,
  /** Connected members that have space in their queue and are not stalled. */
  connected: 2,
  /** Connected, stalled or offline members whose session has space to store the message. */
  keeping: 3,
  /** Members that would be sent the message if their session had space. */
  suitable: 4,
  /** All members that may read the topic, even those that would drop the message. */
  any: 5,
} as const

export type Eligibility = (typeof eligibility)[keyof typeof eligibility]

/** The facts about a waiting shared-subscription message that decide which members it may move to. */
export interface BacklogEntry {
  /** The hash of its key; 0 unless the strategy is keyed. */
  readonly ticket: number
  readonly topic: string
  /** See `packetBytesOf`. */
  readonly packetBytes: number
}

/** Member counts up to this value are announced exactly. */
const EXACT_MAX = 16

/**
 * Returns the member count to announce. Large counts are rounded down to their four highest bits, so a connection storm
 * on a large group changes the announced count only eight times per doubling, instead of once per client.
 */
export function announcedMembers(count: number): number {
  if (count <= EXACT_MAX) return count
  const shift = 28 - Math.clz32(count)
  return (count >>> shift) << shift
}

/** Prefix of `offlineFilter`. No topic contains U+0000 [MQTT-1.5.4-2], so no message matches such a filter. */
const OFFLINE_MARK = '\0/'

/** Returns the filter under which a node announces the member count of a shared subscription whose members are all offline or stalled. */
export function offlineFilter(filter: string): string {
  return OFFLINE_MARK + filter
}

/** Inverse of `offlineFilter`. Returns undefined for an ordinary filter. */
export function filterOfOffline(filter: string): string | undefined {
  return filter.startsWith(OFFLINE_MARK) ? filter.slice(OFFLINE_MARK.length) : undefined
}

/** Starts with U+0000, which no client id contains [MQTT-1.5.4-2]. */
const KEY_MARK = '\0#'

/** Returns the `publisher` under which a queued message keeps its `publisherKey` on disk and in a migration. */
export function publisherForKey(publisherKey: number): string {
  return KEY_MARK + publisherKey.toString(16)
}

/** Inverse of `publisherForKey`. Returns undefined for a client id. */
export function keyInPublisher(publisher: string): number | undefined {
  return publisher.startsWith(KEY_MARK) ? Number.parseInt(publisher.slice(KEY_MARK.length), 16) : undefined
}
