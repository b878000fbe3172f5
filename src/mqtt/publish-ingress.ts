/**
 * The entry point of every message that is published on this node. Nothing else retains or routes a new message; a lint rule enforces that.
 *
 * A message passes `validate` (or, from a connection, the decoder and `admit`) and then `publish`. All steps are synchronous.
 * publish-origin.ts lists the checks of each source.
 */
import { isUtf8 } from 'node:buffer'
import { timeOfWallMs } from '../../core/hybrid-clock.ts'
import { limits } from '../../core/limits.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { PublishHook } from '../../core/ports/publish-hook.ts'
import type { CompiledRules, RuleOutput } from '../../core/ports/rules.ts'
import { isWillId, willCopyId, type Publication, type RetainedStamp } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { isEnvelopeTopic } from '../../core/queues/delay-queue.ts'
import { isQueueFilter, topicAckOf } from '../../core/queues/queue-names.ts'
import { NO_VERSION } from '../../core/retained/limit-usage.ts'
import { compareStamps } from '../../core/retained/retained-entry.ts'
import { isReservedTopic, isTooLong, topicNameFault } from '../../core/topic.ts'
import { isReservedInTenant, tenantOfTopic } from '../../core/directory/tenant-names.ts'
import { hasReturned, removeForgedMarkers } from './bridges/loop-marker.ts'
import type { AcknowledgementSlot } from './connection/acknowledgement-queue.ts'
import { textRefusalOf } from './control-characters.ts'
import { delayedHook, DelayedIngress, withTopic, type DelayRequest } from './delayed/delayed-ingress.ts'
import { IngressReports } from './ingress-reports.ts'
import type { MqttServices } from './mqtt-services.ts'
import { sources, type PublishOrigin, type PublishSource } from './publish-origin.ts'
import { refusals, type Refusal } from './publish-refusals.ts'
import { reason } from './reason-codes.ts'
import { isObsolete, stampTimeOf } from './retained/late-wills.ts'
import { SpaceAdmission, type AdmissionServices } from './space-admission.ts'
import { unsupportedFeatureOf } from './unsupported-prefixes.ts'
import { declaresUtf8 } from './wire/message-properties.ts'
import { PublishEncoder } from './wire/publish-encoder.ts'
import { ClientWarning } from './client-warning.ts'

export interface QueueTopics {
  /** Handles a message to an acknowledgement topic, or refuses one to a connector's queue. Returns undefined for other messages. */
  intercept(origin: PublishOrigin, message: Publication): Refusal | 'handled' | undefined
  /** Returns why clients cannot publish to this `$queue/…` topic at all. */
  refusalOfTopic(topic: string): Refusal | undefined
  /** True if the message is addressed to a queue or delay connector that would refuse it even when empty. */
  exceedsMaxBytes(message: Publication): boolean
  /** True if a configured queue or connector has a filter for the topic, but is not available yet. */
  wouldMissQueue(topic: string): boolean
}

interface IngressServices
  extends AdmissionServices, Pick<MqttServices, 'access' | 'options' | 'journal' | 'ownership' | 'slow'> {
  readonly queues?: QueueTopics | undefined
}

const DOLLAR = 0x24
/** A longer gap between two checks is a pause. Input that is read within the same time after it may be as old as the pause. */
const PAUSE_MS = 2000
/** No node covers this time, so none stores a message with this stamp (PROTOCOL 10.2). A forward cannot carry a zero. */
const OLDEST_STAMP: RetainedStamp = { time: 1, origin: 1 }

const unobserved: Acceptance = { expect() {}, settle() {}, requireCommitted() {} }

export class PublishIngress {
  /** Undefined while there are no rules. */
  rules: CompiledRules | undefined
  hook: PublishHook | undefined
  /** True while clients' QoS 1 and 2 messages must stay unread. */
  isPaused = false
  /** The ids of the cluster's bridges, by which a message that returns through a cycle is recognized. */
  bridgeIds: readonly string[] = []
  readonly #services: IngressServices
  readonly #space: SpaceAdmission
  readonly #undelayedLog: ClientWarning
  /** Undefined while the cluster has no delay connector. */
  #delayed: DelayedIngress | undefined
  readonly #encoder = new PublishEncoder()
  /**
   * The topics that each waiting publisher's message will retain. They are computed once, because a rule's topic can depend on the time.
   */
  readonly #awaited = new WeakMap<PublishOrigin, { topic: string; topics: readonly string[] }>()
  readonly #pause = { checkedAtMs: Infinity, endedAtMs: -Infinity, time: 0 }

