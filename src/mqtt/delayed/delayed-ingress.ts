/** The part of `PublishIngress` that handles `$delayed/N/TOPIC`. It exists only while the cluster has a delay connector. */
import { fullTopic, localTopic, tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { isPublication, type HookVerdict, type PublishHook } from '../../../core/ports/publish-hook.ts'
import type { RuleOutput } from '../../../core/ports/rules.ts'
import type { Publication } from '../../../core/publication.ts'
import { envelopeTopic } from '../../../core/queues/delay-queue.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import { refusals, type Refusal } from '../publish-refusals.ts'
import { wrap } from './envelope.ts'
import { recordPublisher } from './publisher-check.ts'
import { ClientWarning } from '../client-warning.ts'

/** EMQX's limit, about 49 days. A larger number is a Unix time. */
const DELAY_SECONDS_MAX = 4_294_967
/** Splits a full topic that asks for a delay. It matches malformed requests too. */
const REQUEST = /^(?<prefix>(?:\$tenant\/(?<tenant>[^/$]+)\$\/)?\$delayed\/(?<delay>[^/]*)\/?)(?<target>.*)$/s

export interface DelayRequest {
  /** The full topic to publish to. */
  readonly topic: string
  readonly dueMs: number
  /** Everything before TOPIC. */
  readonly prefix: string
}

/** For each message that the hook has returned, the message that it was given. */
const beforeHook = new WeakMap<Publication, Publication>()

type DelayServices = Pick<MqttServices, 'access' | 'clock' | 'logger' | 'stats'>

export class DelayedIngress {
  readonly connector: string
  readonly #services: DelayServices
  readonly #envelopeTopic: string
  /** One for each reason, so that a frequent one does not hide the others. */
  readonly #logs = new Map<Refusal, ClientWarning>()

  constructor(connector: string, services: DelayServices) {
    this.connector = connector
    this.#services = services
    this.#envelopeTopic = envelopeTopic(connector)
  }

  /** Returns undefined for an ordinary topic, and for a source that passes on messages which were published before. */
  parse({ source }: Pick<PublishOrigin, 'source'>, topic: string): DelayRequest | Refusal | undefined {
    const parts = source.skipsPipeline === true ? undefined : REQUEST.exec(topic)?.groups
    if (parts === undefined) return undefined
    const { prefix = '', delay = '' } = parts
    const target = delayTargetOf(topic)
    if (!/^[0-9]+$/.test(delay) || target === undefined) return refusals.invalidDelay
    const nowMs = Math.ceil(this.#services.clock.wallNow())
    const seconds = Number(delay)
    const dueMs = seconds * 1000 + (seconds <= DELAY_SECONDS_MAX ? nowMs : 0)
    // The lower bound catches a delay that is too long, which would otherwise be a time in 1970 and be published at once.
    if (Math.abs(dueMs - nowMs) > DELAY_SECONDS_MAX * 1000) return refusals.invalidDelay
    return { topic: target, dueMs, prefix }
  }

  /** Returns the envelopes for the output that the rules made of `input`, all of which are due at the same time. */
  wrap(
    origin: PublishOrigin,
    { topic, dueMs }: DelayRequest,
    input: Publication,
    fromRules: RuleOutput,
  ): RuleOutput | Refusal {
    const output = withRefusableMessage(fromRules, input)
    const sent = beforeHook.get(input) ?? { topic, qos: input.qos, retain: input.retain }
    const name = tenantOfTopic(topic) ?? ''
    const record = this.#services.access.policy.rules?.tenants?.active.get(name)
    const tenant = record && { name, createdAtMs: record.createdAtMs ?? 0 }
    const { clientId = '', username } = origin
    const envelopeOf = (message: Publication): Publication | undefined => {
      const { qos, retain } = message
      const header = { dueMs, topic: message.topic, qos, retain, clientId, username, tenant }
      const publisher = recordPublisher(this.#services.access.policy, origin, topic, message, sent)
      // A per-client ACL can be too long for the header. The user is then still checked, but the ACLs are not.
      const short = publisher && { ...publisher, rules: undefined, allowedTopic: undefined }
      return (
        wrap(this.#envelopeTopic, { ...header, publisher }, message) ??
        wrap(this.#envelopeTopic, { ...header, publisher: short }, message)
      )
    }
    const message = output.message && envelopeOf(output.message)
    const copies = output.copies.flatMap(copy => envelopeOf(copy) ?? [])
    if (copies.length < output.copies.length || (output.message !== undefined && message === undefined))
      return this.refuse(origin, topic, refusals.tooLongToDelay)
    return { message, copies, droppedBy: output.droppedBy }
  }

  /** Lets the queue, which may be on another node, refuse the envelope that is routed next. */
  allowRefusal(origin: PublishOrigin, topic: string, slot: AcknowledgementSlot): void {
    slot.refuse = why => {
      this.#services.stats.publishesUnqueued++
      const refusal = why === 'full' ? refusals.delayQueueFull : refusals.delayQueueUnrouted
      slot.fail(this.refuse(origin, topic, refusal))
    }
  }

  /** Logs the refusal, and returns it. */
  refuse({ clientId = '' }: PublishOrigin, topic: string, refusal: Refusal): Refusal {
    const message = `a delayed message was refused: ${refusal.detail}`
    const log =
      this.#logs.get(refusal) ?? new ClientWarning(this.#services, message, { event: 'delay.refused' })
    this.#logs.set(refusal, log)
    log.note(clientId, topic)
    return refusal
  }
}

/** Returns the full topic for TOPIC in `$delayed/N/TOPIC`, whatever N is. Returns undefined if no N could make the topic valid. */
export function delayTargetOf(topic: string): string | undefined {
  const { tenant, target = '' } = REQUEST.exec(topic)?.groups ?? {}
  if (target === '' || target.startsWith('$')) return undefined
  return tenant === undefined ? target : fullTopic(tenant, target)
}

/** Returns a copy with another topic. Spreading would lose a `PlainPublication`'s payload. */
export function withTopic(message: Publication, topic: string): Publication {
  const { payload, qos, retain, properties, expiresAtMs, publisher, id } = message
  return { topic, payload, qos, retain, properties, expiresAtMs, publisher, id }
}

/** Returns a hook that shows `hook` the message under TOPIC, and keeps the delay on the message that it returns. */
export function delayedHook(hook: PublishHook, { topic, prefix }: DelayRequest): Pick<PublishHook, 'call'> {
  const tenant = tenantOfTopic(topic)
  const withDelay = (given: Publication, verdict: HookVerdict): HookVerdict => {
    if (!isPublication(verdict)) return verdict
    const target = tenant === undefined ? verdict.topic : (localTopic(tenant, verdict.topic) ?? '')
    const delayed = withTopic(verdict, prefix + target)
    beforeHook.set(delayed, given)
    return delayed
  }
  return {
    call(origin, message) {
      const given = withTopic(message, topic)
      const verdict = hook.call(origin, given)
      return verdict instanceof Promise
        ? verdict.then(late => withDelay(given, late))
        : withDelay(given, verdict)
    },
  }
}

/** A full queue can refuse only `message`. If the rules have dropped it, a copy takes its place, so that the publisher is still told. */
function withRefusableMessage(output: RuleOutput, { id }: Publication): RuleOutput {
  const first = output.message === undefined ? output.copies.find(({ qos }) => qos > 0) : undefined
  if (first === undefined) return output
  return { message: { ...first, id }, copies: output.copies.filter(copy => copy !== first) }
}
