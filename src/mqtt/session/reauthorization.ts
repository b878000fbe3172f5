/** Applies changed users and ACLs to the node's sessions, wills and connections. */
import { pause } from '../../../core/backoff.ts'
import { runSlice } from '../../../core/collections/run-slice.ts'
import type { UserListener, UsersChange } from '../../../core/ports/access-policy.ts'
import { TokenKey } from '../../../core/token-key.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import { isStillAuthenticated, userFaultOf } from '../connection/credential-check.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PublishIngress } from '../publish-ingress.ts'
import { sources } from '../publish-origin.ts'
import { reason } from '../reason-codes.ts'
import { sendPendingRetained } from '../subscribing/auto-subscribe.ts'
import { ServiceRechecks } from './service-rechecks.ts'
import type { Session } from './session.ts'
import { isRemovedFileUser } from './stored-login.ts'
import { PublishThrottle } from '../connection/publish-throttle.ts'
import type { SessionComponents } from './session-components.ts'

type Services = Pick<MqttServices, 'clock' | 'queues' | 'access'> & {
  readonly ingress: Pick<PublishIngress, 'targetOf'>
}

interface Components extends SessionComponents {
  readonly connections: ReadonlySet<ClientConnection>
  /** Passes the shared-subscription messages that the session may no longer read to other members of their groups. */
  redistributeDenied(session: Session): void
}

/** The changes that wait for the next scan. */
interface PendingChanges {
  isAll: boolean
  readonly changed: Set<string>
  readonly deleted: Set<string>
}

const SCAN_INTERVAL_MS = 100
const SLICE_MS = 10
const SESSIONS_PER_SWEEP = 5000
/** One key can have signed the tokens of a whole fleet, which would otherwise ask its issuer for new ones all at once. */
const KEY_DISCONNECTS_PER_SECOND = 1000
/** The key revision of a node without `auth.jwt`. */
const NO_KEYS = 'none'

export class Reauthorization implements UserListener {
  readonly #services: Services
  readonly #components: Components
  readonly #unwatch: (() => void) | undefined
  readonly #serviceRechecks: ServiceRechecks
  /** The `TrustedKeys.revision` that has been applied to all connections; undefined while some wait to be disconnected. */
  #keyRevision: string | undefined = NO_KEYS
  #pending: PendingChanges | undefined
  #lastScan: Promise<void> = Promise.resolve()
  #nextScanMs = -Infinity
  #isStopped = false

