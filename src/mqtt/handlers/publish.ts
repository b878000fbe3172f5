import { isUtf8 } from 'node:buffer'
import { isPublication, type HookVerdict, type PublishHook } from '../../../core/ports/publish-hook.ts'
import type { Publication } from '../../../core/publication.ts'
import type { TopicFault } from '../../../core/topic.ts'
import { fullTopic } from '../../../core/directory/tenant-names.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { ClientAuthorization } from '../connection/client-authorization.ts'
import type { Receipt } from '../connection/client-publications.ts'
import { PlainPublication } from '../connection/plain-publication.ts'
import { PublishGate } from '../connection/publish-gate.ts'
import { isRefusedText, textRefusalOf } from '../control-characters.ts'
import { malformed, protocolError, reason } from '../reason-codes.ts'
import { isPadded, type SinkAction } from '../wire/packet-framer.ts'
import { packetType, type PacketFault } from '../wire/packet-types.ts'
import { refusals, type Refusal } from '../publish-refusals.ts'
import type { Connection } from './connection.ts'
import { retryIfFailed } from './refusal.ts'

/**
 * Handles PUBLISH:
 *
 * 1. Decodes the packet in place and resolves its topic alias. A tenant's topic gets its prefix.
 * 2. Refuses a message that the client may not publish (`refusalOf`). QoS 1 and 2 may have to wait (`holdOf`).
 *    The authorization service may then deny the message (`denialOf`), and the `onPublish` hook replace, drop or refuse it
 *    (`hookVerdictOf`).
 * 3. Opens a slot for the PUBACK or PUBREC and detects QoS 2 duplicates.
 * 4. `PublishIngress.publish` retains the message and routes it to local sessions and subscribed nodes.
 * 5. Acknowledges only after the journal has committed and those nodes have accepted, or their outboxes hold the message
 *    (acknowledgement-queue.ts). For a refused message, see refusal.ts.
 */
export function handlePublish(
  connection: Connection,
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
  const sent = decoder.topicAlias === undefined ? decoder.topic : resolveAlias(connection, decoder.topicAlias)
  if (typeof sent !== 'string') return sent
  const topic = connection.tenant === undefined ? sent : fullTopic(connection.tenant, sent)
  if (decoder.retain && !options.retainAvailable) {
    return { reasonCode: reason.retainNotSupported, detail: 'retained messages are not available' } // [MQTT-3.2.2-14]
  }
  const { qos, packetId } = decoder
  const textRefusal = decoder.hasControlCharacter ? refuseText(connection, topic) : undefined
  // Without a reason code in an acknowledgement, only a disconnect tells the client.
  if (textRefusal !== undefined && (qos === 0 || connection.version < 5))
    return malformed(reportRefusal(connection, topic, textRefusal).detail)
  const refusal = textRefusal ?? refusalOf(connection, topic)
  const payloadBytes = decoder.payloadEnd - decoder.payloadStart
  if (qos === 0 && refusal === refusals.notUtf8) return reportRefusal(connection, topic, refusal)
  const hook = refusal === refusals.notUtf8 ? undefined : services.ingress.hookFor(connection, topic)
  const hold = qos === 0 ? undefined : (holdOf(connection) ?? connection.link?.hold())
  if (hold !== undefined) return hold

  const { authorization } = connection
  const denial = refusal ?? (authorization && denialOf(connection, authorization, topic))
  if (denial === 'pending') return 'retry'
  // Without a verdict, the message is published as it was sent.
  const verdict = hook === undefined ? denial : hookVerdictOf(connection, hook, topic, denial)
  if (verdict === 'pending' || awaitIndex(connection, topic, verdict)) return 'retry'
  if (typeof denial === 'object') reportRefusal(connection, topic, denial)
  authorization?.packetHandled()
  connection.backlog?.routes?.memberships.leaveMatching(topic)
  services.stats.publishesReceived++
  services.stats.payloadBytesReceived += payloadBytes
  if (verdict === 'disconnect') {
    connection.disconnect(reason.serverBusy, 'the onPublish hook did not process a message')
    return 'closed'
  }
  if (qos === 0) {
    connection.hasPublishedQos0 = true
    if (verdict === undefined) routeUnacknowledged(connection, topic, start, bodyStart)
    else if (isPublication(verdict)) services.ingress.publish(connection, verdict)
    return 'continue'
  }

  const slot = connection.openSlot(qos === 1 ? packetType.puback : packetType.pubrec, packetId)
  slot.countPayload(payloadBytes)
  if (verdict === undefined || verdict === 'dropped' || isPublication(verdict)) {
    const publication = verdict === 'dropped' ? undefined : (verdict ?? keepPublication(connection, topic))
    if (qos === 2) routeExactlyOnce(connection, publication, slot)
    else if (publication !== undefined) route(connection, publication, slot)
  } else slot.fail(verdict)
  if (connection.version < 5) retryIfFailed(connection, slot, topic, keepPublication)
  connection.scheduleFlush()
  if (!slot.isFull) return 'continue'
  connection.awaitWake()
  return 'pause'
}

