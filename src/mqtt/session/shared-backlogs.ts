/**
 * Moves the shared-subscription messages that wait in sessions to members that can take them (PROTOCOL 12.6).
 *
 * Each group has one page in progress at a time, and its sessions take turns. Invariant: a message stays in its session until the
 * `MovePlanner` has found a node for it; `OrphanedMessages` then carries it there.
 */
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { pause } from '../../../core/backoff.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { BacklogPass, groupsIn, type Backlog } from './backlog-pass.ts'
import type { OrphanedMessages } from './orphaned-messages.ts'
import type { Session } from './session.ts'
import type { SharedMessage } from './shared-messages.ts'

const PAGE_MESSAGES_MIN = 16
/** While nothing can move, the pause between attempts doubles up to this value. */
const RETRY_MS_MAX = 500

type BacklogServices = Pick<MqttServices, 'router' | 'clock' | 'options' | 'journal'>

export class SharedBacklogs {
  readonly #services: BacklogServices
  readonly #orphans: OrphanedMessages
  readonly #mayAct: () => boolean
  /** The passes in progress, by `groupKey`. `#moveAll` runs for each entry. */
  readonly #groups = new Map<string, Map<Session, BacklogPass>>()
  /** The passes of each session's latest search, by `groupKey`. */
  readonly #latest = new WeakMap<Session, ReadonlyMap<string, BacklogPass>>()

  constructor(services: BacklogServices, orphans: OrphanedMessages, mayAct: () => boolean) {
    this.#services = services
    this.#orphans = orphans
    this.#mayAct = mayAct
  }

  /** Starts or continues to move the backlog's messages. Returns false if it has none. */
  search(backlog: Backlog): boolean {
    const { session } = backlog
    const passes = new Map<string, BacklogPass>()
    for (const [key, group] of groupsIn(backlog)) {
      const earlier = this.#latest.get(session)?.get(key)
      const pass =
        earlier?.extend(backlog) === true ? earlier : new BacklogPass(backlog, group, this.#services)
      passes.set(key, pass)
      const running = this.#groups.get(key)
      if (running === undefined) void this.#moveAll(key, new Map([[session, pass]]))
      else running.set(session, pass)
    }
    if (passes.size > 0) this.#latest.set(session, passes)
    else this.#latest.delete(session)
    return passes.size > 0
  }

  async #moveAll(key: string, passes: Map<Session, BacklogPass>): Promise<void> {
    this.#groups.set(key, passes)
    let pageSize = PAGE_MESSAGES_MIN
    let retryMs = 1
    // The iteration reaches an entry again after it has been moved to the end.
    for (const [session, pass] of passes) {
      passes.delete(session)
      const page = this.#mayTakeFrom(pass) ? await pass.nextPage(pageSize) : undefined
      if (page === undefined) continue
      if (!passes.has(session)) passes.set(session, pass)
      const decided = page.length === 0 ? pageSize : await this.#movePage(pass, page)
      pageSize = Math.min(limits.orphanedPageMessagesMax, PAGE_MESSAGES_MIN + 2 * decided)
      retryMs = decided > 0 ? 1 : Math.min(RETRY_MS_MAX, 2 * retryMs)
      if (this.#mayAct()) await pause(this.#services.clock, retryMs)
    }
    this.#groups.delete(key)
  }

  /** A member with a free window is about to be sent its messages. The unsent messages of a key must not overtake those in flight. */
  #mayTakeFrom({ session, includesSent }: BacklogPass): boolean {
    if (session.isEnded || session.isDeparting || session.canTakeShared) return false
    if (!session.isConnected && !includesSent && this.#services.router.moves.isKeyed) return false
    return this.#mayAct() && !session.isTenantDeleted
  }

  /** Returns the number of messages that moved or need not be looked at again. */
  async #movePage(pass: BacklogPass, page: readonly SharedMessage[]): Promise<number> {
    const { session, target, skippedKeys } = pass
    const publications = page.map(({ publication }) => publication)
    const decisions = await this.#services.router.moves.plan(session, target, publications, skippedKeys)
    if (!this.#mayTakeFrom(pass)) return 0
    const nodes = new Map<number, NodeId>()
    for (const [index, decision] of decisions.entries())
      if (typeof decision === 'object') nodes.set(page[index]!.position, decision.nodeId)
    const firstWaiting = decisions.indexOf('wait')
    const chosen = page.filter(({ position }) => nodes.has(position))
    const taken = pass.take(chosen, page[firstWaiting]?.position ?? page.at(-1)!.position + 1)
    if (taken.length > 0) await this.#orphans.move(session, taken, nodes)
    return firstWaiting === -1 ? page.length : Math.max(firstWaiting, nodes.size)
  }
}
