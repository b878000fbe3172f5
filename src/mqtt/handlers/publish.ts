import { isUtf8 } from 'node:buffer'
import { isInProcessId } from '../../../core/in-process.ts'
import type { Publication } from '../../../core/publication.ts'
import { isReservedTopic, type TopicFault } from '../../../core/topic.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import { PlainPublication } from '../connection/plain-publication.ts'
import { malformed, protocolError, reason } from '../reason-codes.ts'
import { isPadded, type SinkAction } from '../wire/packet-framer.ts'
import { packetType, type PacketFault } from '../wire/packet-types.ts'
import type { PublishDecoder } from '../wire/publish-decoder.ts'
import type { Session } from '../session/session.ts'
import { endRefusedExchange } from './refused-exchange.ts'

const DOLLAR = 0x24

/**
 * Handles PUBLISH:
 *
 * 1. Decodes the packet in place and resolves its topic alias.
 * 2. Refuses a message that the client may not publish (`refusalOf`). QoS 1 and 2 may have to wait (`holdOf`).
 * 3. Opens a slot for the PUBACK or PUBREC (`takeAcknowledged`) and detects QoS 2 duplicates.
 * 4. Retains the message if requested. `MeshRouter.publish` routes it to local sessions and subscribed nodes.
 * 5. Acknowledges only after the journal has committed and those nodes have accepted, or their outboxes hold the message
 *    (acknowledgement-queue.ts).
 */
export function handlePublish(
  connection: ClientConnection,
  bytes: Uint8Array,
  start: number,
  bodyStart: number,
  end: number,
): SinkAction | PacketFault {
  const { services } = connection
  const { decoder, options } = services
  const fault = decoder.decode(bytes, start, bodyStart, end, connection.version)
  if (fault !== undefined) return fault
  if (decoder.topicFault !== undefined && !(decoder.topic === '' && decoder.topicAlias !== undefined)) {
    return topicFaultOf(decoder.topicFault)
  }
  const topic =
    decoder.topicAlias === undefined ? decoder.topic : resolveAlias(connection, decoder.topicAlias)
  if (typeof topic !== 'string') return topic
  if (decoder.retain && !options.retainAvailable) {
    return { reasonCode: reason.retainNotSupported, detail: 'retained messages are not available' } // [MQTT-3.2.2-14]
  }
  const refusal = refusalOf(connection, topic)
  if (decoder.qos === 0) {
    if (refusal === reason.payloadFormatInvalid)
      return { reasonCode: refusal, detail: 'the payload is not UTF-8' }
    services.stats.publishesReceived++
    services.stats.payloadBytesReceived += decoder.payloadEnd - decoder.payloadStart
    if (refusal === 0) routeUnacknowledged(connection, topic, start, bodyStart)
  } else {
    const hold = holdOf(connection) ?? connection.link?.hold()
    if (hold !== undefined) return hold
    services.stats.publishesReceived++
    services.stats.payloadBytesReceived += decoder.payloadEnd - decoder.payloadStart
    const isFull = takeAcknowledged(connection, topic, refusal)
    if (isFull) {
      connection.awaitWake()
      return 'pause'
    }
  }
  return 'continue'
}

/** Uses 0x90 Topic Name invalid for too many levels, a limit of this broker. Other faults are malformed packets or protocol errors. */
function topicFaultOf(fault: TopicFault): PacketFault {
  const detail = `topic ${fault}`
  if (fault === 'is empty') return protocolError(detail) // section 3.3.2.1
  return fault === 'has too many levels' ? { reasonCode: reason.topicNameInvalid, detail } : malformed(detail)
}

/** Returns the alias's topic, first storing the mapping if the packet has a topic [MQTT-3.3.2-7] [MQTT-3.3.2-12]. */
function resolveAlias(connection: ClientConnection, topicAlias: number): string | PacketFault {
  const { decoder, options } = connection.services
  const { topic } = decoder
  if (topicAlias === 0 || topicAlias > options.topicAliasMax) {
    return { reasonCode: reason.topicAliasInvalid, detail: `topic alias ${topicAlias} is out of range` } // [MQTT-3.3.2-8] [MQTT-3.3.2-9]
  }
  if (topic === '') {
    return connection.topicAliases?.get(topicAlias) ?? protocolError(`topic alias ${topicAlias} is not known`)
  }
  connection.topicAliases = (connection.topicAliases ?? new Map<number, string>()).set(topicAlias, topic)
  return topic
}

