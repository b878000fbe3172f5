/**
 * The shape of a wildcard filter is its sequence of level kinds: `L` for a literal level, `+` and `#` for the wildcards. A fleet has
 * millions of filters such as `devices/7/#` but few shapes (`LL#`).
 *
 * A topic matches at most one filter of each shape, and that filter can be computed from the topic. Wildcard filters can therefore be
 * looked up in a hash table or a Bloom filter, at the cost of one probe per shape.
 */

const LITERAL = 'L'
const PLUS = 0x2b
const HASH = 0x23
const DOLLAR = 0x24

/** `filter` must be a valid topic filter. */
export function shapeOf(filter: string): string {
  let shape = ''
  let start = 0
  do {
    const first = filter.charCodeAt(start)
    shape += first === PLUS ? '+' : first === HASH ? '#' : LITERAL
    start = filter.indexOf('/', start) + 1
  } while (start > 0)
  return shape
}

/** Returns the only filter of that shape that matches `topic`, or undefined if none can. */
export function filterOfShape(shape: string, topic: string): string | undefined {
  // A leading wildcard does not match topics that begin with $ [MQTT-4.7.2-1].
  if (topic.charCodeAt(0) === DOLLAR && !shape.startsWith(LITERAL)) return undefined
  let filter = ''
  /** Start of the literal run that has not been copied yet. */
  let copied = 0
  let start = 0
  for (let level = 0; level < shape.length; level++) {
    const kind = shape.charCodeAt(level)
    // `a/#` also matches `a` (MQTT 5 section 4.7.1.2).
    if (kind === HASH) return filter + topic.slice(copied, start) + (start > topic.length ? '/#' : '#')
    if (start > topic.length) return undefined
    const slash = topic.indexOf('/', start)
    const end = slash === -1 ? topic.length : slash
    if (kind === PLUS) {
      filter += `${topic.slice(copied, start)}+`
      copied = end
    }
    start = end + 1
  }
  return start > topic.length ? filter + topic.slice(copied) : undefined
}

/*
 * If a node's Bloom filter holds wildcard filters of a shape, the node announces one filter that covers them all, under the group name
 * `#*<shape> 0 1 0` (gossip/WIRE.md). A 0.1.0 peer takes the group for a queue partition, and so forwards every message that matches the
 * covering filter. No real queue name has `*`.
 */
const SUMMARY_PREFIX = '#*'
const SUMMARY_SUFFIX = ' 0 1 0'

export function summaryGroup(shape: string): string {
  return SUMMARY_PREFIX + shape + SUMMARY_SUFFIX
}

/** Returns the shape encoded in a group name from `summaryGroup`, or undefined for any other group name. */
export function shapeOfSummary(group: string): string | undefined {
  return group.startsWith(SUMMARY_PREFIX)
    ? group.slice(SUMMARY_PREFIX.length, -SUMMARY_SUFFIX.length)
    : undefined
}
