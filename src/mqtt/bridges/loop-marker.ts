/**
 * Marks a message that has crossed a bridge or a link, so that it does not cross another link, or a bridge with `relay: false`.
 * A Kafka source marks its messages too, which only Kafka sinks honour.
 *
 * The marker is a user property such as `grapevine-imported: link 1a2b3c4d`. It holds a hash of the topic, because responders often copy a
 * request's properties into their reply, which must still cross.
 *
 * Sinks skip marked messages, so `removeForgedMarkers` lets only a link set the marker `link`. The bridge of another cluster connects as an
 * ordinary client, so any publisher may set the marker `bridge` and the path, which only bridges honour. The marker `kafka` does
 * not survive a bridge either, so the path records it. A Kafka sink still writes such a message, but a source that reads it back from the
 * same Kafka topic publishes it as an echo.
 *
 * Other bridges rely on a second property, the path, such as `grapevine-via: 1a2b3c4d @PLACE ID @PLACE ID`: the same hash, and the id of
 * each bridge that the message has crossed, oldest first. The places before an id say where the message was at that bridge; each is a hash
 * of a broker and a topic. Version 0.7.0 ignores everything but the ids.
 */
import type { Publication } from '../../../core/publication.ts'
import { retainedHash } from '../../../core/retained/retained-buckets.ts'
import type { PublishSource } from '../publish-origin.ts'
import { packetType } from '../wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed, withoutUserProperty } from '../wire/properties.ts'
import { asBuffer } from '../wire/utf8.ts'

const CROSSINGS = ['bridge', 'link', 'kafka'] as const

type Crossing = (typeof CROSSINGS)[number]
type Message = Pick<Publication, 'topic' | 'properties'>

const NAME = 'grapevine-imported'
const NAME_BYTES = Buffer.from(NAME)
const PATH_NAME = 'grapevine-via'
/** A message that has crossed this many bridges is not relayed, which bounds the length of its path. */
const PATH_LENGTH_MAX = 32
/** A bridge adds its id and at most three other entries. */
const PATH_ENTRIES_MAX = 4 * PATH_LENGTH_MAX
/**
 * A path entry for a message that a remote broker has sent back to the bridge that sent it, or that has returned through Kafka. No bridge
 * relays it.
 */
export const ECHO = 'echo'
/** A path entry for a message that a Kafka source has published. */
export const FROM_KAFKA = 'kafka'
const HASH_DIGITS = 8
const HEX = '0123456789abcdef'
const TEMPLATES = {
  bridge: encodeUserProperty(NAME, `bridge ${'0'.repeat(HASH_DIGITS)}`),
  kafka: encodeUserProperty(NAME, `kafka ${'0'.repeat(HASH_DIGITS)}`),
  link: encodeUserProperty(NAME, `link ${'0'.repeat(HASH_DIGITS)}`),
}

export function hasCrossed(crossing: Crossing, { topic, properties }: Message): boolean {
  if (properties === undefined || properties.length < TEMPLATES.link.length) return false
  const markers = userPropertiesNamed(NAME, properties, packetType.publish)
  if (markers.length === 0) return false
  return markers.includes(`${crossing} ${hashOf(topic)}`)
}

/** Returns the message's properties with the marker first. `topic` is its topic on the other side. Stale markers are removed. */
export function markCrossed(crossing: Crossing, message: Message, topic = message.topic): Uint8Array {
  const marker = markerOf(crossing, topic)
  if (message.properties === undefined) return marker
  const kept = CROSSINGS.filter(other => other !== crossing && hasCrossed(other, message)).map(other =>
    markerOf(other, topic),
  )
  return Buffer.concat([marker, ...kept, withoutUserProperty(NAME, message.properties)])
}

/**
 * Removes the markers that the source may not set, whatever their hash: a rule or a prefix can still change the topic. It changes the
 * message in place, because the publisher reads the id that the router gives it.
 */
export function removeForgedMarkers({ kind }: PublishSource, message: Message): void {
  const { properties } = message
  if (properties === undefined || properties.length < TEMPLATES.link.length) return
  // The markers of a queue's message were checked when it arrived.
  if (kind === 'link' || kind === 'queue' || !asBuffer(properties).includes(NAME_BYTES)) return
  const isForged = (value: string): boolean =>
    value.startsWith('link ') || (kind !== 'kafka' && value.startsWith('kafka '))
  const kept = withoutUserProperty(NAME, properties, isForged)
  Object.assign(message, { properties: kept.length === 0 ? undefined : kept })
}

