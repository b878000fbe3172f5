/**
 * Remembers that no member of a shared subscription has queue space, so that a message need not ask each of them.
 *
 * Invariant: `lackRoomFor` is true only if `hasRoomFor` is false for every member. An instance must be discarded when a member joins,
 * changes its subscription, connects or disconnects.
 */
import type { RoomChanges } from '../../core/ports/room-watch.ts'
import type { LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'

export class FullMembers {
  readonly #changes: RoomChanges<LocalDelivery>
  readonly #isMember: (subscriber: LocalDelivery) => boolean
  #version: number
  /** No member has more space than this. */
  #roomBytes = 0

  private constructor(changes: RoomChanges<LocalDelivery>, isMember: (subscriber: LocalDelivery) => boolean) {
    this.#changes = changes
    this.#isMember = isMember
    this.#version = changes.version
  }

  /** Returns undefined if a member may have space for a message with this many `queuedBytes`. */
  static watch(
    members: readonly LocalSubscription[],
    byteCount: number,
    isMember: (subscriber: LocalDelivery) => boolean,
  ): FullMembers | undefined {
    const changes = members[0]?.subscriber.watchRoom?.().changes
    if (changes === undefined) return undefined
    const full = new FullMembers(changes, isMember)
    for (const { qos, subscriber } of members) {
      full.#watch(subscriber)
      if (qos === 0 || byteCount <= full.#roomBytes) return undefined
    }
    return full
  }

  /** True if no member has space for a message at QoS ≥ 1 with this many `queuedBytes`. */
  lackRoomFor(byteCount: number): boolean {
    if (byteCount <= this.#roomBytes) return false
    // The version is read first, so that a message that expires between the two calls is not overlooked.
    const { version } = this.#changes
    const changed = this.#changes.since(this.#version)
    this.#version = version
    if (changed === undefined) this.#roomBytes = Infinity
    else for (const subscriber of changed) if (this.#isMember(subscriber)) this.#watch(subscriber)
    return byteCount > this.#roomBytes
  }

  #watch(subscriber: LocalDelivery): void {
    this.#roomBytes = Math.max(this.#roomBytes, subscriber.watchRoom?.().roomBytes ?? Infinity)
  }
}
