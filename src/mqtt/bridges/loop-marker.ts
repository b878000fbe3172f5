/**
 * Marks a message that has crossed a bridge or a link, so that it does not cross another of the same kind.
 * A Kafka source marks its messages too, which only Kafka sinks honour.
 *
 * The marker is a user property such as `grapevine-imported: link 1a2b3c4d`. It holds a hash of the topic, because responders often copy a
 * request's properties into their reply, which must still cross.
 *
 * A bridge with `relay` does send messages that have crossed other bridges. It relies on a second property, the path, such as
 * `grapevine-via: 1a2b3c4d ID ID`: the same hash, and the id of each bridge that has recorded itself, oldest first.
 */
import type { Publication } from '../../../core/publication.ts'
import { retainedHash } from '../../../core/retained/retained-buckets.ts'
import { packetType } from '../wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed, withoutUserProperty } from '../wire/properties.ts'

const CROSSINGS = ['bridge', 'link', 'kafka'] as const

type Crossing = (typeof CROSSINGS)[number]
type Message = Pick<Publication, 'topic' | 'properties'>

const NAME = 'grapevine-imported'
const PATH_NAME = 'grapevine-via'
/** A message that has crossed this many bridges is not relayed, which bounds the length of its path. */
const PATH_LENGTH_MAX = 32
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

/** True if the bridge may send the message without closing a loop. */
export function mayBridge(bridgeId: string, relays: boolean, message: Message): boolean {
  if (!relays && hasCrossed('bridge', message)) return false
  const path = pathOf(message)
  return path.length < PATH_LENGTH_MAX && !path.includes(bridgeId)
}

export function lastBridgeOf(message: Message): string | undefined {
  return pathOf(message).at(-1)
}

/** Like `markCrossed` for a bridge. It also carries the message's path over to `topic`, and appends `bridgeId` if that is given. */
export function markBridged(message: Message, topic: string, bridgeId: string | undefined): Uint8Array {
  const marked = markCrossed('bridge', message, topic)
  const path = pathOf(message).slice(-PATH_LENGTH_MAX)
  if (bridgeId !== undefined) path.push(bridgeId)
  if (path.length === 0) return marked
  return Buffer.concat([withoutUserProperty(PATH_NAME, marked), encodePath(topic, path)])
}

export function encodePath(topic: string, bridgeIds: readonly string[]): Uint8Array {
  return encodeUserProperty(PATH_NAME, [hashOf(topic), ...bridgeIds].join(' '))
}

/** Returns the properties with which an imported message may be sent back. */
export function withoutMarkers(properties: Uint8Array): Uint8Array {
  return withoutUserProperty(PATH_NAME, withoutUserProperty(NAME, properties))
}

function pathOf({ topic, properties }: Message): string[] {
  if (properties === undefined || properties.length < PATH_NAME.length + HASH_DIGITS) return []
  const [value] = userPropertiesNamed(PATH_NAME, properties, packetType.publish)
  if (value === undefined) return []
  const [hash, ...ids] = value.split(' ')
  return hash === hashOf(topic) ? ids.filter(id => id.length === HASH_DIGITS) : []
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
