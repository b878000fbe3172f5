/**
 * The ordered in-memory list of QoS ≥ 1 publications that one peer has not accepted.
 *
 * It assigns sequences and tracks which entries were sent on the current link and which are also in the outbox.
 * Invariant: sequences are sent in order, and each entry is released exactly once.
 */
import type { ClientId } from '../../core/ids.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { CountingAcceptance } from '../../core/counting-acceptance.ts'

export interface OutgoingForward {
  /** Changes only when a queue offer is resent (`isResendDue`). */
  sequence: number
  frame: Uint8Array
  /** Expiry time on the node's timeline; undefined if the publication never expires. */
  expiresAtMs: number | undefined
  /** Monotonic time at which the entry was added to this in-memory list. */
  readonly atMs: number
  /** Settled when the peer accepts. Undefined if nothing waits for that, as when the entry is in the outbox or was refused. */
  acceptance: Acceptance | undefined
  /** The entry may be sent only once the journal has committed `gate.sendAfter`. Undefined if it need not wait. */
  gate: Acceptance | undefined
  /** Position in the outbox; 0 if the entry is only in memory. */
  position: number
  /** True if the frame was passed to the transport on this or an earlier link. */
  isSent: boolean
  /** True if the peer sent REFUSE (its ACCEPT still follows), or if `PeerQueue.abandon` redispatched the entry. */
  isRefused: boolean
  /** True for a queue offer that the peer refused after it had become an ordinary forward. Its ACCEPT does not release it. */
  isResendDue?: boolean
  /** For a refused entry in the outbox: the redispatch that must complete before its outbox record is deleted. */
  handover?: CountingAcceptance
  /** Number of earlier dispatch attempts; always 0 for an entry from `addStored`. */
  readonly attempt: number
  /** The publishing client; empty if there is none or it is unknown, and for shared subscriptions, which are unordered. */
  readonly publisher: ClientId
}

/** Released entries are dropped from the list once there are this many. Kept longer, they would reach V8's old generation. */
const RELEASED_MIN = 32

export class OutgoingForwards {
  readonly #onAccepted: (entry: OutgoingForward) => void
  #entries: OutgoingForward[] = []
  #head = 0
  /** Index of the next entry to send on the current link. */
  #cursor = 0
  /** Index of the first memory-only entry. The unaccepted entries before it are in the outbox; a later one only if it is resent. */
  #unstored = 0
  lastSequence = 0
  byteCount = 0

  /** `onAccepted` is called for each entry that `accept` covers, in order. */
  constructor(onAccepted: (entry: OutgoingForward) => void) {
    this.#onAccepted = onAccepted
  }

  get count(): number {
    return this.#entries.length - this.#head
  }

