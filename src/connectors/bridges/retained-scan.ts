/**
 * Enqueues the current retained messages of one connector partition, at a limited rate. To preserve order, they go through the partition's
 * queue, behind its earlier messages.
 */
import { BACKLOG_FLOORS } from '../../../core/disk-share.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { DriverContext } from '../../../core/ports/connectors.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { isErasure, isTombstone, payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import { levelsMatch } from '../../../core/topic.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed, withoutUserProperty } from '../../mqtt/wire/properties.ts'
import { hasCrossed } from '../../mqtt/bridges/loop-marker.ts'

const STEP_INTERVAL_MS = 100
/** Work budget per step. A topic or bucket costs 1; enqueuing a message adds `ENQUEUE_COST` and 1 per 100 bytes. */
const STEP_COST_MAX = 10_000
const ENQUEUE_COST = 20
/** The scan pauses while the backlog has more messages than this, to leave room for live traffic. */
const BACKLOG_MAX = 5000
/** The scan also pauses while the backlog exceeds this fraction of the partition's share of `maxBytes`. */
const BACKLOG_SHARE_MAX = 0.1

/** Name of the user property that marks messages from a scan while they are in the connector's queue. */
const RESYNC_NAME = 'grapevine-resync'
const RESYNC = encodeUserProperty(RESYNC_NAME, '')

export function withResyncMark(properties: Uint8Array | undefined): Uint8Array {
  return properties ? Buffer.concat([RESYNC, properties]) : RESYNC
}

export function hasResyncMark(properties: Uint8Array | undefined): boolean {
  return (
    properties !== undefined && userPropertiesNamed(RESYNC_NAME, properties, packetType.publish).length > 0
  )
}

export function withoutResyncMark(properties: Uint8Array): Uint8Array {
  return withoutUserProperty(RESYNC_NAME, properties)
}

interface ScanOptions {
  readonly withTombstones: boolean
  /** Returns the properties with which a message is enqueued; by default its own. */
  readonly propertiesOf?: (message: Publication) => Uint8Array
  /** Called for every entry, even outside the connector's filters. Returning false leaves the entry out. */
  readonly examine?: (entry: RetainedEntry) => boolean
}

export class RetainedScan {
  readonly #context: DriverContext
  readonly #options: ScanOptions
  readonly #filters: readonly (readonly string[])[]
  readonly #includesRemote: boolean
  readonly #backlogBytesMax: number
  #timer: Timer | undefined
  #bucket = 0
  #bucketsLeft = 0
  /** The topics of the current bucket that are still to be examined. */
  #topics: string[] = []
  /** Topics that could not be read or enqueued. They are retried after the last bucket. */
  #failed: string[] = []
  #readCount = 0
  #onUnrouted: ((entry: RetainedEntry) => void) | undefined

  constructor(
    { filters, maxBytes = BACKLOG_FLOORS.queueBytes, includeRemote }: ConnectorDefinition,
    context: DriverContext,
    options: ScanOptions,
  ) {
    this.#context = context
    this.#options = options
    this.#includesRemote = includeRemote === true
    this.#backlogBytesMax = (BACKLOG_SHARE_MAX * maxBytes) / context.partition.count
    this.#filters = filters.map(filter => filter.split('/'))
  }

  /** Visits every topic once more. A running scan continues from its position, so frequent requests cannot starve the last buckets. */
  request(): void {
    this.#bucketsLeft = this.#context.broker.retained.bucketCount
    this.#timer ??= this.#context.clock.repeat(STEP_INTERVAL_MS, () => this.#step())
  }

  get isRunning(): boolean {
    return this.#timer !== undefined
  }

  /** Visits one topic. */
  requestTopic(topic: string): void {
    this.#topics.push(topic)
    this.#timer ??= this.#context.clock.repeat(STEP_INTERVAL_MS, () => this.#step())
  }

  /** Also visits messages that were published before the other members routed to this connector, and are still in their batches. */
  includeLate(): void {
    const { clock, broker } = this.#context
    const nowMs = clock.wallNow()
    this.#onUnrouted = entry => {
      const isFromNow = Math.abs(wallMsOf(entry.stamp.time) - nowMs) <= limits.retainedUnconfirmedMs
      if (isFromNow && this.#isWanted(entry)) this.requestTopic(entry.topic)
    }
    broker.retained.unroutedListeners.add(this.#onUnrouted)
  }

  stop(): void {
    if (this.#onUnrouted !== undefined)
      this.#context.broker.retained.unroutedListeners.delete(this.#onUnrouted)
    this.#pause()
  }

  #pause(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #step(): void {
    if (this.#readCount > 0) return
    const { retained } = this.#context.broker
    for (let cost = 0; cost < STEP_COST_MAX; cost++) {
      const { messages, bytes } = this.#context.backlog()
      if (messages > BACKLOG_MAX || bytes > this.#backlogBytesMax) return
      const topic = this.#topics.pop()
      const entry = topic === undefined ? undefined : retained.entryOf(topic)
      if (entry !== undefined && this.#isWanted(entry)) {
        cost += ENQUEUE_COST + payloadBytesOf(entry) / 100
        this.#enqueue(entry)
      } else if (topic === undefined) {
        if (this.#bucketsLeft === 0) return this.#finishPass()
        this.#bucketsLeft--
        this.#bucket = (this.#bucket + 1) % retained.bucketCount
        this.#topics = [...retained.topicsOf(this.#bucket)]
      }
    }
  }

  #finishPass(): void {
    this.#topics = this.#failed.splice(0)
    if (this.#topics.length + this.#readCount === 0) this.#pause()
  }

  #isWanted(entry: RetainedEntry): boolean {
    if (isErasure(entry) || (isTombstone(entry) && !this.#options.withTombstones)) return false
    if (this.#options.examine?.(entry) === false) return false
    if (!this.#includesRemote && hasCrossed('link', entry)) return false
    const levels = entry.topic.split('/')
    return this.#filters.some(filter => levelsMatch(filter, levels)) && this.#context.isInPartition(entry)
  }

  #enqueue(entry: RetainedEntry): void {
    const { topic } = entry
    const { broker } = this.#context
    if ((entry.expiresAtMs ?? Infinity) <= broker.timeline.now()) return
    const enqueue = (message: Publication | undefined): void => {
      this.#readCount--
      if (this.#timer === undefined) return
      const properties = message && (this.#options.propertiesOf?.(message) ?? message.properties)
      if (message === undefined || !this.#context.enqueue({ ...message, properties }))
        this.#failed.push(topic)
    }
    this.#readCount++
    // A tombstone's `expiresAtMs` is when the tombstone itself is purged, and must not be sent as a Message Expiry Interval.
    if (isTombstone(entry)) enqueue({ ...entry, expiresAtMs: undefined })
    else broker.retained.complete(topic, enqueue, true)
  }
}
