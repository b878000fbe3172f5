/**
 * Moves the shared-subscription messages that wait in sessions to members that can take them (PROTOCOL 12.6).
 *
 * Each group has one page in progress at a time, and its sessions take turns. Invariant: a message stays in its session until the
 * `MovePlanner` has found a node for it; `OrphanedMessages` then carries it there.
 */
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { pause } from '../../../core/backoff.ts'
import type { SharedTarget } from '../../../core/ports/routing.ts'
import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes } from '../../../core/publication.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { QueuedMessage } from './delivery-queue.ts'
import type { OrphanedMessages } from './orphaned-messages.ts'
import type { Session } from './session.ts'

const PAGE_MESSAGES_MIN = 16
const PAGE_BYTES_MAX = 1024 * 1024
/** A page fills at most this part of a session's queue, so that it fits into one that is half full. */
const PAGE_QUEUE_FRACTION = 1 / 4
/** While nothing can move, the pause between attempts doubles up to this value. */
const RETRY_MS_MAX = 500

/** The waiting messages of a session that may move. */
interface Backlog {
  readonly session: Session
  /** Messages from this position on are too new. */
  readonly end: number
  /** True if the QoS 1 messages that were in flight may move too. */
  readonly includesSent: boolean
}

interface GroupBacklog extends Backlog {
  readonly target: SharedTarget
  /** Messages below this position have moved or were skipped. */
  start: number
  /** Set during the first pass, which skips the keys of members without space, so that they delay no other key. A second pass waits for them. */
  readonly skippedKeys: Set<number> | undefined
}

type MovableMessage = QueuedMessage & QueuedRecord & { readonly target: SharedTarget }
type BacklogServices = Pick<MqttServices, 'router' | 'clock' | 'options'>

export class SharedBacklogs {
  readonly #services: BacklogServices
  readonly #orphans: OrphanedMessages
  readonly #mayAct: () => boolean
  /** By group name and filter. `#moveAll` runs for each entry. */
  readonly #groups = new Map<string, Map<Session, GroupBacklog>>()

  constructor(services: BacklogServices, orphans: OrphanedMessages, mayAct: () => boolean) {
    this.#services = services
    this.#orphans = orphans
    this.#mayAct = mayAct
  }

  /** Starts to move the backlog's messages, including any that were skipped before. Returns false if it has none. */
  search(backlog: Backlog): boolean {
    let previous: SharedTarget | undefined
    const targets = new Map<string, SharedTarget>()
    for (const message of backlog.session.queue.waitingFrom(0)) {
      if (!isMovable(message, backlog) || isFor(message, previous)) continue
      previous = message.target
      targets.set(`${previous.group}/${previous.filter}`, previous)
    }
    for (const [key, target] of targets) {
      const running = this.#groups.get(key)
      const backlogs = running ?? new Map<Session, GroupBacklog>()
      backlogs.set(backlog.session, { ...backlog, target, start: 0, skippedKeys: new Set() })
      if (running === undefined) void this.#moveAll(key, backlogs)
    }
    return targets.size > 0
  }

  async #moveAll(key: string, backlogs: Map<Session, GroupBacklog>): Promise<void> {
    this.#groups.set(key, backlogs)
    let pageSize = PAGE_MESSAGES_MIN
    let retryMs = 1
    // The iteration reaches an entry again after it has been moved to the end.
    for (const [session, backlog] of backlogs) {
      backlogs.delete(session)
      const page = this.#mayTakeFrom(session) ? this.#nextPage(backlog, pageSize) : []
      if (page.length === 0) {
        const hasSkipped = (backlog.skippedKeys?.size ?? 0) > 0
        if (hasSkipped) backlogs.set(session, { ...backlog, start: 0, skippedKeys: undefined })
        continue
      }
      backlogs.set(session, backlog)
      const decided = await this.#movePage(backlog, page)
      pageSize = Math.min(limits.orphanedMessagesPerTurnMax, PAGE_MESSAGES_MIN + 2 * decided)
      retryMs = decided > 0 ? 1 : Math.min(RETRY_MS_MAX, 2 * retryMs)
      if (this.#mayAct()) await pause(this.#services.clock, retryMs)
    }
    this.#groups.delete(key)
  }

  /** A member with a free window is about to be sent its messages. */
  #mayTakeFrom(session: Session): boolean {
    if (session.isEnded || session.isDeparting || session.canTakeShared) return false
    return this.#mayAct() && !session.isTenantDeleted
  }

  #nextPage(backlog: GroupBacklog, size: number): MovableMessage[] {
    const { queueMessagesMax, queueBytesMax } = this.#services.options
    const countMax = Math.min(size, queueMessagesMax * PAGE_QUEUE_FRACTION)
    let bytesLeft = Math.min(PAGE_BYTES_MAX, queueBytesMax * PAGE_QUEUE_FRACTION)
    const page: MovableMessage[] = []
    for (const message of backlog.session.queue.waitingBetween(backlog.start, backlog.end)) {
      if (!isMovable(message, backlog) || !isFor(message, backlog.target)) continue
      bytesLeft -= queuedBytes(message.publication)
      if (page.length > 0 && (page.length >= countMax || bytesLeft < 0)) break
      page.push(message)
    }
    return page
  }

  /** Returns the number of messages that moved or need not be looked at again. */
  async #movePage(backlog: GroupBacklog, page: readonly MovableMessage[]): Promise<number> {
    const { session, target, skippedKeys } = backlog
    const publications = page.map(({ publication }) => publication)
    const decisions = await this.#services.router.moves.plan(session, target, publications, skippedKeys)
    if (!this.#mayTakeFrom(session)) return 0
    const nodes = new Map<number, NodeId>()
    for (const [index, decision] of decisions.entries())
      if (typeof decision === 'object') nodes.set(page[index]!.position, decision.nodeId)
    const end = page.at(-1)!.position + 1
    const firstWaiting = decisions.indexOf('wait')
    backlog.start = page[firstWaiting]?.position ?? end
    if (nodes.size > 0) {
      // The session may have sent some of the messages while the plan was made.
      const taken = session.queue.takeWhere(each => nodes.has(each.position) && isMovable(each, backlog), end)
      if (taken.length > 0) await this.#orphans.move(session, taken as readonly MovableMessage[], nodes)
    }
    return firstWaiting === -1 ? page.length : Math.max(firstWaiting, nodes.size)
  }
}

/** A QoS 2 message that may have been sent never moves [MQTT-4.8.2-5]. */
function isMovable(
  message: QueuedMessage,
  { session, end, includesSent }: Backlog,
): message is MovableMessage {
  const { position, target, publication, qos, duplicate } = message
  if (target === undefined || publication === undefined || position >= end) return false
  return !duplicate || (qos < 2 && includesSent && !session.isConnected)
}

function isFor({ target }: MovableMessage, other: SharedTarget | undefined): boolean {
  return target.group === other?.group && target.filter === other.filter
}
