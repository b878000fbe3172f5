/**
 * Shares stored properties only while every member can read them, because any member may have to promote this node's replica. If a member
 * of release 0.6.0 joins, they are copied back into their messages (PROTOCOL 1.15).
 */
import { pause } from '../../../core/backoff.ts'
import { supports } from '../../../core/capabilities.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { BrokerPorts } from '../broker-ports.ts'

type PropertySharingPorts = Pick<BrokerPorts, 'clock' | 'logger' | 'room' | 'journal'>

/** Copying waits while the journal has more uncommitted writes. */
const UNCOMMITTED_MAX = 100
const PAUSE_MS = 50
/** Precedes each pass over the messages. A further pass is needed only for damaged rows. */
const PASS_PAUSE_MS = 1000

export class PropertySharing {
  readonly #ports: PropertySharingPorts
  #olderMembers: readonly NodeId[] = []
  #isCopying = false
  #isStopped = false

  constructor(ports: PropertySharingPorts) {
    this.#ports = ports
  }

  /** The members that could not promote a replica of the store as it is now. */
  get unfitHosts(): readonly NodeId[] {
    return this.#ports.journal.payloads.hasProperties ? this.#olderMembers : []
  }

  /** Call after the journal has loaded, and before a link to a new member can come up. */
  setMembers(members: readonly Member[]): void {
    this.#olderMembers = members.filter(each => !supports(each, 'sharedProperties')).map(each => each.nodeId)
    this.#ports.journal.payloads.includesProperties = this.#olderMembers.length === 0
    if (this.#mustCopy() && !this.#isCopying) void this.#copyAll()
  }

  stop(): void {
    this.#isStopped = true
  }

  #mustCopy(): boolean {
    return !this.#isStopped && this.unfitHosts.length > 0
  }

  async #copyAll(): Promise<void> {
    const { clock, journal, room, logger } = this.#ports
    this.#isCopying = true
    logger.warn(
      'a member runs release 0.6.0: copying shared properties into each queued message, as far as free disk space allows',
      { event: 'storage.unsharing-payloads', members: this.#olderMembers },
    )
    const waitUntil = async (isReady: () => boolean): Promise<void> => {
      while (this.#mustCopy() && !isReady()) await pause(clock, PAUSE_MS)
    }
    while (this.#mustCopy()) {
      await pause(clock, PASS_PAUSE_MS)
      const { appended } = journal
      await waitUntil(() => journal.committed >= appended)
      const steps = journal.unshareProperties()
      do await waitUntil(() => !room.lacksHeadroom && journal.appended - journal.committed < UNCOMMITTED_MAX)
      while (this.#mustCopy() && (await steps.next()).done !== true)
    }
    this.#isCopying = false
    if (!journal.payloads.hasProperties)
      logger.info('no queued message shares its properties any more', { event: 'storage.payloads-unshared' })
  }
}