/** Returns the reason code for refusing the message, or 0 to route it. */
function refusalOf(connection: ClientConnection, topic: string): number {
  const { services, session, throttle } = connection
  const { decoder, stats } = services
  if (decoder.isUtf8Payload && !isUtf8(decoder.payload)) return reason.payloadFormatInvalid
  const isForbidden =
    (topic.charCodeAt(0) === DOLLAR && isReservedTopic(topic)) ||
    session?.rights.mayWrite(topic, decoder.qos, decoder.retain) === false
  if (isForbidden) {
    stats.publishesDenied++
    services.refused.publication(connection, topic)
    return reason.notAuthorized
  }
  if (throttle?.isRefusing !== true || isRetransmission(decoder, session)) return 0
  stats.publishesOverLimit++
  throttle.exceeded()
  return reason.quotaExceeded
}

/** True if the packet retransmits a QoS 2 message that was already received. */
function isRetransmission({ qos, packetId }: PublishDecoder, session: Session | undefined): boolean {
  return qos === 2 && session?.publications.receipt(packetId) !== undefined
}

/** Returns 'retry' if a QoS ≥ 1 message must wait, a fault if it exceeds Receive Maximum, or undefined to proceed. */
function holdOf(connection: ClientConnection): SinkAction | PacketFault | undefined {
  const { services, session } = connection
  const { decoder, options } = services
  if (session === undefined) return 'closed'
  if (!connection.mayAcknowledge) {
    connection.awaitWake()
    return 'retry'
  }
  if (connection.isHeld) {
    connection.awaitAcknowledgements()
    return 'retry'
  }
  const isRetransmission = decoder.qos === 2 && connection.openReceives?.has(decoder.packetId) === true
  if (isRetransmission || connection.unacknowledgedCount < options.receiveMax) return undefined
  if (connection.version === 5) {
    const detail = `Receive Maximum exceeded: more than ${options.receiveMax} messages in flight (mqtt.receiveMax)`
    return { reasonCode: reason.receiveMaximumExceeded, detail } // [MQTT-3.3.4-7]
  }
  connection.awaitAcknowledgements()
  return 'retry'
}

function routeUnacknowledged(
  connection: ClientConnection,
  topic: string,
  start: number,
  bodyStart: number,
): void {
  const { services, session, version } = connection
  const { decoder } = services
  const { bytes, payloadStart, payloadEnd, properties } = decoder
  if (
    topic.charCodeAt(0) === DOLLAR &&
    services.queues?.acknowledge(connection, { topic, properties }) !== undefined
  )
    return
  if (decoder.isPlain && !isPadded(bytes, start, bodyStart)) {
    const publisher = session?.clientId ?? ''
    services.router.publish(
      new PlainPublication(topic, publisher, bytes, start, payloadStart, payloadEnd, version === 5),
      undefined,
    )
    return
  }
  const publication = publicationOf(connection, topic, decoder.payload, decoder.properties)
  if (publication.retain) services.retained.publish(publication)
  services.router.publish(publication, undefined)
}

