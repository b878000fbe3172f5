/**
 * Asks the `TopicAuthorizer` about one connection's publishes, subscriptions and will, and caches its decisions.
 *
 * On a cache miss, the handler returns `retry`, and the connection pauses at that packet. A connection therefore has one request at a time,
 * and its packets keep their order. If the service fails, the connection closes: a denial would acknowledge and discard an MQTT 3 message.
 */
import { limits } from '../../../core/limits.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type {
  AuthorizationAnswer,
  RequestingClient,
  TopicRequest,
} from '../../../core/ports/topic-authorizer.ts'
import type { QoS } from '../../../core/qos.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { reason } from '../reason-codes.ts'
import type { Session } from '../session/session.ts'
import { parseFilter } from '../session/shared-filter.ts'
import { automaticFilters } from '../subscribing/auto-subscribe.ts'
import type { ClaimingConnection } from './connect-request.ts'
import { PublishGate, type GatedConnection } from './publish-gate.ts'
import { ReadGate } from './read-gate.ts'

export const AUTHORIZATION_UNAVAILABLE = 'authorization is unavailable; try again later'

/** With a shorter `cacheMs`, rechecks and deliveries still reuse a decision for this long. */
const RECHECK_MS_MIN = 1000

type AuthorizedConnection = RequestingClient &
  GatedConnection &
  ClaimingConnection & {
    readonly session: Session | undefined
    readonly grant: Grant | undefined
    /** Serves as the current time, so that a cached decision costs no clock reading. */
    readonly lastReceivedAtMs: number
    readonly backlog: { readonly hasNormalDisconnect: boolean } | undefined
    readonly detachedInput: { discard(): void } | undefined
    readonly services: GatedConnection['services'] & Pick<MqttServices, 'access' | 'stats'>
  }

/** The decisions about one topic or filter, as sets of `variantOf` bits. */
interface CacheEntry {
  known: number
  allowed: number
  readonly expiresAtMs: number
}

export class ClientAuthorization {
  /** Present if the service decides deliveries too. */
  readonly readGate: ReadGate | undefined
  readonly #connection: AuthorizedConnection
  readonly #recheckMs: number
  #recheckAtMs: number
  #isSuperuser: boolean
  /** In order of insertion. */
  #cache = new Map<string, CacheEntry>()
  /** The decisions for the packet at which the connection is paused. Its retry must find them even if the cache does not keep them. */
  #pinned: Map<string, boolean> | undefined
  #isWaiting = false

  constructor(connection: AuthorizedConnection) {
    this.#connection = connection
    this.#isSuperuser = isSuperuser(connection)
    const { clock, access } = connection.services
    const { cacheMs = 0, checksDeliveries = false } = access.policy.authorizer ?? {}
    this.#recheckMs = Math.max(cacheMs, RECHECK_MS_MIN)
    this.#recheckAtMs = clock.now() + this.#recheckMs
    this.readGate = checksDeliveries ? this.#newReadGate() : undefined
  }

  /** True if the service is not asked about this client. */
  get isSuperuser(): boolean {
    return this.#isSuperuser
  }

  /** Returns undefined if the packet must be retried. Reading resumes when the service has answered. */
  mayPublish(topic: string, qos: QoS, retain: boolean): boolean | undefined {
    return (
      this.#cached(topic, variantOf('publish', qos, retain)) ??
      this.decide([{ action: 'publish', topic, qos, retain }])?.[0]
    )
  }