  constructor(services: IngressServices) {
    this.#services = services
    this.#space = new SpaceAdmission(services)
    this.#undelayedLog = new ClientWarning(
      services,
      'delayed publishing is not enabled, so subscribers of the target topic do not receive a message to $delayed/; create a connector of type delay',
      { event: 'client.delayed-publish-unsupported' },
    )
  }

  setDelayConnector(name: string | undefined): void {
    if (name === this.#delayed?.connector) return
    this.#delayed = name === undefined ? undefined : new DelayedIngress(name, this.#services)
  }

  /**
   * Call every second. Just after a pause, returns the latest time at which it can have begun, plus a step per call to keep writes in
   * order.
   */
  checkForPause(): PublishOrigin['late'] {
    const { clock, retained } = this.#services
    const nowMs = clock.now() + clock.suspendedMs()
    if (nowMs - this.#pause.checkedAtMs > PAUSE_MS) this.#pause.endedAtMs = nowMs
    this.#pause.checkedAtMs = nowMs
    const isRecent = nowMs - this.#pause.endedAtMs < PAUSE_MS
    const time = (this.#pause.time = isRecent ? this.#pause.time + 1 : timeOfWallMs(clock.wallNow() + 1000))
    if (!isRecent) return undefined
    return { earliest: time, latest: time, incarnation: retained.incarnation, found: undefined }
  }

  /** Returns the topic for which a publisher needs permission: TOPIC for `$delayed/N/TOPIC`, and otherwise the topic itself. */
  targetOf(origin: Pick<PublishOrigin, 'source'>, topic: string): string {
    const request = this.#delayed?.parse(origin, topic)
    return request === undefined || 'reasonCode' in request ? topic : request.topic
  }

  /** Returns why a will could not be published now. The hook, the rules and the limits are left until it is due. */
  validateWill(owner: Pick<PublishOrigin, 'clientId' | 'rights'>, will: Publication): Refusal | undefined {
    const refusal = this.validate({ ...owner, source: sources.will }, will)
    if (refusal !== undefined) return refusal
    if (isQueueFilter(will.topic)) return this.#services.queues?.refusalOfTopic(will.topic)
    const lacksConnector = this.#delayed === undefined && unsupportedFeatureOf(will.topic) === 'delayed'
    return lacksConnector && this.#refusesUndelayed ? refusals.noDelayConnector : undefined
  }

  get #refusesUndelayed(): boolean {
    return this.#services.options.onUnsupportedPrefix !== 'accept'
  }

  /** Checks a message that did not arrive as a packet for the faults that decoding would find, then calls `admit`. */
  validate(origin: PublishOrigin, message: Publication): Refusal | undefined {
    if (origin.source.message === 'internal') return undefined
    const { topicLevelsMax, retainAvailable } = this.#services.options
    const { topic, qos, retain } = message
    const isNew = origin.source.message === 'new'
    const fault = topicNameFault(topic, isNew ? topicLevelsMax : Infinity)
    if (fault !== undefined) return { reasonCode: reason.topicNameInvalid, detail: `the topic ${fault}` }
    if (isNew) {
      const refusal = textRefusalOf(message, this.#services.options)
      if (refusal !== undefined) return refusal
      const detail = this.#sizeFaultOf(origin.source, message)
      if (detail !== undefined) return { reasonCode: reason.packetTooLarge, detail }
      if (retain && !retainAvailable) return refusals.retainUnavailable
    }
    if (declaresUtf8(message) && !isUtf8(message.payload)) return refusals.notUtf8
    return this.admit(origin, topic, qos, retain)
  }

  #sizeFaultOf({ isImport }: PublishSource, message: Publication): string | undefined {
    const byteCount = this.#encoder.measure(message, 5, message.qos)
    if (isImport === true) {
      const fits =
        byteCount <= limits.importedPacketBytesMax && message.payload.length <= limits.packetBytesMax
      return fits ? undefined : `its ${byteCount} bytes exceed the maximum of 16 MiB`
    }
    const { packetBytesMax } = this.#services.options
    if (byteCount <= packetBytesMax) return undefined
    return `its ${byteCount} bytes exceed mqtt.packetBytesMax (${packetBytesMax})`
  }

  /** Checks that the origin may publish to the topic. It takes no message, so that a refused packet is never copied. */
  admit(origin: PublishOrigin, topic: string, qos: QoS, retain: boolean): Refusal | undefined {
    const request = this.#delayed?.parse(origin, topic)
    if (request !== undefined && 'reasonCode' in request) return this.#delayed?.refuse(origin, topic, request)
    if (request === undefined || origin.rights?.mayWriteDelayed?.(topic, qos, retain) !== false)
      return this.#authorize(origin, request?.topic ?? topic, qos, retain)
    this.#services.stats.publishesDenied++
    return refusals.denied
  }

  #authorize(origin: PublishOrigin, topic: string, qos: QoS, retain: boolean): Refusal | undefined {
    const reserved = topic.charCodeAt(0) === DOLLAR ? this.#reservationOf(topic) : undefined
    if (reserved === undefined && origin.rights?.mayWrite(topic, qos, retain) !== false) return undefined
    this.#services.stats.publishesDenied++
    return reserved ?? refusals.denied
  }

  #reservationOf(topic: string): Refusal | undefined {
    if (isReservedTopic(topic)) return refusals.reservedTopic
    const tenants = this.#services.access.policy.rules?.tenants
    const tenant = tenants && tenantOfTopic(topic)
    if (tenant === undefined) return undefined
    if (tenants?.active.has(tenant) !== true || isReservedInTenant(tenant, topic)) return refusals.noTenant
    return isTooLong(topic) ? refusals.tooLongInTenant : undefined
  }

  /** Returns false if `retainDelayMs` would return 0. It takes no message, so that a packet is not copied for it. */
  mayDelay({ source }: PublishOrigin, topic: string, retain: boolean, isRetransmitted = false): boolean {
    if (!retain && this.rules === undefined) return false
    return this.#services.retained.limits.needsLookup(topic, isRetransmitted || source.kind === 'link')
  }

  /**
   * Like `RetainedLimits.retryDelayMs`, for everything that `publish` would retain. The publisher asks after the hook, because only it can
   * wait in order.
   */
  retainDelayMs(origin: PublishOrigin, message: Publication, isRetransmitted = false): number {
    const { limits } = this.#services.retained
    const known = this.#awaited.get(origin)
    const topics = known?.topic === message.topic ? known.topics : this.#retainedTopicsOf(origin, message)
    const needsStamp = isRetransmitted || origin.source.kind === 'link'
    const delayMs = Math.max(0, ...topics.map(topic => limits.retryDelayMs(topic, needsStamp)))
    if (delayMs > 0) this.#awaited.set(origin, { topic: message.topic, topics })
    else this.#awaited.delete(origin)
    return delayMs
  }

  #retainedTopicsOf(origin: PublishOrigin, message: Publication): string[] {
    if (this.#delayed?.parse(origin, message.topic) !== undefined) return []
    const rules = passesPipeline(origin, message.topic) ? this.rules : undefined
    return (rules?.preview(origin, message) ?? [message])
      .filter(({ retain }) => retain)
      .map(({ topic }) => topic)
  }

  /** Returns the hook that an admitted message must pass before `publish`. The publisher calls it, because only it can wait in order. */
  hookFor(origin: PublishOrigin, topic: string): Pick<PublishHook, 'call'> | undefined {
    const { hook } = this
    if (hook === undefined) return undefined
    const request = this.#delayed?.parse(origin, topic)
    if (request !== undefined && 'reasonCode' in request) return undefined
    if (!hook.matches(request?.topic ?? topic)) return undefined
    if (origin.source === sources.hook || !passesPipeline(origin, topic)) return undefined
    const called = request === undefined ? hook : delayedHook(hook, request)
    return this.reportsFor(origin)?.observing(called) ?? called
  }

  /** Returns undefined unless the origin's messages are observed. The caller of `admit` or `validate` must report a refusal here. */
  reportsFor(origin: PublishOrigin): IngressReports | undefined {
    return IngressReports.for(origin, this.#services.router.local.point)
  }

  /**
   * Applies the rules to an admitted message, then retains and routes it, or returns why it is refused. `slot` collects everything that the
   * acknowledgement must wait for. A queue, which may be on another node, refuses through `slot.fail` instead.
   */
  publish(origin: PublishOrigin, message: Publication, slot?: AcknowledgementSlot): Refusal | undefined {
    // The subscribers have had this message before it left the cluster.
    if (origin.source.message === 'new' && hasReturned(this.bridgeIds, message)) return undefined
    const output = this.#transform(origin, message)
    let refusal: Refusal | undefined
    if (output === undefined) refusal = this.#publishFinal(origin, message, slot)
    else refusal = 'reasonCode' in output ? output : this.#publishOutput(origin, message, output, slot)
    if (refusal !== undefined) this.reportsFor(origin)?.refused(message, refusal)
    return refusal
  }

  /** Applies the rules, and puts delayed messages into envelopes. Returns undefined if the message is to be published as it is. */
  #transform(origin: PublishOrigin, message: Publication): RuleOutput | Refusal | undefined {
    removeForgedMarkers(origin.source, message)
    const delayed = this.#delayed
    const request = delayed?.parse(origin, message.topic)
    if (delayed !== undefined && request !== undefined) return this.#delay(delayed, origin, message, request)
    return this.rules && passesPipeline(origin, message.topic) ? this.rules.run(origin, message) : undefined
  }

  #delay(
    delayed: DelayedIngress,
    origin: PublishOrigin,
    message: Publication,
    request: DelayRequest | Refusal,
  ): RuleOutput | Refusal {
    if ('reasonCode' in request) return delayed.refuse(origin, message.topic, request)
    // The message may have been admitted under its `$delayed/` topic, just before the connector was created.
    const denial = this.#authorize(origin, request.topic, message.qos, message.retain)
    if (denial !== undefined) return denial
    const target = withTopic(message, request.topic)
    const output = this.rules?.run(origin, target) ?? { message: target, copies: [] }
    return 'reasonCode' in output ? output : delayed.wrap(origin, request, message, output)
  }

  #publishOutput(
    origin: PublishOrigin,
    original: Publication,
    output: RuleOutput,
    slot: AcknowledgementSlot | undefined,
  ): Refusal | undefined {
    const { message, copies } = output
    if (slot !== undefined && copies.some(copy => this.#space.refuses(origin, copy))) return refusals.noSpace
    if (copies.some(copy => this.#isRetainRefused(origin.source, copy, slot !== undefined)))
      return refusals.retainedFull
    this.reportsFor(origin)?.transformed(original, output)
    const isEnvelope = message !== undefined && isEnvelopeTopic(message.topic)
    if (isEnvelope && slot !== undefined && origin.source.queueRefusal !== 'never')
      this.#delayed?.allowRefusal(origin, original.topic, slot)
    const refusal = message && this.#publishFinal(origin, message, slot)
    if (refusal !== undefined || (slot?.reasonCode ?? 0) !== 0) return refusal
    const { id } = original
    const identified = isWillId(id)
      ? copies.map((copy, index) => ({ ...copy, id: willCopyId(id, index) }))
      : copies
    this.#publishCopies(origin, identified, slot)
    // The caller records the id in the QoS 2 receipt. Without one, a retransmission would not repeat the copies of a dropped message.
    if (original.qos === 2)
      Object.assign(original, { id: (message ?? copies.find(({ qos }) => qos > 0))?.id })
    return undefined
  }

  #publishCopies(
    origin: PublishOrigin,
    copies: readonly Publication[],
    slot: AcknowledgementSlot | undefined,
  ): void {
    // While `refuse` is set, the router offers messages only to queues.
    const refuse = slot?.refuse
    if (slot !== undefined) slot.refuse = undefined
    for (const copy of copies) this.#retainAndRoute(origin, copy, slot)
    if (slot !== undefined) slot.refuse = refuse
  }

  #retainAndRoute(origin: PublishOrigin, message: Publication, slot: AcknowledgementSlot | undefined): void {
    const { retained, stats } = this.#services
    // `WillPublisher` has checked only the will's own topic, not one that a rule has given it or its copy.
    if (origin.late === undefined || !message.retain || !isObsolete(retained, message, origin.late))
      this.#route(origin, this.#retain(origin, message, slot), slot)
    else if (origin.source === sources.will) stats.willsSuperseded++
  }

  /** Returns the message to route. A write that is too old to be retained loses its RETAIN flag, but has a stamp (PROTOCOL 10.13). */
  #retain(
    { source, late }: PublishOrigin,
    message: Publication,
    slot: AcknowledgementSlot | undefined,
  ): Publication {
    const { options, retained, journal, ownership } = this.#services
    if (!message.retain || !options.retainAvailable) return message
    // The client may have written again on another node while this one was paused (PROTOCOL 3.2).
    if (slot === undefined && !ownership.mayAcknowledge()) late ??= this.checkForPause()
    const backdated = late && stampTimeOf(retained, message, late)
    const isAcknowledged = slot !== undefined && message.qos > 0
    const isAdmitted =
      source.retainRefusal === 'never' ? this.#fitsReserve(message, isAcknowledged) : isAcknowledged
    retained.publish(message, isAdmitted, backdated?.time) // [MQTT-3.1.2-15]
    slot?.requireCommitted(journal.appended)
    return backdated?.isTooOld === true ? { ...message, retain: false } : message
  }

  /** True if a message that cannot be refused is retained. At QoS 1 and 2, a shortage of memory or disk does not prevent that. */
  #fitsReserve({ topic, payload, properties }: Publication, isAcknowledged: boolean): boolean {
    const { limits } = this.#services.retained
    if (!isAcknowledged && limits.exceedsCapacity(topic, payload.length)) return false
    return limits.isWithinLimits(topic, payload.length, properties?.length ?? 0, true)
  }

  #publishFinal(
    origin: PublishOrigin,
    message: Publication,
    slot: AcknowledgementSlot | undefined,
  ): Refusal | undefined {
    if (slot !== undefined && this.#space.refuses(origin, message)) return refusals.noSpace
    if (message.retain || message.topic.charCodeAt(0) === DOLLAR) {
      const outcome = this.#screen(origin, message, slot)
      if (outcome !== undefined) return outcome === 'handled' ? undefined : outcome
      if (unsupportedFeatureOf(message.topic) === 'delayed') {
        this.#undelayedLog.note(message.publisher, message.topic)
        // A link or a queue passes on a message that was accepted before.
        if (this.#refusesUndelayed && origin.source.skipsPipeline !== true) return refusals.noDelayConnector
      }
      this.#retainAndRoute(origin, message, slot)
    } else this.#route(origin, message, slot)
    return undefined
  }

  /** Like `publish`, for a retained message that a linked cluster has stamped. During a resync, only a newer message is routed. */
  publishStamped(
    origin: PublishOrigin,
    message: Publication,
    stamp: RetainedStamp,
    isResync: boolean,
    slot: AcknowledgementSlot,
  ): Refusal | undefined {
    if (this.#space.refuses(origin, message)) return refusals.noSpace
    const outcome = this.#screen(origin, message, slot)
    if (outcome !== undefined) return outcome === 'handled' ? undefined : outcome
    const { retained, journal } = this.#services
    const { topic, payload, properties } = message
    const entry: RetainedEntry = { ...message, stamp }
    const hasRoom =
      message.qos > 0 || retained.limits.isWithinLimits(topic, payload.length, properties?.length ?? 0)
    if (!hasRoom) retained.limits.report(topic)
    const shared = retained.sharing?.view?.lookUp(topic)
    const difference = shared === undefined ? 1 : compareStamps(stamp, shared.stamp)
    const isWanted = isResync ? difference > 0 : difference >= 0
    const isNewer = hasRoom && isWanted && retained.apply(entry, true, true)
    slot.requireCommitted(journal.appended)
    if (isResync && !isNewer) return undefined
    // A superseded message still reaches the subscribers, but not as the topic's retained value.
    const current = retained.entryOf(topic)?.stamp
    const isCurrent = isWanted && current?.time === stamp.time && current.origin === stamp.origin
    const isSuperseded = difference < 0 || (current !== undefined && compareStamps(current, stamp) > 0)
    this.#route(origin, isCurrent ? entry : { ...(isSuperseded ? entry : message), retain: false }, slot)
    return undefined
  }

  /** Routes a retransmitted QoS 2 message again under its original id, because peers may have missed it. They deduplicate by id. */
  repeat(
    origin: PublishOrigin,
    message: Publication,
    slot: AcknowledgementSlot,
    isFromElsewhere: boolean,
  ): void {
    const { router, slow } = this.#services
    const output = this.#transform(origin, message) ?? { message, copies: [] }
    // Some subscribers may have the message already, so it is too late to refuse it.
    if ('reasonCode' in output) return
    if (output.message !== undefined) {
      // The node that stored the write may have failed before passing it on, and a replica has no retained messages.
      const again = isFromElsewhere
        ? this.#retain(origin, output.message, slot)
        : this.#asOutdated(output.message)
      router.repeat(again, slot, isFromElsewhere)
    }
    if (slow.isDue) slow.hold(slot, origin.session)
    this.#publishCopies(origin, output.copies, slot)
  }

  /**
   * A write that this node has stored before has lost its stamp. One just below the stored write's lets that follow it, if the two differ
   * (PROTOCOL 10.13). Without a stored write, the topic's tombstone is gone.
   */
  #asOutdated(message: Publication): Publication {
    const { retained, options } = this.#services
    const { topic, retain } = message
    if (!retain || !options.retainAvailable) return message
    const { sharing } = retained
    const stored = retained.entryOf(topic) ?? sharing?.recentOf(topic) ?? sharing?.view?.lookUp(topic)
    const isKnown = stored !== undefined && stored.stamp.time !== NO_VERSION.stamp.time
    return { ...message, stamp: isKnown ? { ...stored.stamp, time: stored.stamp.time - 1 } : OLDEST_STAMP }
  }

  #route(origin: PublishOrigin, message: Publication, slot: AcknowledgementSlot | undefined): void {
    const { router, slow } = this.#services
    // A rule can derive a QoS 1 message from an unacknowledged one. Without space, only connected subscribers receive it.
    if (slot === undefined && this.#space.refuses(origin, message))
      router.publish({ ...message, qos: 0 }, undefined)
    else router.publish(message, message.qos === 0 ? undefined : (slot ?? unobserved))
    if (slot !== undefined && slow.isDue) slow.hold(slot, origin.session)
  }

  /** Applies the retained limits and the rules of queue topics. Returns undefined if the message is to be routed. */
  #screen(
    origin: PublishOrigin,
    message: Publication,
    slot: AcknowledgementSlot | undefined,
  ): Refusal | 'handled' | undefined {
    const { source } = origin
    const { queues } = this.#services
    if (this.#isRetainRefused(source, message, slot !== undefined)) return refusals.retainedFull
    const mayRefuse =
      slot !== undefined &&
      (source.queueRefusal === 'always' || (source.queueRefusal === 'unretained' && !message.retain))
    // The queue itself would report that it is full, and an MQTT 3 client would repeat the message without end.
    if (slot !== undefined && source === sources.client && queues?.exceedsMaxBytes(message) === true) {
      this.#services.stats.publishesUnqueued++
      return refusals.queueTooSmall
    }
    if (queues === undefined || !isQueueFilter(message.topic)) return undefined
    // The router offers only QoS 1 and 2 messages to a queue, but an operator is told of a missing one at any QoS.
    const isUnrouted = source === sources.admin && message.qos === 0
    if (isUnrouted && queues.refusalOfTopic(message.topic) === refusals.queueUnknown)
      return refusals.queueUnknown
    if (mayRefuse) this.#allowQueueRefusal(source, slot)
    return source.message === 'internal' ? undefined : queues.intercept(origin, message)
  }

  #allowQueueRefusal(source: PublishSource, slot: AcknowledgementSlot): void {
    slot.refuse = why => {
      if (source.message === 'new') this.#services.stats.publishesUnqueued++
      slot.fail(why === 'full' ? refusals.queueFull : refusals.queueUnknown)
    }
  }

  #isRetainRefused({ retainRefusal }: PublishSource, message: Publication, hasSlot: boolean): boolean {
    if (!message.retain || retainRefusal === 'never' || !this.#services.options.retainAvailable) return false
    const { limits } = this.#services.retained
    const { topic, qos, payload, properties } = message
    const propertyBytes = properties?.length ?? 0
    if (retainRefusal === 'always') return !limits.hasRoomFor(topic, payload.length, propertyBytes)
    if (!hasSlot) return false
    if (limits.exceedsCapacity(topic, payload.length)) return true
    // A link acknowledges its QoS 0 messages too, and would retry a refused one ahead of all others.
    if (qos === 0 || limits.isWithinLimits(topic, payload.length, propertyBytes)) return false
    limits.report(topic)
    return true
  }
}

function passesPipeline({ source }: PublishOrigin, topic: string): boolean {
  return source.skipsPipeline !== true && (topic.charCodeAt(0) !== DOLLAR || topicAckOf(topic) === undefined)
}