/** Shows a refused packet in running traces, and returns the refusal. */
function reportRefusal(connection: Connection, topic: string, refusal: Refusal): Refusal {
  const { decoder, ingress } = connection.services
  ingress
    .reportsFor(connection)
    ?.refused(publicationOf(connection, topic, decoder.payload, undefined), refusal)
  return refusal
}

/** Returns undefined if the authorization service allows the message. */
function denialOf(
  connection: Connection,
  authorization: ClientAuthorization,
  topic: string,
): Refusal | 'dropped' | 'pending' | undefined {
  const { decoder, ingress, refused, stats } = connection.services
  const { qos, retain } = decoder
  const receipt = receiptOf(connection)
  // A retransmission needs a decision only if it is routed again. Its topic may differ from that of the first packet.
  if (receipt !== undefined && !mustRepeat(receipt)) return 'dropped'
  const isAllowed = authorization.mayPublish(ingress.targetOf(connection, topic), qos, retain)
  if (isAllowed !== false) return isAllowed ? undefined : 'pending'
  stats.publishesDenied++
  refused.publication(connection, topic)
  // A retransmission cannot be refused, because some subscribers may have the message.
  return receipt === undefined ? refusals.denied : 'dropped'
}

/** Returns true, and schedules a retry, if the message must wait for a shared retained index (PROTOCOL 10.11). */
function awaitIndex(
  connection: Connection,
  topic: string,
  verdict: HookVerdict | 'disconnect' | undefined,
): boolean {
  const { clock, decoder, ingress } = connection.services
  if (verdict !== undefined && (verdict === 'disconnect' || !isPublication(verdict))) return false
  // A link's messages wait in its `LookupQueue` instead.
  if (connection.link !== undefined && decoder.qos > 0) return false
  const isRetransmitted = receiptOf(connection) !== undefined
  if (!ingress.mayDelay(connection, topic, (verdict ?? decoder).retain, isRetransmitted)) return false
  const message = verdict ?? publicationOf(connection, topic, decoder.payload, decoder.properties)
  const delayMs = ingress.retainDelayMs(connection, message, isRetransmitted)
  if (delayMs === 0) return false
  connection.hookVerdict = verdict // the retry must not call the hook again
  clock.schedule(delayMs, PublishGate.of(connection).pause())
  return true
}

/** After an asynchronous call of the hook, the packet is retried, which checks the ACL and the lease again. */
function hookVerdictOf(
  connection: Connection,
  hook: Pick<PublishHook, 'call'>,
  topic: string,
  refusal: Refusal | 'dropped' | undefined,
): HookVerdict | 'pending' | 'disconnect' {
  const receipt = receiptOf(connection)
  const isSettled = receipt !== undefined && !mustRepeat(receipt)
  const verdict =
    refusal ?? connection.hookVerdict ?? (isSettled ? 'dropped' : callHook(connection, hook, topic))
  if (verdict === 'pending') return verdict
  connection.hookVerdict = undefined
  if (receipt === undefined || isPublication(verdict)) return verdict
  // A retransmission cannot be refused, because some subscribers may have the message. Disconnecting makes the client try again.
  return verdict === refusals.hookBusy || verdict === refusals.hookFailed ? 'disconnect' : 'dropped'
}

