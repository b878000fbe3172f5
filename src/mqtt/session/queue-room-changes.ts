/**
 * Records the events that may give a full session space again: a change of its queue, the expiry of one of its messages, and a change of
 * the limits that all sessions share. It keeps no reference to the shared subscriptions that read it, so they need no cleanup.
 */
import type { DiskShare } from '../../../core/disk-share.ts'
import type { RoomChanges } from '../../../core/ports/room-watch.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type { MqttOptions } from '../mqtt-options.ts'

/** A reader that is further behind examines all its members again. */
const RECENT_MAX = 256

interface QueueRoomServices {
  readonly timeline: Pick<Timeline, 'now'>
  readonly room: { readonly isFull: boolean }
  readonly diskShare: DiskShare
  readonly options: Pick<MqttOptions, 'queueBytesMax' | 'queueMessagesMax' | 'sharesDisk'>
}

export class QueueRoomChanges<Member> implements RoomChanges<Member> {
  readonly #services: QueueRoomServices
  #recent: Member[] = []
  /** The version before the first of `#recent`. */
  #firstVersion = 0
  /** The values that decide whether a session has space, apart from its own state. */
  #limits: readonly unknown[] = []
  /** The `Timeline` time at which the first message of a watched queue expires. */
  #expiryMs = Infinity

  constructor(services: QueueRoomServices) {
    this.#services = services
  }

  get version(): number {
    this.#resetIfOutdated()
    return this.#firstVersion + this.#recent.length
  }

  since(version: number): readonly Member[] | undefined {
    this.#resetIfOutdated()
    return version < this.#firstVersion ? undefined : this.#recent.slice(version - this.#firstVersion)
  }

  noteChanged(member: Member): void {
    if (this.#recent.push(member) > 2 * RECENT_MAX)
      this.#firstVersion += this.#recent.splice(0, RECENT_MAX).length
  }

  noteExpiry(expiryMs: number): void {
    this.#expiryMs = Math.min(this.#expiryMs, expiryMs)
  }

  #resetIfOutdated(): void {
    const { diskShare, options, room, timeline } = this.#services
    const shareBytes = options.sharesDisk === true ? diskShare.bytesMax(diskShare.floors.sessionBytes) : 0
    const limits = [room.isFull, shareBytes, options.queueBytesMax, options.queueMessagesMax]
    const hasSameLimits = limits.every((value, index) => value === this.#limits[index])
    if (hasSameLimits && timeline.now() < this.#expiryMs) return
    this.#limits = limits
    this.#expiryMs = Infinity
    this.#firstVersion += this.#recent.length + 1
    this.#recent = []
  }
}