/** Handles a QoS ≥ 1 message. Returns true if a destination peer's queue is full, so reading must pause. */
function takeAcknowledged(connection: ClientConnection, topic: string, refusal: number): boolean {
  const { services, session } = connection
  const { decoder, journal, slow } = services
  const { packetId, qos, properties } = decoder
  const slot = connection.openSlot(qos === 1 ? packetType.puback : packetType.pubrec, packetId)
  slot.countPayload(decoder.payloadEnd - decoder.payloadStart)
  if (topic.charCodeAt(0) === DOLLAR) services.queues?.allowRefusal(connection, topic, slot)
  if (refusal !== 0 || isRetainRefused(connection, topic)) {
    slot.reasonCode = refusal || reason.quotaExceeded
  } else if (qos === 1) {
    // Copy the payload, so that a queued message does not keep the whole network chunk alive.
    const payload = decoder.copyPayload()
    route(connection, publicationOf(connection, topic, payload, properties && Buffer.from(properties)), slot)
  } else {
    connection.openReceives = (connection.openReceives ?? new Set()).add(packetId)
    const payload = decoder.copyPayload()
    const publication = publicationOf(connection, topic, payload, properties && Buffer.from(properties))
    // The packet identifier and every local recipient's copy of the message must be committed atomically.
    const receipt = session?.publications.receipt(packetId)
    if (receipt === undefined) {
      // Forward only after the local commit; otherwise a resend after a crash would reach peers under a new id.
      if (session?.isJournaled === true) slot.sendAfter = Infinity
      journal.atomically(() => {
        route(connection, publication, slot)
        if (slot.reasonCode === 0) session?.publications.receive(packetId, publication.id, slot)
      })
      if (session?.isJournaled === true) slot.sendAfter = journal.appended
    } else if (receipt.id !== undefined && receipt.acceptance.outstanding > 0) {
      // A duplicate [MQTT-4.3.3-10]. Route it again, as peers may have missed it; they deduplicate by id.
      const { id, isFromElsewhere = false } = receipt
      if (session?.isJournaled === true) slot.sendAfter = journal.appended
      journal.atomically(() => {
        services.router.repeat({ ...publication, id }, slot, isFromElsewhere)
        session?.publications.receive(packetId, id, slot)
      })
    }
    slot.requireCommitted(session?.isJournaled === true ? journal.appended : 0)
  }
  if (slot.reasonCode !== 0) endRefusedExchange(connection, slot)
  if (slow.isDue) slow.hold(slot, session)
  connection.slotReady()
  return slot.isFull
}

/**
 * True if a retained publish must be refused: it exceeds the node's capacity, or a limit would leave its topic with an older message. A
 * QoS 2 retransmission is never refused. MQTT 3 has no way to refuse, so its message is routed without being retained.
 */
function isRetainRefused({ version, services, session, link }: ClientConnection, topic: string): boolean {
  const { decoder, retained } = services
  if (!decoder.retain || version < 5 || isRetransmission(decoder, session)) return false
  const payloadBytes = decoder.payloadEnd - decoder.payloadStart
  if (retained.limits.exceedsCapacity(topic, payloadBytes)) return true
  // Links and bridges retry a refused message, which would hold up all others until an operator raises the limit.
  if (link !== undefined || isInProcessId(session?.clientId ?? '')) return false
  if (!retained.limits.blocksUpdate(topic, payloadBytes, decoder.properties?.length ?? 0)) return false
  retained.limits.report(topic)
  return true
}

function route(connection: ClientConnection, publication: Publication, slot: AcknowledgementSlot): void {
  const { services } = connection
  if (connection.link?.route(publication, slot) === true) return
  const mayBeAck = publication.topic.charCodeAt(0) === DOLLAR
  const reasonCode = mayBeAck ? services.queues?.acknowledge(connection, publication) : undefined
  if (reasonCode !== undefined) {
    slot.reasonCode = reasonCode
    return
  }
  if (publication.retain) {
    services.retained.publish(publication)
    slot.requireCommitted(services.journal.appended)
  }
  services.router.publish(publication, slot)
}

function publicationOf(
  { services, session }: ClientConnection,
  topic: string,
  payload: Uint8Array,
  properties: Uint8Array | undefined,
): Publication {
  const { decoder, timeline } = services
  const { qos, retain, messageExpirySeconds } = decoder
  return {
    topic,
    payload,
    qos,
    retain,
    properties,
    expiresAtMs:
      messageExpirySeconds === undefined ? undefined : timeline.now() + messageExpirySeconds * 1000,
    publisher: session?.clientId ?? '',
    // The router assigns the id; declaring the field now keeps the object's shape stable.
    id: undefined,
  }
}