function callHook(
  connection: Connection,
  hook: Pick<PublishHook, 'call'>,
  topic: string,
): HookVerdict | 'pending' {
  // The hook may change its message, while the packet can be decoded again.
  const payload = connection.services.decoder.copyPayload()
  const result = hook.call(connection, keepPublication(connection, topic, payload))
  if (!(result instanceof Promise)) return result
  const resume = PublishGate.of(connection).pause()
  void result.then(verdict => {
    connection.hookVerdict = verdict
    resume()
  })
  return 'pending'
}

/** True if some peers may not have accepted the QoS 2 message. */
function mustRepeat({ id, acceptance }: Receipt): boolean {
  return id !== undefined && acceptance.outstanding > 0
}

/** Uses 0x90 Topic Name invalid for too many levels, a limit of this broker. Other faults are malformed packets or protocol errors. */
function topicFaultOf(fault: TopicFault): PacketFault {
  const detail = `topic ${fault}`
  if (fault === 'is empty') return protocolError(detail) // section 3.3.2.1
  return fault === 'has too many levels' ? { reasonCode: reason.topicNameInvalid, detail } : malformed(detail)
}

/** Returns the alias's topic, first storing the mapping if the packet has a topic [MQTT-3.3.2-7] [MQTT-3.3.2-12]. */
function resolveAlias(connection: Connection, topicAlias: number): string | PacketFault {
  const { decoder, options } = connection.services
  const { topic } = decoder
  if (topicAlias === 0 || topicAlias > options.topicAliasMax) {
    return { reasonCode: reason.topicAliasInvalid, detail: `topic alias ${topicAlias} is out of range` } // [MQTT-3.3.2-8] [MQTT-3.3.2-9]
  }
  if (topic === '') {
    return connection.topicAliases?.get(topicAlias) ?? protocolError(`topic alias ${topicAlias} is not known`)
  }
  // A packet without its topic is not checked for control characters.
  if (decoder.hasControlCharacter && isRefusedText(topic, options))
    connection.topicAliases?.delete(topicAlias)
  else connection.topicAliases = (connection.topicAliases ?? new Map<number, string>()).set(topicAlias, topic)
  return topic
}

function refuseText(connection: Connection, topic: string): Refusal | undefined {
  const { decoder, options, refused } = connection.services
  const { payload, retain, properties } = decoder
  const refusal = textRefusalOf({ topic, payload, retain, properties }, options)
  if (refusal !== undefined) refused.invalidPublication(connection, topic, refusal.detail)
  return refusal
}

function refusalOf(connection: Connection, topic: string): Refusal | undefined {
  const { services, throttle } = connection
  const { decoder } = services
  if (decoder.isUtf8Payload && !isUtf8(decoder.payload)) return refusals.notUtf8
  const refusal = services.ingress.admit(connection, topic, decoder.qos, decoder.retain)
  if (refusal !== undefined) {
    if (refusal !== refusals.invalidDelay) services.refused.publication(connection, topic)
    return refusal
  }
  if (throttle?.isRefusing !== true || receiptOf(connection) !== undefined) return undefined
  services.stats.publishesOverLimit++
  throttle.exceeded()
  return refusals.overRateLimit
}

/** Returns the receipt of the QoS 2 message that the packet retransmits, if it does. */
function receiptOf({ services: { decoder }, session }: Connection): Receipt | undefined {
  return decoder.qos === 2 ? session?.publications.receipt(decoder.packetId) : undefined
}

/**
 * Returns 'retry' if a QoS ≥ 1 message must wait, or undefined to proceed. Many clients ignore Receive Maximum, so they are slowed down
 * like MQTT 3 clients. That cannot limit the open QoS 2 exchanges, whose PUBREL packets would wait too, so too many of those are a fault.
 */