  /** Like `mayPublish`, for all the requests of one packet. */
  decide(requests: readonly TopicRequest[]): readonly boolean[] | undefined {
    const decisions = requests.map(request => this.#known(request))
    if (decisions.every(decision => decision !== undefined)) return decisions
    if (!this.#isWaiting) void this.#pauseAndAsk(requests)
    return undefined
  }

  /** Call when a PUBLISH or SUBSCRIBE will not be retried again. */
  packetHandled(): void {
    this.#pinned = undefined
  }

  /** Asks the service unless the decision is known. Does not pause the connection. */
  async ask(request: TopicRequest): Promise<AuthorizationAnswer> {
    return this.#known(request) ?? (await this.recheck(request))
  }

  /** Asks the service even if the decision is known. */
  async recheck(request: TopicRequest): Promise<AuthorizationAnswer> {
    const { access, stats } = this.#connection.services
    const { authorizer } = access.policy
    if (authorizer === undefined || this.#isSuperuser) return true
    const cache = this.#cache
    stats.authorizationChecks++
    const answer = await authorizer.authorize(this.#connection, request)
    const wasReset = cache !== this.#cache // the answer may then be outdated
    if (typeof answer !== 'boolean') stats.authorizationFailures++
    else if (authorizer.cacheMs > 0 && !wasReset && request.action !== 'receive')
      this.#remember(request, answer, authorizer.cacheMs)
    return answer
  }

  /** True if the subscriptions and the will are due for a recheck. The next one is then due after `cacheMs`. */
  takeRecheckTurn(nowMs: number): boolean {
    if (nowMs < this.#recheckAtMs) return false
    this.#recheckAtMs = nowMs + this.#recheckMs
    return true
  }

  /** Discards the cached decisions. Call after a reload, and when the client's user has changed. */
  reset(): void {
    this.#cache = new Map()
    this.#isSuperuser = isSuperuser(this.#connection)
    this.#recheckAtMs = -Infinity
    this.readGate?.expire()
  }

  #newReadGate(): ReadGate {
    const connection = this.#connection
    return new ReadGate({
      clock: connection.services.clock,
      cacheMs: this.#recheckMs,
      // The decision about a subscription without wildcards covers its topic.
      isExempt: topic =>
        this.#isSuperuser ||
        (connection.session?.subscriptions.get(topic) !== undefined &&
          !connection.session.isSuspended(topic)) ||
        automaticFilters(connection).some(text => topicMatches(parseFilter(text)?.filter ?? text, topic)),
      ask: topic => this.recheck({ action: 'receive', topic, qos: 0, retain: false }),
      onDecided() {
        if (connection.state !== 'connected') return
        connection.session?.pump()
        connection.session?.client?.pendingRetained?.pump()
      },
    })
  }

  async #pauseAndAsk(requests: readonly TopicRequest[]): Promise<void> {
    const connection = this.#connection
    const resume = PublishGate.of(connection).pause()
    this.#isWaiting = true
    const decisions = new Map<string, boolean>()
    for (const request of requests) {
      const answer = await this.ask(request)
      if (connection.isAbandoned) return
      if (typeof answer !== 'boolean') {
        connection.detachedInput?.discard()
        const withWill = connection.backlog?.hasNormalDisconnect !== true
        connection.disconnect(reason.serverBusy, AUTHORIZATION_UNAVAILABLE, { withWill, inLog: answer.fault })
        return
      }
      decisions.set(pinKeyOf(request), answer)
    }
    this.#pinned = decisions
    this.#isWaiting = false
    resume()
  }

  #known(request: TopicRequest): boolean | undefined {
    const { action, qos, retain } = request
    return (
      this.#pinned?.get(pinKeyOf(request)) ?? this.#cached(keyOf(request), variantOf(action, qos, retain))
    )
  }

  #cached(key: string, variant: number): boolean | undefined {
    if (this.#isSuperuser) return true
    const entry = this.#cache.get(key)
    if (entry === undefined || (entry.known & variant) === 0) return undefined
    return this.#connection.lastReceivedAtMs < entry.expiresAtMs ? (entry.allowed & variant) !== 0 : undefined
  }

  #remember(request: TopicRequest, isAllowed: boolean, cacheMs: number): void {
    const nowMs = Math.floor(this.#connection.services.clock.now())
    const cache = this.#cache
    const key = keyOf(request)
    if (key.length > limits.aclCacheTopicLengthMax) return
    let entry = cache.get(key)
    if (entry === undefined || entry.expiresAtMs <= nowMs) {
      cache.delete(key)
      if (cache.size >= limits.aclCacheEntriesMax) cache.delete(cache.keys().next().value as string)
      entry = { known: 0, allowed: 0, expiresAtMs: nowMs + cacheMs }
      cache.set(key, entry)
    }
    const variant = variantOf(request.action, request.qos, request.retain)
    entry.known |= variant
    entry.allowed = isAllowed ? entry.allowed | variant : entry.allowed & ~variant
  }
}

function isSuperuser({ clientId = '', username, grant, services }: AuthorizedConnection): boolean {
  const users = services.access.policy.rules?.users
  return grant?.rules === 'any' || users?.isSuperuser({ clientId, username }, grant?.rules) === true
}

/** Returns a different bit for each combination, because a decision can depend on all three values. */
function variantOf(action: TopicRequest['action'], qos: QoS, retain: boolean): number {
  return 1 << (qos + (action === 'subscribe' ? 6 : retain ? 3 : 0))
}

function keyOf({ topic, group }: TopicRequest): string {
  return group === undefined ? topic : `$share/${group}/${topic}`
}

function pinKeyOf(request: TopicRequest): string {
  return `${variantOf(request.action, request.qos, request.retain)} ${keyOf(request)}`
}
