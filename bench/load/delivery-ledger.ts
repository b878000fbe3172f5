/** The delivery counts of a run. */
export interface DeliveryTotals {
  delivered: number
  lost: number
  /** Deliveries that were repeated or, in a `SequenceLedger`, out of order. */
  duplicated: number
}

/** Counts deliveries of one run. */
export abstract class Ledger {
  /** Number of deliveries so far, excluding those counted as `duplicated`. */
  delivered = 0
  protected duplicated = 0
  protected readonly settledCounts: Float64Array
  protected readonly writtenOffBelow: Uint32Array

  constructor(publishers: number) {
    this.settledCounts = new Float64Array(publishers)
    this.writtenOffBelow = new Uint32Array(publishers)
  }

  /** Returns how many deliveries of this publisher's messages have arrived, are known to be lost, or are written off. */
  settled(publisher: number): number {
    return this.settledCounts[publisher] ?? 0
  }

  abstract deliver(subscriber: number, publisher: number, sequence: number): void

  /**
   * Settles all `copies` deliveries of each of the `sent` messages that this publisher has sent so far. A delivery that arrives
   * afterwards still counts as delivered, but is not settled again.
   */
  writeOff(publisher: number, sent: number, copies: number): void {
    this.writtenOffBelow[publisher] = sent
    this.settledCounts[publisher] = sent * copies
  }

  /** Returns the totals of a finished run in which `awaited` deliveries were expected. */
  totals(awaited: number): DeliveryTotals {
    return { delivered: this.delivered, lost: awaited - this.delivered, duplicated: this.duplicated }
  }
}

/**
 * Tracks every (subscriber, publisher) pair by its next expected sequence number. MQTT preserves order within a pair,
 * so a sequence above the expected one means that the messages between were dropped (settled but not delivered), and a
 * sequence below it counts as a duplicate.
 */
export class SequenceLedger extends Ledger {
  readonly #publishers: number
  readonly #next: Uint32Array

  constructor(publishers: number, subscribers: number) {
    super(publishers)
    this.#publishers = publishers
    this.#next = new Uint32Array(publishers * subscribers)
  }

  deliver(subscriber: number, publisher: number, sequence: number): void {
    const pair = subscriber * this.#publishers + publisher
    const expected = this.#next[pair] ?? 0
    if (sequence < expected) {
      this.duplicated++
      return
    }
    this.#next[pair] = sequence + 1
    const from = Math.max(expected, this.writtenOffBelow[publisher] ?? 0)
    if (sequence >= from)
      this.settledCounts[publisher] = (this.settledCounts[publisher] ?? 0) + (sequence - from + 1)
    this.delivered++
  }
}

/**
 * A ledger that ignores order and subscriber, as needed for shared subscriptions and queues, whose consumers see gaps by design.
 * One bit per message distinguishes first deliveries from duplicates.
 */
export class SharedLedger extends Ledger {
  readonly #seen: Uint8Array[]

  constructor(publishers: number) {
    super(publishers)
    this.#seen = Array.from({ length: publishers }, () => new Uint8Array(64 * 1024))
  }

  deliver(_subscriber: number, publisher: number, sequence: number): void {
    const byte = sequence >>> 3
    const bit = 1 << (sequence & 7)
    let seen = this.#seen[publisher]
    if (seen === undefined) throw new Error(`no publisher ${publisher} in this run`)
    if (byte >= seen.length) {
      const larger = new Uint8Array(Math.max(seen.length * 2, byte + 1))
      larger.set(seen)
      this.#seen[publisher] = seen = larger
    }
    if (((seen[byte] ?? 0) & bit) !== 0) {
      this.duplicated++
      return
    }
    seen[byte] = (seen[byte] ?? 0) | bit
    this.delivered++
    if (sequence >= (this.writtenOffBelow[publisher] ?? 0))
      this.settledCounts[publisher] = (this.settledCounts[publisher] ?? 0) + 1
  }
}
