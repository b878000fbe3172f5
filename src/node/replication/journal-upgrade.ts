/**
 * Keeps the journal in a layout that every member can read, because any of them may have to promote this node's replica (PROTOCOL 16.12).
 *
 * Subscriptions are converted to lists once all members support those, and back if a member of an older release joins.
 */
import { supports } from '../../../core/capabilities.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { SessionJournal, SubscriptionLayout } from '../../../core/ports/storage/session-journal.ts'

interface JournalUpgradePorts {
  readonly clock: Clock
  readonly logger: Logger
  readonly journal: Pick<SessionJournal, 'setLayout' | 'mayHaveLists' | 'appended' | 'committed'>
  readonly replication?: Pick<StoreReplication, 'isRequired' | 'withholdFrom'> | undefined
}

/** The conversion to lists is not urgent, so it does not compete with the clients that return after a start. */
const UPGRADE_DELAY_MS = 10_000
const SESSIONS_PER_SLICE = 100
const SLICE_PAUSE_MS = 20

export class JournalUpgrade {
  readonly #ports: JournalUpgradePorts
  readonly #isPromoted: boolean
  /** Nodes that last ran an older release. One that is offline stays here, since it may return unchanged. */
  readonly #outdated = new Set<NodeId>()
  #layout: SubscriptionLayout | undefined
  /** Set until the running conversion is committed. */
  #nextSlice: Timer | undefined

  /** A promoted replica does not convert to lists, because its sessions are about to leave. */
  constructor(ports: JournalUpgradePorts, isPromoted: boolean) {
    this.#ports = ports
    this.#isPromoted = isPromoted
  }

  /** Call after the journal has loaded, and before a link to a new member can come up. */
  update(members: readonly Pick<Member, 'nodeId' | 'journalVersion'>[], retired: Iterable<NodeId>): void {
    for (const nodeId of retired) this.#outdated.delete(nodeId)
    for (const { nodeId } of members) this.#outdated.delete(nodeId)
    for (const member of members)
      if (!supports(member, 'subscriptionLists')) this.#outdated.add(member.nodeId)
    const layout = this.#outdated.size === 0 ? 'list' : 'rows'
    if (layout !== this.#layout) this.#convert(layout)
    this.#withhold()
  }

  stop(): void {
    this.#nextSlice?.cancel()
    this.#nextSlice = undefined
  }

  #convert(layout: SubscriptionLayout): void {
    const { clock, journal, logger } = this.#ports
    this.stop()
    this.#layout = layout
    const conversion = journal.setLayout(layout)
    if (layout === 'list' ? this.#isPromoted : !journal.mayHaveLists) return
    let sessions = 0
    const finish = (): void => {
      this.#nextSlice = undefined
      this.#withhold()
      if (sessions > 0)
        logger.info('converted the stored subscriptions', { event: 'storage.converted', layout, sessions })
    }
    const convertSlice = (): void => {
      for (let i = 0; i < SESSIONS_PER_SLICE; i++, sessions++)
        if (conversion.next().done === true) return this.#afterCommit(journal.appended, finish)
      this.#afterCommit(journal.appended, convertSlice)
    }
    this.#nextSlice = clock.schedule(layout === 'list' ? UPGRADE_DELAY_MS : SLICE_PAUSE_MS, convertSlice)
  }

  #afterCommit(sequence: number, next: () => void): void {
    this.#nextSlice = this.#ports.clock.schedule(SLICE_PAUSE_MS, () => {
      if (this.#ports.journal.committed >= sequence) next()
      else this.#afterCommit(sequence, next)
    })
  }

  /** A required replica is never withheld, because the conversion could not commit without it. */
  #withhold(): void {
    const { replication } = this.#ports
    if (replication?.isRequired === false)
      replication.withholdFrom(this.#nextSlice === undefined ? [] : [...this.#outdated])
  }
}
