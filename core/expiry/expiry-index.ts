/**
 * Tells which parts of one backlog have messages that expire, and when to read them.
 *
 * Positions are grouped in aligned blocks, and a block keeps only the earliest and latest expiry of its messages. Blocks double in size
 * when there are too many, so the index of a backlog of any length takes a few dozen KiB at most. Removing a message does not update the
 * index. Invariant: the `earliestMs` of a block is no later than the expiry of any message that was added to it.
 */
const BLOCKS_MAX = 256
const SPAN_MIN = 64
/** A block whose messages expire one by one is read at growing intervals, and once more when the last has expired. */
const REREAD_MS = { first: 1000, factor: 4, max: 600_000 }

interface Block {
  start: number
  earliestMs: number
  latestMs: number
  /** When the block was last read, and how long the next read waits after that. */
  readAtMs: number
  delayMs: number
}

/** The positions in [start, end), which `take` has removed from the index for reading. */
export interface TakenBlock {
  readonly start: number
  readonly end: number
  readonly readAtMs: number
  readonly delayMs: number
}

export class ExpiryIndex {
  /** In order of position. */
  #blocks: Block[] = []
  #span = SPAN_MIN
  /** No message expires before this time. */
  earliestMs = Infinity

  get isEmpty(): boolean {
    return this.#blocks.length === 0
  }

  /** When the next block should be read, unless the backlog needs the space sooner. */
  get dueMs(): number {
    return this.#blocks.reduce((dueMs, block) => Math.min(dueMs, dueMsOf(block, block.delayMs)), Infinity)
  }

  /** Registers a message. `from` is given for one that was found unexpired in that block. */
  add(position: number, expiresAtMs: number, from?: TakenBlock): void {
    const block = this.#blockAt(position)
    if (expiresAtMs < block.earliestMs) block.earliestMs = expiresAtMs
    if (expiresAtMs > block.latestMs) block.latestMs = expiresAtMs
    if (expiresAtMs < this.earliestMs) this.earliestMs = expiresAtMs
    if (from !== undefined) {
      block.readAtMs = from.readAtMs
      block.delayMs = from.delayMs
    }
    while (this.#blocks.length > BLOCKS_MAX) this.#doubleSpan()
  }

  /** Forgets the blocks that lie wholly below `position`. */
  dropBelow(position: number): void {
    const count = this.#blocks.findLastIndex(({ start }) => start + this.#span <= position) + 1
    if (count > 0) this.#remove(0, count)
  }

  /**
   * Removes and returns the first block that is due. If `isUrgent`, a block with an expired message waits only for a millisecond per
   * position since its last read, which keeps the rereading to about a hundredth of the time.
   */
  take(nowMs: number, isUrgent: boolean): TakenBlock | undefined {
    const at = this.#blocks.findIndex(
      block => dueMsOf(block, isUrgent ? Math.min(block.delayMs, this.#span) : block.delayMs) <= nowMs,
    )
    const block = this.#blocks[at]
    if (block === undefined) return undefined
    this.#remove(at, 1)
    const delayMs = Math.min(Math.max(REREAD_MS.first, block.delayMs * REREAD_MS.factor), REREAD_MS.max)
    return { start: block.start, end: block.start + this.#span, readAtMs: nowMs, delayMs }
  }

  #blockAt(position: number): Block {
    const blocks = this.#blocks
    const start = position - (position % this.#span)
    let at = blocks.length
    while (at > 0 && (blocks[at - 1] as Block).start > start) at--
    const before = at > 0 ? blocks[at - 1] : undefined
    if (before?.start === start) return before
    const block = { start, earliestMs: Infinity, latestMs: -Infinity, readAtMs: 0, delayMs: 0 }
    // `splice` would reserve room for 17 blocks, and most backlogs never have a second one.
    if (blocks.length === 0) this.#blocks = [block]
    else blocks.splice(at, 0, block)
    return block
  }

  #remove(at: number, count: number): void {
    this.#blocks.splice(at, count)
    this.earliestMs = this.#blocks.reduce((ms, { earliestMs }) => Math.min(ms, earliestMs), Infinity)
  }

  #doubleSpan(): void {
    this.#span *= 2
    const merged: Block[] = []
    for (const block of this.#blocks) {
      block.start -= block.start % this.#span
      const last = merged.at(-1)
      if (last?.start !== block.start) {
        merged.push(block)
        continue
      }
      last.earliestMs = Math.min(last.earliestMs, block.earliestMs)
      last.latestMs = Math.max(last.latestMs, block.latestMs)
    }
    this.#blocks = merged
  }
}

function dueMsOf({ earliestMs, latestMs, readAtMs }: Block, delayMs: number): number {
  return Math.min(latestMs, Math.max(earliestMs, readAtMs + delayMs))
}
