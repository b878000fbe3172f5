import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeOwnership } from '../../../coordination/records/session-record.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import { isInProcessId } from '../../../core/in-process.ts'
import type { NewSubscription, RemovalRefusal } from '../../../core/ports/operator/client-control.ts'
import type { ClientEvent } from '../../../core/ports/operator/client-events.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { SessionOwnership } from '../../../core/ports/session-ownership.ts'
import { levelsMatch } from '../../../core/topic.ts'
import { RELEASED } from '../../../core/user-binding.ts'
import type { Session } from '../../mqtt/session/session.ts'
import type { SessionRegistry } from '../../mqtt/session/session-registry.ts'
import { storedFilter } from '../../mqtt/subscribing/grant-subscription.ts'
import { Listings } from './listings.ts'
import type { Page } from '../../../core/ports/operator/page.ts'
import type { BrokerPorts } from '../broker-ports.ts'
import type {
  ClientControl,
  RemovalCounts,
  SessionRemoval,
  TopicSubscriber,
} from '../../schemas/admin/node-control.ts'

interface OperatorClientsContext extends Pick<BrokerPorts, 'random' | 'coordinationStore'> {
  readonly nodeId: NodeId
  readonly cluster: string
  readonly sessions: SessionRegistry
  readonly ownership: Pick<SessionOwnership, 'bind'>
  readonly events: { record(event: ClientEvent): void }
}

/** Lists the subscribers of a topic, removes sessions, releases client ids, and adds and removes subscriptions for an operator. */
export class OperatorClients implements ClientControl {
  readonly #context: OperatorClientsContext
  readonly #listings: Listings<TopicSubscriber>
  readonly #subscribing = new Map<ClientId, Promise<unknown>>()

  constructor(context: OperatorClientsContext) {
    this.#context = context
    this.#listings = new Listings(context.random)
  }

  subscribers(topic: string, limit: number): Page<TopicSubscriber> {
    return this.#listings.first(this.#matching(topic), limit)
  }

  moreSubscribers(next: string): Page<TopicSubscriber> | undefined {
    return this.#listings.more(next)
  }

  remove({ clientId, filter, dryRun }: SessionRemoval): ReturnType<ClientControl['remove']> {
    return this.#change<RemovalCounts | RemovalRefusal>(clientId, dryRun, session =>
      filter === undefined
        ? this.#delete(session, dryRun)
        : (this.#unsubscribe(session, filter, dryRun) ?? 'no-subscription'),
    )
  }

  release(clientId: ClientId): ReturnType<ClientControl['release']> {
    return this.#change(clientId, false, async ({ token, isConnected: connected }) =>
      (await this.#context.ownership.bind(clientId, token, RELEASED)) ? { connected } : 'unavailable',
    )
  }

  /** Requests for one session take turns. */
  async subscribe(wanted: NewSubscription): ReturnType<ClientControl['subscribe']> {
    const { clientId } = wanted
    while (this.#subscribing.has(clientId)) await Promise.allSettled([this.#subscribing.get(clientId)])
    const outcome = this.#change(clientId, false, session =>
      this.#context.sessions.subscribe(session, wanted),
    ).finally(() => this.#subscribing.delete(clientId))
    this.#subscribing.set(clientId, outcome)
    return outcome
  }

  /** Calls `apply` if this member owns the session and may change it, then waits for the commit. */
  async #change<Outcome>(
    clientId: ClientId,
    dryRun: boolean,
    apply: (session: Session) => Outcome | Promise<Outcome>,
  ): Promise<Outcome | RemovalRefusal | { readonly owner: NodeId }> {
    const { nodeId, cluster, coordinationStore, sessions } = this.#context
    const { held, establisher, commits } = sessions
    if (queueNameOf(clientId) !== undefined || isInProcessId(clientId)) return 'internal'
    const { entry } = await coordinationStore.get(coordinationKeys(cluster).session(clientId))
    const owner = (entry && decodeOwnership(entry))?.node ?? nodeId
    if (owner !== nodeId) return { owner }
    // A session that was restored from disk must be claimed before this incarnation changes it.
    if (!dryRun && held.mayExpire && held.isUnclaimed(clientId))
      await establisher.claimUnattended(clientId, held.expiryOf(clientId) ?? 0)
    const session = held.get(clientId)
    if (!held.mayExpire || sessions.arrivals.isStaged(clientId)) return 'unavailable'
    if (session === undefined) return 'no-session'
    if (session.departure !== undefined || !(dryRun || session.isClaimed)) return 'unavailable'
    const outcome = await apply(session)
    if (!dryRun) await new Promise<void>(resolve => commits.whenCommitted(resolve))
    return outcome
  }

  #delete(session: Session, dryRun: boolean): RemovalCounts {
    const { sessions } = this.#context
    const { clientId, isConnected: connected } = session
    const counts = { connected, subscriptions: session.subscriptions.size, queued: session.queuedCount }
    if (dryRun) return counts
    if (connected) sessions.disconnectMatching(client => client.clientId === clientId)
    sessions.held.cancelConnect(clientId)
    // A session without an expiry interval has ended with its connection.
    if (sessions.held.get(clientId) === session) sessions.held.endOwned(session, 'deleted')
    return counts
  }

  #unsubscribe(session: Session, filter: string, dryRun: boolean): RemovalCounts | undefined {
    const { clientId, isConnected: connected } = session
    const stored = storedFilter(session, filter)
    if (stored === undefined) return undefined
    if (!dryRun) {
      session.subscriptions.remove(stored)
      session.client?.pendingRetained?.unsubscribed(stored)
      session.detachedRetained?.unsubscribed(stored)
      if (!connected) session.subscriptions.pack()
      this.#context.events.record({ kind: 'unsubscribed', clientId, filter, qos: undefined })
    }
    return { connected, subscriptions: 1, queued: 0 }
  }

  /** Scans the sessions in steps. The routing index would return all matches at once, and a topic may have millions. */
  *#matching(topic: string): Generator<TopicSubscriber | undefined> {
    const levels = topic.split('/')
    for (const session of this.#context.sessions.held.values()) {
      yield undefined
      const { clientId, isConnected: connected } = session
      if (queueNameOf(clientId) !== undefined || session.departure?.isHandedOver === true) continue
      // A copy, because the subscriptions may be packed or unpacked between two pages.
      for (const [text, { filter, group, qos }] of [...session.subscriptions])
        yield levelsMatch(filter.split('/'), levels)
          ? { clientId, filter: text, qos, connected, denied: !session.mayRead(topic, group) }
          : undefined
    }
  }
}
