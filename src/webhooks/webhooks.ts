import type { BasePorts } from '../../core/ports/base-ports.ts'
import { readCaFile } from '../auth/http-caller.ts'
import { limits } from '../../core/limits.ts'
import type { ClientEvent } from '../../core/ports/operator/client-events.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'
import type { NodeEvents, WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { Publication } from '../../core/publication.ts'
import { levelsMatch } from '../../core/topic.ts'
import { clientEventView, messageView, type EventFields } from './event-views.ts'
import { LossRecord } from './loss-record.ts'
import { WebhookCaller } from './webhook-caller.ts'
import { WebhookTarget, type Loss, type QueuedEvent } from './webhook-target.ts'
import { metricBuilders } from '../../core/metric-builders.ts'

interface WebhookConfig {
  readonly name: string
  readonly url: string
  readonly events: readonly WebhookEvent[]
  readonly secret: string
  /** Topic filters for `message.published`. */
  readonly topics: readonly string[]
}

interface WebhooksOptions {
  readonly nodeId: string
  readonly cluster: string
  readonly webhooks: readonly WebhookConfig[]
  /** The PEM file of an additional trusted CA. */
  readonly caFile: string | undefined
}

interface WebhooksPorts extends BasePorts {
  /** Persists the number of undelivered events across restarts; see `LossRecord`. */
  readonly lossFile: NoteFile
}

interface Receiver extends Pick<WebhookConfig, 'events'> {
  readonly target: WebhookTarget
  readonly caller: WebhookCaller
  /** The levels of each topic filter; none unless the webhook gets `message.published`. */
  readonly filters: readonly (readonly string[])[]
}

/** Estimated size of an event without its strings and payload. */
const EVENT_BYTES = 300

/** Sends the events of this node to the configured HTTP receivers. */
export class Webhooks implements NodeEvents {
  readonly published: NodeEvents['published']
  readonly #options: WebhooksOptions
  readonly #clock: Clock
  readonly #receivers: readonly Receiver[]
  readonly #lossRecord: LossRecord
  /** Cache of the targets whose filters match a topic. */
  readonly #byTopic = new Map<string, readonly WebhookTarget[]>()

  constructor(options: WebhooksOptions, ports: WebhooksPorts) {
    this.#options = options
    this.#clock = ports.clock
    const { cluster } = options
    const lossEvent = ({ count, isEstimate }: Loss): QueuedEvent =>
      this.#event('events.dropped', EVENT_BYTES, () => ({ count, ...(isEstimate && { estimated: true }) }))
    this.#receivers = options.webhooks.map(({ name, url, secret, events, topics }) => {
      const caller = new WebhookCaller(url, ports.clock)
      const target = new WebhookTarget({ name, secret, cluster, lossEvent }, { ...ports, caller })
      const filters = events.includes('message.published') ? topics.map(filter => filter.split('/')) : []
      return { target, caller, events, filters }
    })
    if (this.#receivers.some(({ filters }) => filters.length > 0))
      this.published = publication => this.#messagePublished(publication)
    const targets = this.#receivers.map(({ target }) => target)
    this.#lossRecord = new LossRecord(targets, ports.lossFile, ports.logger)
  }

  /** Reads the CA file, and reports the events that the previous process lost. Call it before the first event. */
  async open(): Promise<void> {
    const apply = await this.reload()
    apply()
    await this.#lossRecord.open(this.#clock)
  }

  /** Reads the CA file again, and returns a function that puts it into effect. Rejects with AUTH_FILE_INVALID. */
  async reload(): Promise<() => void> {
    const ca = await readCaFile(this.#options.caFile)
    return () => {
      for (const { caller } of this.#receivers) caller.trust(ca)
    }
  }

  get metrics(): readonly Metric[] {
    const { counter, gauge } = metricBuilders('webhook_')
    return this.#receivers.flatMap(({ target }) => {
      const { stats } = target
      const labels = { webhook: target.name }
      return [
        counter('events_sent', 'Events delivered to the webhook receiver.', () => stats.sent, labels),
        counter('events_dropped', 'Events dropped without being delivered.', () => stats.dropped, labels),
        counter('failures', 'Webhook requests that failed or were rejected.', () => stats.failures, labels),
        gauge('events_waiting', 'Events queued for the webhook.', () => target.queuedCount, labels),
      ]
    })
  }

  record(event: ClientEvent): void {
    if (this.#receivers.length === 0) return
    const view = clientEventView(event)
    if (view !== undefined) this.#send(...view)
  }

  nodeChanged(event: 'node.joined' | 'node.left', nodeId: string): void {
    this.#send(event, { member: nodeId })
  }

  /** Flushes the queues within a bounded time, then saves the number of undelivered events. */
  async close(): Promise<void> {
    await Promise.all(this.#receivers.map(({ target }) => target.close()))
    await this.#lossRecord.close()
  }

  #send(event: WebhookEvent, fields: EventFields): void {
    for (const { target, events } of this.#receivers)
      if (events.includes(event))
        target.offer(() => this.#event(event, EVENT_BYTES + textLength(fields), () => fields))
  }

  #messagePublished({ topic, payload, qos, retain, publisher }: Publication): void {
    for (const target of this.#targetsOfTopic(topic))
      target.offer(() => {
        // Copies the payload, which at QoS 0 may be a view that is valid only during this call.
        const message = { topic, payload: Buffer.from(payload), qos, retain, publisher }
        const bytes = EVENT_BYTES + topic.length + publisher.length + payload.length
        return this.#event('message.published', bytes, () => messageView(message))
      })
  }

  #event(event: WebhookEvent | 'events.dropped', bytes: number, fields: () => EventFields): QueuedEvent {
    const atMs = Math.floor(this.#clock.wallNow())
    return { bytes, toJSON: () => ({ event, atMs, nodeId: this.#options.nodeId, ...fields() }) }
  }

  #targetsOfTopic(topic: string): readonly WebhookTarget[] {
    const known = this.#byTopic.get(topic)
    if (known !== undefined) return known
    const levels = topic.split('/')
    const found = this.#receivers
      .filter(({ filters }) => filters.some(filter => levelsMatch(filter, levels)))
      .map(({ target }) => target)
    if (this.#byTopic.size >= limits.topicCacheEntriesMax) this.#byTopic.clear()
    if (topic.length <= limits.cachedTopicLengthMax) this.#byTopic.set(topic, found)
    return found
  }
}

function textLength(fields: EventFields): number {
  let length = 0
  for (const value of Object.values(fields)) if (typeof value === 'string') length += value.length
  return length
}
