/** Records a bridge in the path of its messages (loop-marker.ts), and keeps it from sending a message to where that has already been. */
import type { BridgeDefinition } from '../../../core/ports/bridges.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { ECHO, hasCrossed, hasVisited, markBridged, placeOf } from '../../mqtt/bridges/loop-marker.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { property, walkProperties } from '../../mqtt/wire/properties.ts'
import { PublishEncoder } from '../../mqtt/wire/publish-encoder.ts'
import type { LoopDetector, Release } from './loop-detector.ts'
import { fingerprintOf, RecentMessages } from './recent-messages.ts'
import type { TopicMap } from './topic-map.ts'

/** A later echo is relayed like a new message. */
const ECHO_MS_MAX = 10_000
/** Exceeds the size of a packet's header, a topic prefix and the markers of one bridge. */
const GROWTH_BYTES_MAX = 4096

const encoder = new PublishEncoder()

export class LoopPrevention {
  readonly #id: string
  /** The same for all bridges to the remote broker. Another user may have another namespace there. */
  readonly #remoteName: string
  readonly #topics: TopicMap
  /** The number of outstanding echoes of each message. */
  readonly #echoes: RecentMessages<number>
  #expectsEchoes = false

  constructor({ urls, username = '' }: BridgeDefinition, id: string, topics: TopicMap, clock: Clock) {
    this.#id = id
    this.#remoteName = [username, ...urls.toSorted()].join(' ')
    this.#topics = topics
    this.#echoes = new RecentMessages(clock, ECHO_MS_MAX)
  }

  /** Returns the properties that a local message has on the remote broker. */
  markOutbound(message: Pick<Publication, 'topic' | 'properties'>, remoteTopic: string): Uint8Array {
    return markBridged(message, remoteTopic, placeOf(this.#id, message.topic), this.#id)
  }

  /** Returns the properties that a remote message has in this cluster. */
  markInbound(message: Publication, localTopic: string): Uint8Array {
    const places = [placeOf(this.#remoteName, message.topic), placeOf(this.#id, localTopic)]
    return markBridged(message, localTopic, ...(this.#takeEcho(message) ? [ECHO] : []), ...places, this.#id)
  }

  /** Call for each message that is sent without No Local. The remote broker sends it back if the bridge subscribes to its topic. */
  expectEcho(remoteTopic: string, payload: Uint8Array): void {
    if (this.#topics.inbound.length === 0 || this.#topics.toLocal(remoteTopic) === undefined) return
    const fingerprint = fingerprintOf({ topic: remoteTopic, payload })
    this.#echoes.set(fingerprint, (this.#echoes.get(fingerprint) ?? 0) + 1)
    this.#expectsEchoes = true
  }

  /** Calls `release` when it is known whether an outbound message is to be sent. */
  admit(message: ConnectorMessage, packetBytesMax: number, detector: LoopDetector, release: Release): void {
    const isRelayed = hasCrossed('bridge', message)
    if (isRelayed && this.#isFromRemote(message)) return release('written')
    const mayLoop =
      (isRelayed && !isRequestOrResponse(message)) || !this.hasRoomForMarkers(message, packetBytesMax)
    if (mayLoop || detector.watches(message.topic)) detector.pass(message, mayLoop, release)
    else release()
  }

  /** False if the message with its markers exceeds the remote broker's limit. It is then sent without them. */
  hasRoomForMarkers(message: ConnectorMessage, packetBytesMax: number): boolean {
    const { payload, properties, expiresInMs: expiresAtMs } = message
    if (
      payload.length + (properties?.length ?? 0) + 3 * message.topic.length + GROWTH_BYTES_MAX <
      packetBytesMax
    )
      return true
    const { topic, qos } = this.#topics.toRemote(message.topic) ?? message
    const marked = { topic, qos, payload, properties: this.markOutbound(message, topic), expiresAtMs }
    return encoder.measure({ ...marked, retain: false, publisher: '' }, 5, qos) <= packetBytesMax
  }

  #isFromRemote(message: ConnectorMessage): boolean {
    const remote = this.#topics.toRemote(message.topic)
    return remote !== undefined && hasVisited(placeOf(this.#remoteName, remote.topic), message)
  }

  #takeEcho(message: Publication): boolean {
    if (!this.#expectsEchoes) return false
    const fingerprint = fingerprintOf(message)
    const count = this.#echoes.get(fingerprint) ?? 0
    if (count > 0) this.#echoes.set(fingerprint, count - 1)
    return count > 0
  }
}

/** A message that still has its Response Topic or Correlation Data has not come through a broker that strips properties. */
function isRequestOrResponse({ properties }: ConnectorMessage): boolean {
  if (properties === undefined) return false
  let isFound = false
  walkProperties(properties, 0, properties.length, packetType.publish, id => {
    isFound ||= id === property.responseTopic || id === property.correlationData
  })
  return isFound
}
