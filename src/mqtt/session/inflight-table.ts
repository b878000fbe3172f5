/**
 * The messages in flight to one client, by an integer key.
 *
 * A `Map` reallocates its table as entries come and go, and each old table references its successor, which makes minor garbage collections
 * promote every message. Keys in flight are nearly consecutive, so an array indexed by their low bits holds them without allocating.
 */

/** An empty table keeps up to this many slots for the next burst. */
const IDLE_SLOTS_MAX = 256

export class InflightTable<Message> {
  size = 0
  /** Two elements per slot, key and message; both undefined if the slot is free. The slot count is a power of two. */
  #slots = emptySlots<Message>(1)
  /** Messages whose slot was taken, which happens only if the client acknowledges out of order or positions are skipped. */
  #overflow: Map<number, Message> | undefined

  get(key: number): Message | undefined {
    const at = this.#indexOf(key)
    return this.#slots[at] === key ? (this.#slots[at + 1] as Message) : this.#overflow?.get(key)
  }

  /** Adds a message under a key that must not be in use. */
  add(key: number, message: Message): void {
    if (2 * this.size >= this.#slots.length) this.#grow()
    this.size++
    this.#place(key, message)
  }

  delete(key: number): void {
    const at = this.#indexOf(key)
    if (this.#slots[at] === key) {
      this.#slots[at] = this.#slots[at + 1] = undefined
    } else if (this.#overflow?.delete(key) !== true) {
      return
    }
    if (--this.size > 0) return
    this.#overflow = undefined
    if (this.#slots.length > 2 * IDLE_SLOTS_MAX) this.#slots = emptySlots(IDLE_SLOTS_MAX)
  }

  /** Returns the keys and messages in no particular order. */
  entries(): [key: number, message: Message][] {
    const entries = [...(this.#overflow ?? [])]
    for (let at = 0; entries.length < this.size; at += 2)
      if (this.#slots[at] !== undefined)
        entries.push([this.#slots[at] as number, this.#slots[at + 1] as Message])
    return entries
  }

  #indexOf(key: number): number {
    return (key << 1) & (this.#slots.length - 1)
  }

  #place(key: number, message: Message): void {
    const at = this.#indexOf(key)
    if (this.#slots[at] === undefined) {
      this.#slots[at] = key
      this.#slots[at + 1] = message
    } else {
      ;(this.#overflow ??= new Map()).set(key, message)
    }
  }

  #grow(): void {
    const entries = this.entries()
    this.#slots = emptySlots(this.#slots.length)
    this.#overflow = undefined
    for (const [key, message] of entries) this.#place(key, message)
  }
}

function emptySlots<Message>(count: number): (number | Message | undefined)[] {
  return new Array<undefined>(2 * count).fill(undefined)
}
