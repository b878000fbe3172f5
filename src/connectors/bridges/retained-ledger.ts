/**
 * Records, across a bridge's connections, which local changes of retained values have not reached the remote broker. MQTT carries no
 * timestamps, so this is the only way to tell which of two values is newer.
 *
 * A change is identified by the time of its retained stamp.
 */
import type { ConnectorMessage, DriverContext, SendFailure } from '../../../core/ports/connectors.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { lastBridgeOf, mayBridge } from '../../mqtt/bridges/loop-marker.ts'
import { hasResyncMark } from './retained-scan.ts'
import type { TopicMap } from './topic-map.ts'

/** Bounds each record. Beyond it, the oldest topics are forgotten. */
const TOPICS_MAX = 100_000

/** After this many interrupted resends, a value is the likely cause. The values then stay queued, so that the sender can isolate it. */
const INTERRUPTED_RESENDS_MAX = 3

type Change = Pick<Publication, 'topic' | 'stamp' | 'payload'>

/** A set of changes, with at most one per topic. */
class Changes {
  readonly #times = new Map<string, number>()

  add({ topic, stamp }: Change): void {
    if (stamp === undefined || stamp.time <= (this.#times.get(topic) ?? 0)) return
    this.#times.set(topic, stamp.time)
    if (this.#times.size <= TOPICS_MAX) return
    for (const oldest of this.#times.keys()) {
      if (this.#times.size <= TOPICS_MAX * 0.9) return
      this.#times.delete(oldest)
    }
  }

  /** Removes the change or an earlier one of its topic. */
  delete({ topic, stamp }: Change): void {
    if ((this.#times.get(topic) ?? Infinity) <= (stamp?.time ?? 0)) this.#times.delete(topic)
  }

  has({ topic, stamp }: Change): boolean {
    return stamp !== undefined && this.#times.get(topic) === stamp.time
  }

  hasTopic(topic: string): boolean {
    return this.#times.has(topic)
  }
}

export class RetainedLedger {
  /** Deletions, and changes of two-way topics, that the remote broker has not confirmed. */
  readonly unconfirmed = new Changes()
  /** Values that the remote broker refused or disconnected for. Sending them after every reconnect would repeat that. */
  readonly refused = new Changes()
  /** Imported values that the remote broker lost together with the bridge's session. Their absence there is not a deletion. */
  readonly lostRemotely = new Changes()
  /** True until the backlog from before this driver has been sent. Its changes are not in `unconfirmed`. */
  hasUnknownBacklog: boolean
  /** True from a connection that found no session on the remote broker until a reconciliation has finished. */
  isRemoteStateLost = false
  /** Number of consecutive connections that ended while values were being sent again. */
  interruptedResends = 0
  /** The URL of the latest connection. */
  #url: string | undefined
  /** Wall time at which the latest connection to each URL ended. */
  readonly #leftAtMs = new Map<string, number>()
  /** True once another URL has turned out not to have the bridge's session. */
  #hasSeparateBrokers = false
  /** Values that were in flight once when the remote broker closed the connection. */
  readonly #suspected = new Changes()
  readonly #topics: TopicMap
  readonly #bridgeId: string
  readonly #context: DriverContext

  constructor(topics: TopicMap, bridgeId: string, context: DriverContext) {
    this.#topics = topics
    this.#bridgeId = bridgeId
    this.#context = context
    this.hasUnknownBacklog = context.backlog().messages > 0
  }

  /** Returns the wall time after which local changes went to another broker than this one; Infinity if none did. */
  connected(url: string, isSessionPresent: boolean): number {
    const hasMoved = this.#url !== undefined && url !== this.#url
    this.#url = url
    this.isRemoteStateLost ||= hasMoved
    this.#hasSeparateBrokers ||= hasMoved && !isSessionPresent
    return (hasMoved && this.#hasSeparateBrokers ? this.#leftAtMs.get(url) : undefined) ?? Infinity
  }

  disconnected(url: string): void {
    this.#leftAtMs.set(url, this.#context.clock.wallNow())
  }

  /** Called for a retained message that enters the backlog. */
  track(change: Change): void {
    if (change.payload.length === 0 || this.#topics.isTwoWay(change.topic)) this.unconfirmed.add(change)
  }

  /** Called for a retained message that is being sent. Returns false if it must be sent without its retain flag. */
  mayRetain(message: ConnectorMessage): boolean {
    const isSuperseded = this.isSuperseded(message)
    if (isSuperseded) this.unconfirmed.delete(message)
    else if (!hasResyncMark(message.properties)) this.track(message)
    return !isSuperseded
  }

  /** True if the message repeats a value of a two-way topic. It must not outlast its connection, as the remote value may then change. */
  isConnectionBound({ retain, topic, properties }: ConnectorMessage): boolean {
    if (!retain || this.interruptedResends >= INTERRUPTED_RESENDS_MAX) return false
    return hasResyncMark(properties) && this.#topics.isTwoWay(topic)
  }

  confirm(message: ConnectorMessage): void {
    for (const record of [this.unconfirmed, this.refused, this.#suspected]) record.delete(message)
  }

  fail(message: ConnectorMessage, { outcome }: SendFailure): void {
    if (outcome === 'reject' || outcome === 'refused') this.refused.add(message)
    else if (outcome === 'suspect' && !this.isConnectionBound(message))
      (this.#suspected.has(message) ? this.refused : this.#suspected).add(message)
  }

  entryOf(topic: string): RetainedEntry | undefined {
    return this.#context.broker.retained.entryOf(topic)
  }

  /** True if this bridge was the last that the message crossed. */
  isOwn(message: Pick<Publication, 'topic' | 'properties'>): boolean {
    return lastBridgeOf(message) === this.#bridgeId
  }

  mayExport(entry: RetainedEntry, relay: boolean | undefined): boolean {
    return mayBridge(this.#bridgeId, relay, entry)
  }

  isCurrent({ topic, stamp }: ConnectorMessage): boolean {
    return stamp !== undefined && this.entryOf(topic)?.stamp.time === stamp.time
  }

  /** True if a value from the remote broker has replaced this outbound one. */
  isSuperseded({ topic, stamp }: ConnectorMessage): boolean {
    if (stamp === undefined || !this.#topics.isTwoWay(topic)) return false
    const entry = this.entryOf(topic)
    return entry !== undefined && entry.stamp.time > stamp.time && this.isOwn(entry)
  }
}