/** Returns the properties of `changed`, with the markers and path of `original` renewed for its topic. */
export function withMarkersFor(original: Message, changed: Message): Uint8Array | undefined {
  const { topic, properties } = changed
  if (original.properties === undefined) return properties
  const markers = CROSSINGS.filter(crossing => hasCrossed(crossing, original)).map(crossing =>
    markerOf(crossing, topic),
  )
  const path = pathOf(original)
  if (path.length > 0) markers.push(encodePath(topic, path))
  if (markers.length === 0) return properties
  return Buffer.concat(properties === undefined ? markers : [...markers, withoutMarkers(properties)])
}

/** Returns the id that stands for a connector in paths. */
export function bridgeIdOf(connectorId: string): string {
  return hashOf(connectorId)
}

/** Returns the path entry for a topic on a broker. A bridge names its own cluster by its id, and the remote broker by its address. */
export function placeOf(broker: string, topic: string): string {
  return `@${hashOf(`${broker} ${topic}`)}`
}

export function hasVisited(place: string, message: Message): boolean {
  return pathOf(message).includes(place)
}

/** True if the bridge may send the message without closing a loop. `relay` is the key of its definition. */
export function mayBridge(bridgeId: string, relay: boolean | undefined, message: Message): boolean {
  if (relay === false && hasCrossed('bridge', message)) return false
  const path = pathOf(message)
  return path.filter(isId).length < PATH_LENGTH_MAX && !path.includes(bridgeId) && !path.includes(ECHO)
}

/** True if the cluster with these bridges has had the message on the same topic, and a bridge of another cluster has brought it back. */
export function hasReturned(bridgeIds: readonly string[], message: Message): boolean {
  if (bridgeIds.length === 0) return false
  const path = pathOf(message)
  const lastForeign = path.findLastIndex(entry => isId(entry) && !bridgeIds.includes(entry))
  if (lastForeign === -1) return false
  const before = path.slice(0, lastForeign)
  return bridgeIds.some(id => before.includes(placeOf(id, message.topic)))
}

export function lastBridgeOf(message: Message): string | undefined {
  return pathOf(message).at(-1)
}

/** Like `markCrossed` for a bridge. It also carries the message's path over to `topic`, and appends `entries`, which end with its id. */
export function markBridged(message: Message, topic: string, ...entries: string[]): Uint8Array {
  const marked = markCrossed('bridge', message, topic)
  const path = pathOf(message).slice(-PATH_ENTRIES_MAX)
  if (hasCrossed('kafka', message) && !path.includes(FROM_KAFKA)) path.push(FROM_KAFKA)
  return withPath(marked, topic, [...path, ...entries])
}

/** Returns the properties with this path in place of any other. */
export function withPath(
  properties: Uint8Array | undefined,
  topic: string,
  entries: readonly string[],
): Uint8Array {
  const path = encodePath(topic, entries)
  return properties === undefined ? path : Buffer.concat([withoutUserProperty(PATH_NAME, properties), path])
}

export function encodePath(topic: string, entries: readonly string[]): Uint8Array {
  return encodeUserProperty(PATH_NAME, [hashOf(topic), ...entries].join(' '))
}

/** Returns the properties with which an imported message may be sent back. */
export function withoutMarkers(properties: Uint8Array): Uint8Array {
  return withoutUserProperty(PATH_NAME, withoutUserProperty(NAME, properties))
}

function pathOf({ topic, properties }: Message): string[] {
  if (properties === undefined || properties.length < PATH_NAME.length + HASH_DIGITS) return []
  const [value] = userPropertiesNamed(PATH_NAME, properties, packetType.publish)
  if (value === undefined) return []
  const [hash, ...entries] = value.split(' ')
  return hash === hashOf(topic) ? entries.filter(({ length }) => length <= HASH_DIGITS + 1) : []
}

function isId(entry: string): boolean {
  return entry.length === HASH_DIGITS
}

function hashOf(text: string): string {
  return retainedHash(text).toString(16).padStart(HASH_DIGITS, '0')
}

function markerOf(crossing: Crossing, topic: string): Uint8Array {
  const marker = Buffer.from(TEMPLATES[crossing])
  const hash = retainedHash(topic)
  for (let i = 0; i < HASH_DIGITS; i++)
    marker[marker.length - 1 - i] = HEX.charCodeAt((hash >>> (4 * i)) & 15)
  return marker
}
