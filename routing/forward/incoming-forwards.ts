interface Checkpoint {
  sequence: number
  readonly storeSequence: number
}

/**
 * Tracks the sequences that one peer incarnation has forwarded to this node, and the highest one that can be acknowledged.
 *
 * It detects duplicates by sequence. Invariant: `accepted` never passes a publication before the journal has committed the `storeSequence`
 * that `delivered` recorded for it.
 */
export class IncomingForwards {
  readonly incarnation: number
  /** Highest sequence that may be acknowledged with ACCEPT: its delivery and all earlier ones are committed. */
  accepted = 0
  #received = 0
  /** Deliveries waiting for the journal. Adjacent ones that await the same journal sequence share an entry. */
  #waiting: Checkpoint[] = []

  constructor(incarnation: number) {
    this.incarnation = incarnation
  }

  /** True while a delivery waits for the journal. */
  get isWaiting(): boolean {
    return this.#waiting.length > 0
  }

  /** False for a duplicate, which must not be delivered again. */
  isNew(sequence: number): boolean {
    return sequence > this.#received
  }

  /** Records a delivery that can be accepted once `storeSequence` is committed (0 if there is nothing to wait for). */
  delivered(sequence: number, storeSequence: number, committed: number): void {
    this.#received = sequence
    const last = this.#waiting[this.#waiting.length - 1]
    if (storeSequence <= committed) {
      if (last === undefined) this.accepted = sequence
      else last.sequence = sequence
    } else if (last?.storeSequence === storeSequence) {
      last.sequence = sequence
    } else {
      this.#waiting.push({ sequence, storeSequence })
    }
  }

  /** Called when the journal has committed up to `upTo`. */
  committed(upTo: number): void {
    let ready = 0
    for (const { sequence, storeSequence } of this.#waiting) {
      if (storeSequence > upTo) break
      this.accepted = sequence
      ready++
    }
    if (ready > 0) this.#waiting = this.#waiting.slice(ready)
  }
}