  /** Appends a memory-only entry. */
  add(
    frame: Uint8Array,
    expiresAtMs: number | undefined,
    acceptance: Acceptance | undefined,
    atMs: number,
    attempt = 0,
    publisher: ClientId = '',
  ): void {
    acceptance?.expect()
    this.#entries.push({
      sequence: ++this.lastSequence,
      frame,
      expiresAtMs,
      atMs,
      acceptance,
      gate: gateOf(acceptance),
      position: 0,
      isSent: false,
      isRefused: false,
      attempt,
      publisher,
    })
    this.byteCount += frame.length
  }

  /** Appends an entry that is in the outbox. All earlier entries must be there too. */
  addStored(
    frame: Uint8Array,
    expiresAtMs: number | undefined,
    position: number,
    atMs: number,
    publisher: ClientId,
    gate: Acceptance | undefined,
  ): void {
    this.add(frame, expiresAtMs, undefined, atMs, 0, publisher)
    const entry = this.firstUnstored
    if (entry !== undefined) entry.gate = gateOf(gate)
    this.stored(position)
  }

  get first(): OutgoingForward | undefined {
    return this.#entries[this.#head]
  }

  entries(): readonly OutgoingForward[] {
    return this.#entries.slice(this.#head)
  }

  /** The next entry to send on this link, or undefined. */
  get next(): OutgoingForward | undefined {
    return this.#entries[this.#cursor]
  }

  /** Marks `next` as sent. */
  advance(): void {
    const entry = this.#entries[this.#cursor++]
    if (entry !== undefined) entry.isSent = true
  }

  /** The oldest memory-only entry, if any. */
  get firstUnstored(): OutgoingForward | undefined {
    while ((this.#entries[this.#unstored]?.position ?? 0) > 0) this.#unstored++
    return this.#entries[this.#unstored]
  }

  replaceFrame(entry: OutgoingForward, frame: Uint8Array): void {
    this.byteCount += frame.length - entry.frame.length
    entry.frame = frame
  }

  /** Marks `firstUnstored` as written to the outbox. */
  stored(position: number): void {
    const entry = this.firstUnstored
    if (entry === undefined) throw new Error('there is no unstored entry')
    entry.position = position
    this.#unstored++
  }

  /** Restarts sending from the first unaccepted entry, for a new link. */
  rewind(): void {
    this.#cursor = this.#head
  }

  /** Releases all entries up to `sequence`, except those to resend. Returns false if that sequence is above the last one assigned. */
  accept(sequence: number): boolean {
    if (sequence > this.lastSequence) return false
    let resent: OutgoingForward[] | undefined
    for (;;) {
      const entry = this.#entries[this.#head]
      if (entry === undefined || entry.sequence > sequence) break
      this.#head++
      if (entry.isResendDue === true) (resent ??= []).push(entry)
      else this.#release(entry)
    }
    if (this.#cursor < this.#head) this.#cursor = this.#head
    if (this.#unstored < this.#head) this.#unstored = this.#head
    if (resent !== undefined) this.#resend(resent)
    if (this.#head === this.#entries.length) {
      this.#entries = []
      this.#head = this.#cursor = this.#unstored = 0
    } else if (this.#head >= RELEASED_MIN && this.#head * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head)
      this.#cursor -= this.#head
      this.#unstored -= this.#head
      this.#head = 0
    }
    return true
  }

  #release(entry: OutgoingForward): void {
    this.byteCount -= entry.frame.length
    this.#onAccepted(entry)
  }

  /**
   * Inserts the entries ahead of all that were not sent on this link. The peer ignores a sequence that it has seen, so all get new ones.
   */
  #resend(resent: readonly OutgoingForward[]): void {
    const unsent = this.#entries.splice(this.#cursor)
    this.#unstored = Math.min(this.#unstored, this.#cursor)
    for (const entry of [...resent, ...unsent]) {
      if (entry.isRefused) continue
      entry.isResendDue = false
      entry.sequence = ++this.lastSequence
      this.#entries.push(entry)
    }
    // These were redispatched. Under a new sequence, the peer could deliver them too.
    for (const entry of unsent) if (entry.isRefused) this.#release(entry)
  }

  find(sequence: number): OutgoingForward | undefined {
    let low = this.#head
    let high = this.#entries.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#entries[middle] as OutgoingForward).sequence < sequence) low = middle + 1
      else high = middle
    }
    const entry = this.#entries[low]
    return entry?.sequence === sequence ? entry : undefined
  }

  /** Removes and returns the matching entries, leaving gaps in the sequence. Sending restarts as after `rewind`. */
  extract(isWanted: (entry: OutgoingForward) => boolean): OutgoingForward[] {
    const taken: OutgoingForward[] = []
    const kept: OutgoingForward[] = []
    for (const entry of this.#entries.slice(this.#head)) {
      if (isWanted(entry)) {
        taken.push(entry)
        this.byteCount -= entry.frame.length
      } else kept.push(entry)
    }
    const unstored = kept.findIndex(({ position }) => position === 0)
    this.#unstored = unstored === -1 ? kept.length : unstored
    this.#entries = kept
    this.#head = this.#cursor = 0
    return taken
  }
}

function gateOf(acceptance: Acceptance | undefined): Acceptance | undefined {
  return (acceptance?.sendAfter ?? 0) > 0 ? acceptance : undefined
}
