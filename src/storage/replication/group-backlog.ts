/** A group of writes encoded as replication frames. All replicas of a store are sent the same frames. */
export interface EncodedGroup {
  readonly number: number
  readonly frames: readonly Uint8Array[]
  readonly bytes: number
}

/** The approximate heap of a waiting group beside its frames. */
const GROUP_OVERHEAD_BYTES = 400

/** The write groups that a replica has not confirmed, in order, and how far they have been sent. */
export class GroupBacklog {
  /** The memory that the groups take. */
  bytes = 0
  #groups: EncodedGroup[] = []
  /** Position of the next frame to send: an index into `#groups`, and a frame of that group. */
  #nextGroup = 0
  #nextFrame = 0
  /** The memory of the groups before `#nextGroup`. */
  #sentBytes = 0

  /** The number of the last group here that has been sent completely, or -1. */
  get lastSent(): number {
    return this.#groups[this.#nextGroup - 1]?.number ?? -1
  }

  add(group: EncodedGroup): void {
    // A replica that is in sync has confirmed the previous group. For any other, this one may stay long.
    const kept = this.#groups.length === 0 ? group : { ...group, frames: group.frames.map(unpooled) }
    this.#groups.push(kept)
    this.bytes += memoryOf(kept)
  }

  /** Passes frames to `send` until it refuses one, or `windowBytes` are unconfirmed. Returns true if all groups are sent. */
  send(send: (frame: Uint8Array) => boolean, windowBytes: number): boolean {
    for (; this.#nextGroup < this.#groups.length; this.#nextGroup++) {
      if (this.#sentBytes >= windowBytes) return false
      const group = this.#groups[this.#nextGroup] as EncodedGroup
      for (; this.#nextFrame < group.frames.length; this.#nextFrame++)
        if (!send(group.frames[this.#nextFrame] as Uint8Array)) return false
      this.#nextFrame = 0
      this.#sentBytes += memoryOf(group)
    }
    return true
  }

  /** Marks all groups as unsent. */
  rewind(): void {
    this.#nextGroup = this.#nextFrame = this.#sentBytes = 0
  }

  dropUpTo(number: number): void {
    const open = this.#groups.findIndex(group => group.number > number)
    for (const group of this.#groups.splice(0, open < 0 ? this.#groups.length : open)) {
      this.bytes -= memoryOf(group)
      if (this.#nextGroup === 0) continue
      this.#nextGroup--
      this.#sentBytes -= memoryOf(group)
    }
  }
}

function memoryOf({ bytes }: EncodedGroup): number {
  return bytes + GROUP_OVERHEAD_BYTES
}

/** A small frame is a view of Node's buffer pool, and would keep a whole slab of it in memory. */
function unpooled(frame: Uint8Array): Uint8Array {
  return frame.buffer.byteLength > frame.length ? new Uint8Array(frame) : frame
}
