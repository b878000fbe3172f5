/**
 * A worker's use of one Bloom filter that its relay writes (PROTOCOL 8.9).
 *
 * The worker can get a member's changes before the relay does, and acknowledges them without waiting for it. Invariant: the Bloom filter
 * and `isPending` together have every hash up to the sequence that the worker has reached.
 */
import type { NodeId } from '../../core/ids.ts'
import type { FilterLocation } from '../../core/ports/shared-filters.ts'
import { addedHashes, type InterestDelta } from '../wire/delta-codec.ts'
import type { ControlBlock } from './control-block.ts'

/** This many hashes take about as much memory as a large Bloom filter. */
const PENDING_HASHES_MAX = 50_000

/** An offer as it was read from a control block. It may be out of date. */
export interface SeenOffer {
  readonly block: ControlBlock
  readonly slot: number
  readonly serial: number
}

export class FilterLoan {
  readonly nodeId: NodeId
  readonly block: ControlBlock
  readonly #slot: number
  readonly #serial: number
  readonly #onAhead: (loan: FilterLoan) => void
  /** The low halves of the hashes that the relay has not written yet, with the sequences of their deltas, earliest first. */
  readonly #pending = new Map<number, number>()
  /** Set while the relay lacks changes up to this sequence that are not in `#pending`. */
  #awaitedSequence: number | undefined

  private constructor(
    nodeId: NodeId,
    { block, slot, serial }: SeenOffer,
    onAhead: (loan: FilterLoan) => void,
  ) {
    this.nodeId = nodeId
    this.block = block
    this.#slot = slot
    this.#serial = serial
    this.#onAhead = onAhead
  }

  /** Claims the offer, unless it has been withdrawn. `onAhead` is called whenever this worker has applied changes itself. */
  static take(nodeId: NodeId, offer: SeenOffer, onAhead: (loan: FilterLoan) => void): FilterLoan | undefined {
    const loan = new FilterLoan(nodeId, offer, onAhead)
    loan.confirm(-1)
    offer.block.write(offer.slot, 'borrowedSerial', offer.serial)
    if (!loan.isWithdrawn) return loan
    loan.close()
    return undefined
  }

  /** True if the relay no longer reports changes of the Bloom filter. It stays readable until `close`. */
  get isWithdrawn(): boolean {
    return this.block.read(this.#slot, 'serial') !== this.#serial
  }

  get location(): FilterLocation {
    const { block } = this
    return {
      regionId: block.read(this.#slot, 'regionId'),
      bits: block.read(this.#slot, 'bits'),
      columnCount: block.read(this.#slot, 'columnCount'),
      column: block.read(this.#slot, 'column'),
    }
  }

  /** The number of filters that the relay has written. */
  get exactCount(): number {
    return this.block.read(this.#slot, 'exactCount')
  }

  /** The relay has acknowledged the changes up to this sequence for this worker. */
  get coveredSequence(): number {
    return this.block.read(this.#slot, 'coveredSequence')
  }

  /** True while the member matches every topic; see `awaitSequence`. */
  get matchesAll(): boolean {
    return this.#awaitedSequence !== undefined
  }

  /** Call when this worker has acknowledged the changes up to `sequence`, or with -1 if that no longer holds. */
  confirm(sequence: number): void {
    this.block.write(this.#slot, 'confirmedSequence', sequence)
  }

  /** Keeps the hashes that the delta adds until the relay has written them. */
  add({ exact, lastSequence }: InterestDelta): void {
    if (this.#writtenSequence < lastSequence)
      for (const hash of addedHashes(exact)) {
        this.#pending.delete(hash)
        this.#pending.set(hash, lastSequence)
      }
    if (this.#pending.size > PENDING_HASHES_MAX) this.awaitSequence(lastSequence)
    else this.#onAhead(this)
  }

  /** Makes the member match every topic until the relay has written its changes up to `sequence`. */
  awaitSequence(sequence: number): void {
    this.#pending.clear()
    this.#awaitedSequence = sequence
    this.#onAhead(this)
  }

  /** True if the member may have a filter with this hash that the Bloom filter lacks. */
  isPending(low: number): boolean {
    return this.matchesAll || this.#pending.has(low)
  }

  /** Forgets what the relay has written meanwhile. Returns true if nothing is pending. */
  trim(): boolean {
    const written = this.#writtenSequence
    if (written >= (this.#awaitedSequence ?? 0)) this.#awaitedSequence = undefined
    for (const [hash, sequence] of this.#pending) {
      if (sequence > written) break
      this.#pending.delete(hash)
    }
    return !this.matchesAll && this.#pending.size === 0
  }

  /** Lets the relay reuse the slot and the column. The loan must not be used afterwards. */
  close(): void {
    this.block.write(this.#slot, 'borrowedSerial', 0)
  }

  get #writtenSequence(): number {
    return this.block.read(this.#slot, 'writtenSequence')
  }
}
