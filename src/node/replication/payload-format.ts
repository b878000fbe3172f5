/**
 * Shares stored payloads only while every member can read them, because any member may have to promote this node's replica. If a member of
 * release 0.5.0 joins, they are copied back into their messages (PROTOCOL 1.15).
 */
import { supports } from '../../../core/capabilities.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Capacity } from '../../../core/ports/capacity.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'

interface PayloadFormatPorts {
  readonly clock: Clock
  readonly logger: Logger
  readonly room: Pick<Capacity, 'lacksHeadroom'>
  readonly journal: Pick<SessionJournal, 'payloads' | 'appended' | 'committed'>
  readonly replication?: Pick<StoreReplication, 'isRequired' | 'withholdFrom'> | undefined
}

const MESSAGES_PER_SLICE = 100
/** A slice also ends when the store's write budget is spent, so this limits the conversion to about 40 MiB per second. */
const SLICE_PAUSE_MS = 50

export class PayloadFormat {
  readonly #ports: PayloadFormatPorts
  /** Nodes that last ran a release without shared payloads. One that is offline stays here, since it may return unchanged. */
  readonly #outdated = new Set<NodeId>()
  #isShared: boolean | undefined
  /** Set until the running conversion is committed. */
  #timer: Timer | undefined

  constructor(ports: PayloadFormatPorts) {
    this.#ports = ports
  }

  get hasOutdatedNodes(): boolean {
    return this.#outdated.size > 0
  }

  /** Call after the journal has loaded, and before a link to a new member can come up. */
  update(members: readonly Pick<Member, 'nodeId' | 'protocolLevel'>[], retired: Iterable<NodeId>): void {
    for (const nodeId of retired) this.#outdated.delete(nodeId)
    for (const member of members) {
      if (supports(member, 'sharedPayloads')) this.#outdated.delete(member.nodeId)
      else this.#outdated.add(member.nodeId)
    }
    const isShared = !this.hasOutdatedNodes
    if (isShared !== this.#isShared) this.#switchTo(isShared)
    this.#withhold()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #switchTo(isShared: boolean): void {
    const { clock, journal, logger } = this.#ports
    this.stop()
    this.#isShared = isShared
    journal.payloads.setEnabled(isShared)
    if (isShared || journal.payloads.count === 0) return
    logger.warn(
      'a member runs release 0.5.0: copying the shared payloads into each queued message, as far as free disk space allows',
      {
        event: 'storage.unsharing-payloads',
        members: [...this.#outdated],
      },
    )
    const slices = this.#unshare()
    this.#timer = clock.repeat(SLICE_PAUSE_MS, () => {
      if (slices.next().done !== true) return
      this.stop()
      this.#withhold()
    })
  }

  /** Yields between slices. */
  *#unshare(): Generator<void, void> {
    const { journal, room, logger } = this.#ports
    let messages = 0
    for (const step of journal.payloads.unshare()) {
      if (step === 'wait' || ++messages % MESSAGES_PER_SLICE === 0) yield
      while (room.lacksHeadroom && journal.payloads.count > 0) yield
    }
    const { appended } = journal
    while (journal.committed < appended) yield
    logger.info('copied the shared payloads into their queued messages', {
      event: 'storage.payloads-unshared',
      messages,
    })
  }

  /** A required replica is never withheld, because the conversion could not commit without it. */
  #withhold(): void {
    const { replication } = this.#ports
    if (replication?.isRequired === false)
      replication.withholdFrom(this.#timer === undefined ? [] : [...this.#outdated])
  }
}