  constructor(services: Services, components: Components) {
    this.#services = services
    this.#components = components
    this.#unwatch = services.access.policy.rules?.users?.watch(this)
    this.#serviceRechecks = new ServiceRechecks(services.clock, {
      connections: components.connections,
      onSubscriptionsChanged: session => this.#reassign(session),
      discardWill: session => this.#discardWill(session),
    })
  }

  /** Rechecks everything in one turn, so that a reload is atomic. Returns the number of clients disconnected. */
  all(): number {
    const { held, connections } = this.#components
    for (const session of held.loaded.values()) session.reauthorize()
    for (const session of held.loaded.values()) this.#reassign(session)
    this.#discardWillsOfRemovedUsers()
    const refused = [...connections].filter(connection => !this.#recheck(connection))
    return refused.length + this.#disconnectUntrusted()
  }

  /** Applies the changes that come without notice: those of a key set, and of the authorization service. Call every second. */
  poll(): void {
    const { tokenKeys, authorizer } = this.#services.access.policy
    if ((tokenKeys?.revision() ?? NO_KEYS) !== this.#keyRevision) this.#disconnectUntrusted()
    if (authorizer !== undefined) this.#serviceRechecks.tick()
  }

  onUsersChanged({ changed, deleted }: UsersChange): Promise<void> {
    const pending = (this.#pending ??= this.#scheduleScan())
    if (changed === 'all') pending.isAll = true
    else for (const name of changed) pending.changed.add(name)
    for (const name of deleted) pending.deleted.add(name)
    return this.#lastScan
  }

  *usernames(): Iterable<string> {
    const { held, connections } = this.#components
    for (const { rights } of held.loaded.values()) if (rights.username) yield rights.username
    for (const { session, claimedUsername } of connections)
      if (session === undefined && claimedUsername) yield claimedUsername
  }

  /** Works off `HeldSessions.unsettled`. Call every second while sessions may expire. */
  sweep(): void {
    runSlice(this.#components.held.unsettled.values(), SESSIONS_PER_SWEEP, session => this.#settle(session))
  }

  stop(): void {
    this.#isStopped = true
    this.#unwatch?.()
  }

  #scheduleScan(): PendingChanges {
    const { clock } = this.#services
    const pending = { isAll: false, changed: new Set<string>(), deleted: new Set<string>() }
    this.#lastScan = this.#lastScan.then(async () => {
      await pause(clock, Math.max(0, this.#nextScanMs - clock.now()))
      this.#pending = undefined
      await this.#scan(pending)
      this.#nextScanMs = clock.now() + SCAN_INTERVAL_MS
    })
    return pending
  }

  /** Rights change first, so that neither a disconnect nor the end of a session publishes a will that is now denied. */
  async #scan({ isAll, changed, deleted }: PendingChanges): Promise<void> {
    const { held, connections } = this.#components
    const sessions: Session[] = []
    await this.#inSlices(held.values(), session => {
      if (!isAll && !changed.has(session.rights.username ?? '')) return
      session.reauthorize()
      sessions.push(session)
    })
    await this.#inSlices(connections, connection => {
      if (isAll || changed.has(connection.username ?? '')) this.#recheck(connection)
    })
    await this.#inSlices(sessions, session => {
      if (held.get(session.clientId) !== session) return
      this.#reassign(session)
      if (session.disconnectedAtMs !== undefined && session.departure === undefined)
        this.#discardDeniedWill(session)
      if (held.mayExpire) this.#settle(session, deleted.has(session.rights.username ?? ''))
      else if (session.rights.isStampUnsaved || session.standing === 'deleted') held.unsettled.add(session)
    })
  }

  /** Ends the offline session of a deleted user, or stores a new identity stamp. A departing session is left to its next owner. */
  #settle(session: Session, sawDeletion = false): void {
    const { held } = this.#components
    held.unsettled.delete(session)
    if (held.get(session.clientId) !== session || session.departure !== undefined) return
    if (session.disconnectedAtMs !== undefined && (sawDeletion || session.standing === 'deleted')) {
      session.reauthorize() // denies its will
      held.endOwned(session, 'deleted')
    } else if (session.rights.isStampUnsaved) {
      session.rights.isStampUnsaved = false
      session.saveRecord()
    }
  }

  /**
   * Gives other clients the messages of shared subscriptions and queues that the session has lost, and resumes queues that it has regained.
   */
  #reassign(session: Session): void {
    this.#components.redistributeDenied(session)
    if (session.isConnected && session.isClient) this.#services.queues?.subscriptionsChanged(session.clientId)
  }

  async #inSlices<Item>(items: Iterable<Item>, visit: (item: Item) => void): Promise<void> {
    const { clock } = this.#services
    let endMs = clock.now() + SLICE_MS
    for (const item of items) {
      if (this.#isStopped) return
      visit(item)
      if (clock.now() < endMs) continue
      await pause(clock, 0)
      endMs = clock.now() + SLICE_MS
    }
  }

  /** Returns false if the client was disconnected. */
  #recheck(connection: ClientConnection): boolean {
    const { session } = connection
    if (connection.tenant !== undefined && connection.state === 'connected')
      connection.throttle = PublishThrottle.of(connection, connection.throttle)
    connection.authorization?.reset()
    if (session !== undefined) this.#discardDeniedWill(session)
    const isCurrent = session === undefined || session.standing === 'current'
    const isPaced =
      connection.grant?.proof instanceof TokenKey && connection.stream.certificate?.fault === undefined
    if (
      !isCurrent ||
      !(isPaced || isStillAuthenticated(connection)) ||
      userFaultOf(connection) !== undefined
    ) {
      connection.disconnect(
        reason.notAuthorized,
        'the user was removed, or its credentials are no longer valid',
      )
      return false
    }
    if (session === undefined || connection.state !== 'connected') return true
    // Batched output was authorized under the old rights and cannot be filtered, so it must not outlast the change (PROTOCOL 15.19).
    // A persistent session retransmits the messages that the client may still read.
    if (session.rights.isLimited && !connection.trySendOutput()) {
      connection.abort('unavailable', 'the ACL changed while the suspended node was withholding output')
      return false
    }
    sendPendingRetained(connection, session)
    return true
  }

  /** Disconnects some of the clients whose token's key is no longer trusted, and returns their number. */
  #disconnectUntrusted(): number {
    const trusted = new Set<TokenKey>()
    let count = 0
    for (const connection of this.#components.connections) {
      const key = connection.grant?.proof
      if (!(key instanceof TokenKey) || trusted.has(key) || connection.state === 'closed') continue
      if (isStillAuthenticated(connection)) {
        trusted.add(key)
        continue
      }
      // The will is discarded, because the key may have leaked and the token may be forged.
      connection.disconnect(reason.notAuthorized, 'the key of the token is no longer trusted', {
        withWill: false,
      })
      if (++count === KEY_DISCONNECTS_PER_SECOND) break
    }
    const isDone = count < KEY_DISCONNECTS_PER_SECOND
    this.#keyRevision = isDone ? (this.#services.access.policy.tokenKeys?.revision() ?? NO_KEYS) : undefined
    return count
  }

  #discardWillsOfRemovedUsers(): void {
    const { policy } = this.#services.access
    for (const session of this.#components.held.loaded.values()) {
      if (session.will === undefined || session.departure !== undefined) continue
      if (isRemovedFileUser(policy, session.rights.username, session.will.login)) this.#discardWill(session)
    }
  }

  #discardWill(session: Session): void {
    if (session.will !== undefined) this.#components.wills.report(session, 'cancelled')
  }

  #discardDeniedWill(session: Session): void {
    if (session.will === undefined) return
    const { topic, qos, retain } = session.will.publication
    const target = this.#services.ingress.targetOf({ source: sources.will }, topic)
    if (!session.rights.mayWrite(target, qos, retain)) this.#discardWill(session)
  }
}
