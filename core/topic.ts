/**
 * Topic names and filters as MQTT 5 section 4.7 and 1.5.4 define them. Pure functions; the routing index has its own
 * faster matcher, and its tests use `topicMatches` as the oracle.
 */

/** Why a topic name or filter is invalid. The text completes the sentence "the topic …". */
export type TopicFault =
  'is empty' | 'is too long' | 'has too many levels' | 'contains U+0000' | 'misuses a wildcard'

const TOPIC_BYTES_MAX = 65_535

function levelCount(text: string): number {
  let levels = 1
  for (let i = text.indexOf('/'); i !== -1; i = text.indexOf('/', i + 1)) levels++
  return levels
}

export function isTooLong(text: string): boolean {
  // A UTF-16 code unit takes at most three bytes.
  return text.length > TOPIC_BYTES_MAX / 3 && new TextEncoder().encode(text).length > TOPIC_BYTES_MAX
}

function commonFault(text: string, levelsMax: number): TopicFault | undefined {
  if (text.length === 0) return 'is empty' // [MQTT-4.7.3-1]
  if (isTooLong(text)) return 'is too long' // [MQTT-4.7.3-3]
  if (text.includes('\u0000')) return 'contains U+0000' // [MQTT-4.7.3-2]
  if (levelCount(text) > levelsMax) return 'has too many levels'
  return undefined
}

/** Returns why a topic name is invalid, or undefined if it is valid. */
export function topicNameFault(topic: string, levelsMax: number): TopicFault | undefined {
  const fault = commonFault(topic, levelsMax)
  if (fault !== undefined) return fault
  return topic.includes('+') || topic.includes('#') ? 'misuses a wildcard' : undefined // [MQTT-3.3.2-2]
}

/** Returns why a non-shared topic filter is invalid, or undefined if it is valid. */
export function topicFilterFault(filter: string, levelsMax: number): TopicFault | undefined {
  const fault = commonFault(filter, levelsMax)
  if (fault !== undefined) return fault
  const hash = filter.indexOf('#')
  if (hash !== -1 && !(hash === filter.length - 1 && isWholeLevel(filter, hash))) return 'misuses a wildcard' // [MQTT-4.7.1-1]
  for (let plus = filter.indexOf('+'); plus !== -1; plus = filter.indexOf('+', plus + 1))
    if (!isWholeLevel(filter, plus)) return 'misuses a wildcard' // [MQTT-4.7.1-2]
  return undefined
}

/** True if the character at `at` is the only one in its level. */
function isWholeLevel(filter: string, at: number): boolean {
  return (at === 0 || filter[at - 1] === '/') && (at === filter.length - 1 || filter[at + 1] === '/')
}

/**
 * True if only the broker may publish to this topic: all of `$SYS`, except the topic on which a bridge from another
 * broker reports its connection state.
 */
export function isReservedTopic(topic: string): boolean {
  if (!topic.startsWith('$SYS')) return false
  return topic === '$SYS' || (topic[4] === '/' && !BRIDGE_STATE.test(topic))
}

const BRIDGE_STATE = /^\$SYS\/broker\/connection\/[^/]+\/state$/

export function hasWildcard(filter: string): boolean {
  return filter.includes('+') || filter.includes('#')
}

export function isSharedFilter(filter: string): boolean {
  return filter.startsWith('$share/')
}

/** True if the valid topic name matches the valid filter. A direct, level-by-level implementation of the standard. */
export function topicMatches(filter: string, topic: string): boolean {
  return levelsMatch(filter.split('/'), topic.split('/'))
}

/** Like `topicMatches`, for a filter and topic already split into levels. */
export function levelsMatch(filter: readonly string[], topic: readonly string[]): boolean {
  // A leading wildcard does not match topics that begin with $ [MQTT-4.7.2-1].
  if (topic[0]?.startsWith('$') === true && (filter[0] === '+' || filter[0] === '#')) return false
  for (let i = 0; i < filter.length; i++) {
    if (filter[i] === '#') return true // also matches the parent level
    if (i >= topic.length) return false
    if (filter[i] !== '+' && filter[i] !== topic[i]) return false
  }
  return filter.length === topic.length
}

/** True if some topic may match both valid filters. Ignores that a leading wildcard does not match `$`. */
export function filtersOverlap(one: string, other: string): boolean {
  return levelsOverlap(one.split('/'), other.split('/'))
}

/** Like `filtersOverlap`, for filters that are already split into levels. */
export function levelsOverlap(a: readonly string[], b: readonly string[]): boolean {
  for (let i = 0; i < Math.max(a.length, b.length); i++) {
    if (a[i] === '#' || b[i] === '#') return true
    if (a[i] === undefined || b[i] === undefined) return false
    if (a[i] !== b[i] && a[i] !== '+' && b[i] !== '+') return false
  }
  return true
}
