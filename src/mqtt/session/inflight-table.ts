/**
 * The messages in flight to one client, by an integer key.
 *
 * A `Map` reallocates its table as entries come and go, and each old table references its successor, which makes minor garbage collections
 * promote every message. Keys in flight are nearly consecutive, so an array indexed by their low bits holds them without allocating.
 */

/** Slots that an empty table of a durable queue or bridge may keep, because their bursts are large. */
export const BULK_SLOTS_MAX = 4096

export class InflightTable<Message> {
  size = 0
  /** Two elements per slot, key and message; both undefined if the slot is free. The slot count is a power of two. */
  #slots = emptySlots<Message>(1)
  /** Messages whose slot was taken, which happens only if the client acknowledges out of order or positions are skipped. */
  #overflow: Map<number, Message> | undefined
  readonly #idleSlotsMax: number

  /** `idleSlotsMax`: how many slots an empty table keeps for the next burst; a power of two. */
  constructor(idleSlotsMax = 256) {
    this.#idleSlotsMax = idleSlotsMax
  }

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
    if (this.#slots.length > 2 * this.#idleSlotsMax) this.#slots = emptySlots(this.#idleSlotsMax)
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

/** An `InflightTable` that also keeps the order of insertion. Its `Set` holds only the keys, so old tables retain no message. */
export class OrderedInflightTable<Message> {
  readonly #keys = new Set<number>()
  readonly #table = new InflightTable<Message>(BULK_SLOTS_MAX)

  get size(): number {
    return this.#table.size
  }

  get(key: number): Message | undefined {
    return this.#table.get(key)
  }

  /** Adds a message, or replaces the one with that key. */
  set(key: number, message: Message): void {
    this.#table.delete(key)
    this.#table.add(key, message)
    this.#keys.add(key)
  }

  delete(key: number): void {
    this.#table.delete(key)
    this.#keys.delete(key)
  }

  clear(): void {
    for (const key of this.#keys) this.delete(key)
  }

  *values(): Generator<Message, void> {
    for (const key of this.#keys) yield this.#table.get(key) as Message
  }
}

function emptySlots<Message>(count: number): (number | Message | undefined)[] {
  return new Array<undefined>(2 * count).fill(undefined)
}