function holdOf(connection: Connection): SinkAction | PacketFault | undefined {
  const { services, session, openReceives } = connection
  const { decoder, options } = services
  if (session === undefined) return 'closed'
  // A `DetachedInput` cannot acknowledge the message, so it is left for the client to send again.
  if (connection.state === 'closed') return 'continue'
  if (!connection.mayAcknowledge || services.ingress.isPaused) {
    connection.awaitWake()
    return 'retry'
  }
  const opensExchange = decoder.qos === 2 && openReceives?.has(decoder.packetId) !== true
  if (opensExchange && connection.version === 5 && (openReceives?.size ?? 0) >= options.receiveMax) {
    const detail = `Receive Maximum exceeded: more than ${options.receiveMax} QoS 2 messages in flight (mqtt.receiveMax)`
    return { reasonCode: reason.receiveMaximumExceeded, detail } // [MQTT-3.3.4-7]
  }
  if (!connection.isHeld && connection.unacknowledgedCount < options.receiveMax) return undefined
  connection.awaitAcknowledgements()
  return 'retry'
}

function routeUnacknowledged(connection: Connection, topic: string, start: number, bodyStart: number): void {
  const { services, session, version } = connection
  const { decoder } = services
  const { bytes, payloadStart, payloadEnd, properties } = decoder
  const publication =
    decoder.isPlain && connection.tenant === undefined && !isPadded(bytes, start, bodyStart)
      ? new PlainPublication(
          topic,
          session?.clientId ?? '',
          bytes,
          start,
          payloadStart,
          payloadEnd,
          version === 5,
        )
      : publicationOf(connection, topic, decoder.payload, properties)
  services.ingress.publish(connection, publication, undefined)
}

/** Routes a QoS 2 message, unless the hook dropped it. Its packet identifier and every local recipient's copy are committed atomically. */
function routeExactlyOnce(
  connection: Connection,
  publication: Publication | undefined,
  slot: AcknowledgementSlot,
): void {
  const { services, session } = connection
  if (session === undefined) return
  const { journal, ingress } = services
  const { packetId } = slot
  connection.openReceives = (connection.openReceives ?? new Set()).add(packetId)
  const receipt = session.publications.receipt(packetId)
  if (receipt === undefined) {
    // Forward only after the local commit; otherwise a resend after a crash would reach peers under a new id.
    if (session.isJournaled) slot.sendAfter = Infinity
    journal.atomically(() => {
      if (publication !== undefined) route(connection, publication, slot)
      if (slot.reasonCode === 0) session.publications.receive(packetId, publication?.id, slot)
    })
    if (session.isJournaled) slot.sendAfter = journal.appended
  } else if (publication !== undefined && mustRepeat(receipt)) {
    // A duplicate [MQTT-4.3.3-10] that some peers have not accepted yet.
    const { id, isFromElsewhere = false } = receipt
    if (session.isJournaled) slot.sendAfter = journal.appended
    journal.atomically(() => {
      ingress.repeat(connection, { ...publication, id }, slot, isFromElsewhere)
      session.publications.receive(packetId, id, slot)
    })
  }
  if (session.isJournaled) slot.requireCommitted(journal.appended)
}

function route(connection: Connection, publication: Publication, slot: AcknowledgementSlot): void {
  const { link, services } = connection
  const refusal =
    link === undefined
      ? services.ingress.publish(connection, publication, slot)
      : link.publish(publication, slot)
  if (refusal !== undefined) slot.fail(refusal)
}

/** Returns a message that can be queued without keeping other packets of its network chunk alive. */
function keepPublication(
  connection: Connection,
  topic: string,
  payload = connection.services.decoder.keepPayload(),
): Publication {
  const { properties } = connection.services.decoder
  return publicationOf(connection, topic, payload, properties && Buffer.from(properties))
}

function publicationOf(
  { services, session }: Connection,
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
