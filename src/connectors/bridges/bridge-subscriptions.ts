/** Subscribes to a bridge's inbound topics. A filter that the remote broker refuses is retried later, and affects no other topic. */
import type { Timer } from '../../../core/ports/clock.ts'
import type { DriverContext, SenderStatus } from '../../../core/ports/connectors.ts'
import { isSharedFilter, levelsMatch } from '../../../core/topic.ts'
import { describeReason, reason } from '../../mqtt/reason-codes.ts'
import type { RemoteClient } from './remote-client.ts'
import { RemoteError } from './remote-error.ts'
import type { Mapping } from './topic-map.ts'

const RETRY_MS = 30_000
/** Some brokers refuse a subscription by closing the connection. A filter counts as refused after this many such closes in a row. */
const DISCONNECTS_MAX = 3
/** The first retry of such a filter is early, since a bad network looks the same. Each one may interrupt the other topics. */
const BACKOFF_MS_MIN = 2000
const BACKOFF_MS_MAX = 600_000

interface Refusal {
  readonly text: string
  readonly atMs: number
  /** `Clock.now` time before which the filter is not tried, even on a new connection. */
  readonly retryAtMs: number
  /** True for a reason code in SUBACK. */
  readonly isCertain: boolean
}

export class BridgeSubscriptions {
  readonly #mappings: readonly Mapping[]
  readonly #isVersion5: boolean
  readonly #context: DriverContext
  readonly #refusals = new Map<string, Refusal>()
  readonly #disconnects = new Map<string, number>()
  /** For each URL, the removed filters that its session may still have, with the number of attempts to unsubscribe. */
  readonly #removed = new Map<string, Map<string, number>>()
  #retryTimer: Timer | undefined

  constructor(mappings: readonly Mapping[], isVersion5: boolean, context: DriverContext) {
    this.#mappings = mappings
    this.#isVersion5 = isVersion5
    this.#context = context
  }

  /** Describes a subscription that is currently refused. */
  get refusal(): SenderStatus['lastError'] {
    const [first] = this.#refusals.values()
    return first && { text: first.text, atMs: first.atMs }
  }

  get areAllRefused(): boolean {
    return this.#mappings.length > 0 && this.#mappings.every(({ filter }) => this.#refusals.has(filter))
  }

  has(filter: string): boolean {
    return this.#mappings.some(mapping => mapping.filter === filter) && !this.#refusals.has(filter)
  }

  /** Says whether the remote topic is received, because a filter that matches it has not been refused. */
  accessTo(remoteTopic: string): 'granted' | 'denied' | 'unknown' {
    const levels = remoteTopic.split('/')
    const refusals = this.#mappings
      .filter(one => levelsMatch(one.levels, levels))
      .map(({ filter }) => this.#refusals.get(filter))
    if (refusals.includes(undefined)) return 'granted'
    return refusals.every(refusal => refusal?.isCertain) ? 'denied' : 'unknown'
  }

  /** Subscribes to every filter, which makes the remote broker send its retained messages. Rejects if the connection ends. */
  async subscribe(client: RemoteClient, mappings = this.#mappings): Promise<void> {
    const { clock } = this.#context
    // One SUBSCRIBE per filter, because hosted brokers limit the number of filters in a packet.
    for (const mapping of mappings)
      if ((this.#refusals.get(mapping.filter)?.retryAtMs ?? 0) <= clock.now())
        await this.#subscribeTo(client, mapping)
    this.stop()
    const refused = this.#mappings.filter(({ filter }) => this.#refusals.has(filter))
    if (refused.length === 0 || client.isClosed) return
    const delays = [...this.#refusals.values()].map(({ isCertain, retryAtMs }) =>
      isCertain ? RETRY_MS : retryAtMs - clock.now(),
    )
    // A lost connection is reported by the client's listener.
    this.#retryTimer = clock.schedule(
      Math.max(BACKOFF_MS_MIN, Math.min(...delays)),
      () => void this.subscribe(client, refused).catch(() => undefined),
    )
  }

  /**
   * Unsubscribes from the filters that only earlier definitions had. Call it after `subscribe`, so that a topic which both an old and a new
   * filter match stays subscribed throughout. Rejects if the connection ends.
   */
  async unsubscribeRemoved(client: RemoteClient, url: string): Promise<void> {
    let removed = this.#removed.get(url)
    if (removed === undefined) {
      removed = new Map(this.#context.formerRemoteFilters?.map(filter => [filter, 0]))
      for (const { filter } of this.#mappings) removed.delete(filter)
      this.#removed.set(url, removed)
    }
    if (!client.isSessionPresent) removed.clear()
    for (const [filter, attempts] of removed) {
      removed.set(filter, attempts + 1)
      // A broker that closed the connection for this filter's SUBSCRIBE may do the same for every UNSUBSCRIBE.
      if (attempts < DISCONNECTS_MAX) await client.unsubscribe(filter)
      removed.delete(filter)
    }
  }

  /** Cancels the retry on the current connection. */
  stop(): void {
    this.#retryTimer?.cancel()
  }

  async #subscribeTo(client: RemoteClient, { filter, qos }: Mapping): Promise<void> {
    const options = this.#isVersion5 ? { nl: !isSharedFilter(filter), rap: true } : {} // [MQTT-3.8.3-4]
    const wasClosed = client.isClosed
    try {
      const [code = reason.unspecifiedError] = await client.subscribe([{ topic: filter, qos, ...options }])
      this.#disconnects.delete(filter)
      if (code < reason.unspecifiedError) this.#refusals.delete(filter)
      else this.#refuse(filter, `with ${describeReason(code)}`, 0)
    } catch (error) {
      if (wasClosed || !(error instanceof RemoteError) || !error.isMessageSuspect) throw error
      const count = (this.#disconnects.get(filter) ?? 0) + 1
      this.#disconnects.set(filter, count)
      const delayMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 4 ** (count - DISCONNECTS_MAX))
      if (count >= DISCONNECTS_MAX) this.#refuse(filter, 'by closing the connection', delayMs)
      throw error
    }
  }

  #refuse(filter: string, how: string, delayMs: number): void {
    const { clock, logger } = this.#context
    const text = `the remote broker refused the subscription to ${filter} ${how}`
    if (!this.#refusals.has(filter))
      logger.warn('a subscription of a bridge was refused and will be retried; check the remote ACL', {
        event: 'bridge.subscription-refused',
        detail: text,
      })
    this.#refusals.set(filter, {
      text,
      atMs: clock.wallNow(),
      retryAtMs: clock.now() + delayMs,
      isCertain: delayMs === 0,
    })
  }
}
