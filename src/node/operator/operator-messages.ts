import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { PublishObserver } from '../../../core/ports/tracing.ts'
import { isEnvelopeTopic } from '../../../core/queues/delay-queue.ts'
import { within } from '../../../core/promises.ts'
import type { Publication } from '../../../core/publication.ts'
import { payloadBytesOf, wholeOf } from '../../../core/retained/retained-entry.ts'
import type { Timeline } from '../../../core/timeline.ts'
import { levelsMatch } from '../../../core/topic.ts'
import { brokerMessage, type OwnPublications } from '../../mqtt/own-publications.ts'
import type { RetainedMessages } from '../../mqtt/retained/retained-messages.ts'
import { Listings } from './listings.ts'
import { widenedForWalk } from './topic-sampler.ts'
import { sources } from '../../mqtt/publish-origin.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { refusals, type Refusal } from '../../mqtt/publish-refusals.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import type { Page } from '../../../core/ports/operator/page.ts'
import type { BrokerPorts } from '../broker-ports.ts'
import type {
  MessageControl,
  OperatorMessage,
  PublishChanges,
  PublishOutcome,
  RetainedMessage,
  RetainedQuery,
  WholeRetained,
} from '../../schemas/admin/message-control.ts'

/** Time to wait for a published message to be accepted before reporting it as `under-way`. */
const ACCEPTED_MS = 3000

interface OperatorMessagesContext extends Pick<BrokerPorts, 'clock' | 'random'> {
  readonly timeline: Pick<Timeline, 'wallAt'>
  readonly retained: RetainedMessages
  readonly publications: OwnPublications
  /** True if the node serves clients and may acknowledge messages. */
  isServing(): boolean
}

/** Admin operations on messages: publishing a message as the broker itself, and browsing retained messages. */
export class OperatorMessages implements MessageControl {
  readonly #context: OperatorMessagesContext
  readonly #listings: Listings<RetainedMessage>

  constructor(context: OperatorMessagesContext) {
    this.#context = context
    this.#listings = new Listings(context.random)
  }

  async publish(
    { topic, payload, qos, retain }: OperatorMessage,
    isDeletion = false,
    changes: PublishChanges = {},
  ): Promise<PublishOutcome> {
    const { clock, publications } = this.#context
    if (!this.#context.isServing()) return 'not-serving'
    const message = { ...brokerMessage(topic, '', qos, retain), payload }
    const source = isDeletion ? sources.adminDeletion : sources.admin
    const outcome = publications
      .publishAndWait(message, { source, observer: observerOf(changes) })
      .then(refusal => outcomeOf(refusal, topic))
    return (await within(clock, ACCEPTED_MS, outcome)) ?? 'under-way'
  }

  retained(query: RetainedQuery): Page<RetainedMessage> {
    return this.#listings.first(this.#matching(query), query.limit)
  }

  moreRetained(next: string): Page<RetainedMessage> | undefined {
    return this.#listings.more(next)
  }

  async retainedAt(topic: string): Promise<WholeRetained | undefined> {
    const { retained } = this.#context
    const found = retained.get(topic)
    if (found === undefined) return undefined
    const message = this.#describe(found)
    const known = wholeOf(found)
    if (known !== undefined) return { ...message, payload: known.payload }
    const whole = await new Promise<Publication | undefined>(resolve => retained.complete(topic, resolve))
    if (whole === undefined) return { ...message, payload: undefined }
    return { ...this.#describe(whole), payload: whole.payload }
  }

  *#matching({ filter, text }: RetainedQuery): Generator<RetainedMessage | undefined> {
    const part = text.toLowerCase()
    const levels = filter.split('/')
    for (const found of this.#context.retained.walk(widenedForWalk(filter))) {
      const isMatch =
        found?.topic.toLowerCase().includes(part) === true && levelsMatch(levels, found.topic.split('/'))
      yield isMatch ? this.#describe(found) : undefined
    }
  }

  #describe(message: Publication): RetainedMessage {
    const { topic, qos, stamp, expiresAtMs } = message
    return {
      topic,
      qos,
      bytes: payloadBytesOf(message as RetainedEntry),
      publishedAtMs: stamp && wallMsOf(stamp.time),
      expiresAtMs: expiresAtMs === undefined ? undefined : this.#context.timeline.wallAt(expiresAtMs),
    }
  }
}

function observerOf(changes: PublishChanges): PublishObserver {
  return {
    stopped(_message, { detail }) {
      changes.dropped = detail
    },
    replaced(original, { topic }) {
      if (topic !== original.topic && !isEnvelopeTopic(topic)) changes.routedTopic = topic
    },
    copied() {},
  }
}

function outcomeOf(refusal: Refusal | undefined, topic: string): PublishOutcome {
  switch (refusal) {
    case undefined:
      return 'accepted'
    case refusals.retainUnavailable:
      return 'not-retained'
    case refusals.retainedFull:
      return 'no-room'
    case refusals.noSpace:
      return isQueueFilter(topic) ? 'no-queue' : 'no-space'
    case refusals.queueFull:
    case refusals.queueUnknown:
      return 'no-queue'
    default:
      if (refusal.isPolicy === true) return { refusal: refusal.detail }
      return refusal.reasonCode === reason.packetTooLarge ? 'too-large' : { topicFault: refusal.detail }
  }
}
