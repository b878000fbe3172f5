import type { Backlog, DiskShare } from '../../core/disk-share.ts'
import type { Capacity } from '../../core/ports/capacity.ts'
import type { Acceptance, HoldFilters } from '../../core/ports/routing.ts'
import type { WebhookBacklog } from './webhook-backlog.ts'

export type LimitCapacity = Pick<Capacity, 'isFull' | 'isDiskDepleted'>

/** The excess for wills and presence events, which cannot be refused. */
const EXCESS_BYTES = 16 * 1024 * 1024
const ANY_TOPIC: HoldFilters = []

/** Keeps a webhook's backlog within its share of the disk. There, publishers are paused and then refused (PROTOCOL 1.17). */
export class BacklogLimit implements Backlog {
  readonly backlogName: string
  readonly #backlog: Pick<WebhookBacklog, 'bytes'>
  readonly #diskShare: DiskShare
  readonly #room: LimitCapacity
  readonly #paused: Acceptance[] = []

  constructor(
    webhook: string,
    backlog: Pick<WebhookBacklog, 'bytes'>,
    diskShare: DiskShare,
    room: LimitCapacity,
  ) {
    this.backlogName = `the webhook ${webhook}`
    this.#backlog = backlog
    this.#diskShare = diskShare
    this.#room = room
  }

  get backlogBytes(): number {
    return this.#backlog.bytes
  }

  get shareBytes(): number {
    const { floors, largeBytes } = this.#diskShare
    if (this.#room.isDiskDepleted) return largeBytes
    return this.#room.isFull ? floors.sessionBytes : this.#diskShare.bytesMax(floors.sessionBytes)
  }

  get refusesPublishers(): boolean {
    return this.#diskShare.refuses(this)
  }

  /** The share is doubled for the events of another member, so that a node can still leave when every backlog is at its share. */
  get mayAdopt(): boolean {
    return this.backlogBytes < 2 * this.shareBytes
  }

  /** Returns false if a new event must be dropped. The event of a QoS 1 or 2 message is stored at the share, and pauses its publisher. */
  admit(acceptance: Acceptance | undefined): boolean {
    if (this.backlogBytes < this.#diskShare.largeBytes) return true
    this.#diskShare.watch(this)
    const excessBytes = this.backlogBytes - this.shareBytes
    if (excessBytes < 0) return true
    if (acceptance === undefined) return false
    if (this.refusesPublishers) return excessBytes < EXCESS_BYTES
    acceptance.hold?.(ANY_TOPIC)
    this.#paused.push(acceptance)
    return true
  }

  /** Call when the backlog has been loaded, or has grown or shrunk by a batch. */
  changed(): void {
    if (this.backlogBytes >= this.#diskShare.largeBytes) this.#diskShare.watch(this)
    if (this.#paused.length > 0 && this.backlogBytes < this.shareBytes) this.releasePublishers()
  }

  releasePublishers(): void {
    for (const acceptance of this.#paused.splice(0)) acceptance.releaseHold?.(ANY_TOPIC)
  }
}
