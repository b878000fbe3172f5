/**
 * Keeps the journal in a layout that every member can read, because any of them may have to promote this node's replica (PROTOCOL 16.12).
 *
 * Sessions are converted to a newer format once all members support it, and back if a member of an older release joins.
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
  readonly journal: Pick<
    SessionJournal,
    'setLayout' | 'mayHaveLists' | 'watermarks' | 'appended' | 'committed'
  >
  readonly replication?: Pick<StoreReplication, 'isRequired' | 'withholdFrom'> | undefined
}

/** The conversion to a newer format is not urgent, so it does not compete with the clients that return after a start. */
const UPGRADE_DELAY_MS = 10_000
const SESSIONS_PER_SLICE = 100
const SLICE_PAUSE_MS = 20

/** A form of stored data that older releases cannot read. */
interface Format {
  readonly capability: Parameters<typeof supports>[1]
  /** Starts or stops using the format. Each step of the result converts one stored session. */
  use(isUsed: boolean): Iterator<void, void>
  mayBeStored(): boolean
  logConverted(isUsed: boolean, sessions: number): void
}

interface Conversion {
  readonly format: Format
  /** Nodes that last ran a release without the format. One that is offline stays here, since it may return unchanged. */
  readonly outdated: Set<NodeId>
  isUsed?: boolean
  /** Set until the running conversion is committed. */
  nextSlice?: Timer | undefined
}

interface MigratedSessions {
  convertWatermarks(): Iterator<void, void>
}

export class JournalUpgrade {
  readonly #ports: JournalUpgradePorts
  readonly #isPromoted: boolean
  readonly #conversions: readonly Conversion[]

  /** A promoted replica does not convert to a newer format, because its sessions are about to leave. */
  constructor(ports: JournalUpgradePorts, sessions: MigratedSessions, isPromoted: boolean) {
    this.#ports = ports
    this.#isPromoted = isPromoted
    const formats = [subscriptionLists(ports), watermarkArchive(ports, sessions)]
    this.#conversions = formats.map(format => ({ format, outdated: new Set() }))
  }

  /** Call after the journal has loaded, and before a link to a new member can come up. */
  update(
    members: readonly Pick<Member, 'nodeId' | 'journalVersion' | 'protocolLevel'>[],
    retired: Iterable<NodeId>,
  ): void {
    const known = [...retired, ...members.map(({ nodeId }) => nodeId)]
    for (const conversion of this.#conversions) {
      const { format, outdated } = conversion
      for (const nodeId of known) outdated.delete(nodeId)
      for (const member of members) if (!supports(member, format.capability)) outdated.add(member.nodeId)
      const isUsed = outdated.size === 0
      if (isUsed !== conversion.isUsed) this.#convert(conversion, isUsed)
    }
    this.#withhold()
  }

  stop(): void {
    for (const conversion of this.#conversions) cancel(conversion)
  }

  #convert(conversion: Conversion, isUsed: boolean): void {
    const { clock, journal } = this.#ports
    const { format } = conversion
    cancel(conversion)
    conversion.isUsed = isUsed
    const steps = format.use(isUsed)
    if (isUsed ? this.#isPromoted : !format.mayBeStored()) return
    let sessions = 0
    const afterCommit = (sequence: number, next: () => void): void => {
      conversion.nextSlice = clock.schedule(SLICE_PAUSE_MS, () => {
        if (journal.committed >= sequence) next()
        else afterCommit(sequence, next)
      })
    }
    const finish = (): void => {
      conversion.nextSlice = undefined
      this.#withhold()
      if (sessions > 0) format.logConverted(isUsed, sessions)
    }
    const convertSlice = (): void => {
      for (let i = 0; i < SESSIONS_PER_SLICE; i++, sessions++)
        if (steps.next().done === true) return afterCommit(journal.appended, finish)
      afterCommit(journal.appended, convertSlice)
    }
    conversion.nextSlice = clock.schedule(isUsed ? UPGRADE_DELAY_MS : SLICE_PAUSE_MS, convertSlice)
  }

  /** A required replica is never withheld, because the conversion could not commit without it. */
  #withhold(): void {
    const { replication } = this.#ports
    if (replication?.isRequired !== false) return
    const running = this.#conversions.filter(({ nextSlice }) => nextSlice !== undefined)
    replication.withholdFrom(running.flatMap(({ outdated }) => [...outdated]))
  }
}

function cancel(conversion: Conversion): void {
  conversion.nextSlice?.cancel()
  conversion.nextSlice = undefined
}

function subscriptionLists({ journal, logger }: JournalUpgradePorts): Format {
  const layoutOf = (isUsed: boolean): SubscriptionLayout => (isUsed ? 'list' : 'rows')
  return {
    capability: 'subscriptionLists',
    use: isUsed => journal.setLayout(layoutOf(isUsed)),
    mayBeStored: () => journal.mayHaveLists,
    logConverted: (isUsed, sessions) =>
      logger.info('converted the stored subscriptions', {
        event: 'storage.converted',
        layout: layoutOf(isUsed),
        sessions,
      }),
  }
}

function watermarkArchive({ journal, logger }: JournalUpgradePorts, migrated: MigratedSessions): Format {
  return {
    capability: 'watermarkArchive',
    use: isUsed => {
      journal.watermarks.isEnabled = isUsed
      return migrated.convertWatermarks()
    },
    mayBeStored: () => journal.watermarks.sessionCount > 0,
    logConverted: (archived, sessions) =>
      logger.info('converted the stored watermarks of migrated sessions', {
        event: 'storage.watermarks-converted',
        archived,
        sessions,
      }),
  }
}
