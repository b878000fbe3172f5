/**
 * Checks the sessions that hold shared-subscription messages. It marks the members that make no progress as stalled (PROTOCOL 12.5), and
 * reports messages that have waited for a whole check interval to `SharedBacklogs`.
 *
 * Time without progress is counted in checks, so that a pause or suspension of this node does not count against its clients.
 */
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { HeldSessions } from './held-sessions.ts'
import type { OrphanedMessages } from './orphaned-messages.ts'
import type { SessionClient } from './session-client.ts'
import type { Session } from './session.ts'
import { SharedBacklogs } from './shared-backlogs.ts'
import { ClientWarning } from '../client-warning.ts'

const CHECK_INTERVAL_MS = 500
/** Finding a backlog reads all messages that wait in memory, so a queue with many of them is searched less often. */
const SEARCH_PAUSE_MS_PER_MESSAGE = 0.5
const SEARCH_PAUSE_MS_MAX = 5000
/** Applied to an extended stall timeout at each check that finds an acknowledgement. It halves in 35 s for a member that is fast again. */
const STALL_TIMEOUT_DECAY = 0.99

interface MemberState {
  /** Time connected without progress. It continues after a reconnect, so that a member that keeps crashing stalls too. */
  stuckMs: number
  searchPauseMs: number
  /** The client's unread output at the previous check. */
  unreadBytes: number
  /** The queue's next position at the previous check. */
  nextPosition: number
}

export class SharedMemberMonitor {
  readonly #services: MqttServices
  readonly #held: HeldSessions
  readonly #mayAct: () => boolean
  readonly #backlogs: SharedBacklogs
  readonly #members = new Map<Session, MemberState>()
  /** The stall timeouts under a keyed strategy. Unlike a `MemberState`, they outlast an empty queue. */
  readonly #keyedStallMs = new WeakMap<Session, number>()
  readonly #stallLog: ClientWarning
  readonly #timer: Timer
  /** Time since the node began to serve or resumed. Before that, a disconnected member had no chance to return. */
  #servingMs = 0

  /** `mayAct` must be false while the node is suspended or stopped, and while its stored sessions may be stale. */
  constructor(services: MqttServices, held: HeldSessions, orphans: OrphanedMessages, mayAct: () => boolean) {
    this.#services = services
    this.#held = held
    this.#mayAct = mayAct
    this.#backlogs = new SharedBacklogs(services, orphans, mayAct)
    this.#stallLog = new ClientWarning(
      services,
      'a member of a shared subscription has stopped acknowledging or reading; other members get its messages until it recovers',
      { event: 'client.stalled' },
    )
    this.#timer = services.clock.repeat(CHECK_INTERVAL_MS, () => this.#checkAll())
  }

  stop(): void {
    this.#timer.cancel()
  }

  #checkAll(): void {
    const { sharedRecipients } = this.#services
    this.#servingMs = this.#mayAct() ? this.#servingMs + CHECK_INTERVAL_MS : 0
    if (this.#servingMs === 0) return
    for (const clientId of sharedRecipients) {
      const session = this.#held.loaded.get(clientId)
      if (session === undefined || this.#members.has(session)) continue
      this.#members.set(session, {
        stuckMs: 0,
        searchPauseMs: 0,
        unreadBytes: 0,
        nextPosition: 0,
      })
    }
    sharedRecipients.clear()
    for (const [session, state] of this.#members) {
      if (session.isEnded || !this.#check(session, state)) this.#members.delete(session)
    }
  }

  /** Returns false if the session needs no further check until it gets another shared-subscription message. */
  #check(session: Session, state: MemberState): boolean {
    const { client, queue } = session
    if (client !== undefined) this.#checkProgress(session, client, state)
    if (queue.size === 0) return (client?.unreadBytes ?? 0) > 0 || isHeld(session)
    const end = state.nextPosition
    state.nextPosition = queue.nextPosition
    state.searchPauseMs -= CHECK_INTERVAL_MS
    const offlineMs = this.#services.timeline.now() - (session.disconnectedAtMs ?? Infinity)
    const isGraceOver = Math.min(offlineMs, this.#servingMs) > limits.sharedGraceMs
    // The unsent messages of a key must not overtake those in flight.
    const keepsKeys = client === undefined && !isGraceOver && this.#services.router.moves.isKeyed
    if (end === 0 || state.searchPauseMs > 0 || keepsKeys) return true
    const inMemoryCount = queue.waitingCount - queue.storedCount
    state.searchPauseMs = Math.min(SEARCH_PAUSE_MS_MAX, inMemoryCount * SEARCH_PAUSE_MS_PER_MESSAGE)
    const hasBacklog = this.#backlogs.search({ session, end, includesSent: isGraceOver })
    return hasBacklog || !isGraceOver || end < queue.nextPosition
  }

  #checkProgress(session: Session, client: SessionClient, state: MemberState): void {
    const { queue } = session
    const { unreadBytes = 0 } = client
    const awaitsAcknowledgement = queue.size > queue.waitingCount
    const isReading = unreadBytes === 0 || unreadBytes < state.unreadBytes
    const hasProgressed = queue.hasProgressed || (!awaitsAcknowledgement && isReading && !isHeld(session))
    const { isKeyed } = this.#services.router.moves
    if (isKeyed && queue.hasProgressed) this.#adaptStallTimeout(session, state.stuckMs)
    queue.hasProgressed = false
    state.unreadBytes = unreadBytes
    state.stuckMs = hasProgressed ? 0 : state.stuckMs + CHECK_INTERVAL_MS
    const extendedMs =
      this.#keyedStallMs.get(session) ?? (awaitsAcknowledgement ? limits.sharedKeyedFirstStallMs : 0)
    const stallMs = isKeyed ? Math.max(limits.sharedKeyedStallMs, extendedMs) : limits.sharedStallMs
    // Other nodes must learn of congestion before QoS 0 messages are dropped, because those cannot be refused.
    const isStalled = state.stuckMs > stallMs || (session.isCongested && !awaitsAcknowledgement)
    if (isStalled === session.isStalled) return
    client.isStalled = isStalled
    session.subscriptions.refreshGroups()
    if (isStalled && session.subscriptions.hasShared && !isHeld(session))
      this.#stallLog.note(session.clientId)
  }

  /** Allows a member twice the time that its acknowledgement took, so that a slow member keeps its keys. */
  #adaptStallTimeout(session: Session, waitedMs: number): void {
    const decayedMs = (this.#keyedStallMs.get(session) ?? 0) * STALL_TIMEOUT_DECAY
    this.#keyedStallMs.set(session, Math.min(limits.sharedKeyedStallMsMax, Math.max(decayedMs, 2 * waitedMs)))
  }
}

/** True while the session holds back new messages for those of a previous owner (PROTOCOL 5.8). Its client is then not at fault. */
function isHeld({ queue }: Session): boolean {
  return queue.holdFrom < Infinity
}
