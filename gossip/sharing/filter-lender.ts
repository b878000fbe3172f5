/**
 * The relay's side of sharing Bloom filters (PROTOCOL 8.9): offers them to its siblings, and decides which deltas a sibling need not get.
 *
 * Invariant: a delta is covered for a sibling only if the sibling reads the Bloom filter that has the delta's hashes, and has itself
 * acknowledged every earlier delta that it needs. It needs one that has patterns, or that may match one of its deferred retained messages.
 */
import type { Incarnation } from '../../core/ids.ts'
import type { FilterLocation, LentColumn } from '../../core/ports/shared-filters.ts'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import { addedHashes, type InterestDelta } from '../wire/delta-codec.ts'
import { ControlBlock, SLOTS_MAX, type SlotWord } from './control-block.ts'

/** How far a lent Bloom filter has been written. */
export interface FilterProgress {
  readonly sequence: number
  readonly exactCount: number
}

type LentState = FilterProgress & { readonly incarnation: Incarnation; readonly generation: number }

interface Offer {
  readonly slot: number
  readonly serial: number
  readonly location: FilterLocation
  state: LentState
}

interface Sibling {
  readonly block: ControlBlock
  /** By slot, the sequence that the sibling must acknowledge itself before later deltas can be covered. */
  readonly neededSequences: number[]
}

export class FilterLender {
  readonly #memory: SharedMemory
  readonly #siblings = new Map<Incarnation, Sibling>()
  /** The blocks of siblings that have left, but may still be running. */
  #formerBlocks: ControlBlock[] = []
  /** By the incarnation whose Bloom filter is offered. */
  readonly #offers = new Map<Incarnation, Offer>()
  /** The latest offer in each slot, even if it has been withdrawn. */
  readonly #slots: Offer[] = []
  #serial = 0

  constructor(memory: SharedMemory) {
    this.#memory = memory
  }

  /** True while `retainSiblings` has blocks left to free. */
  get hasFormerBlocks(): boolean {
    return this.#formerBlocks.length > 0
  }

  /** Returns the id of the sibling's control block, which is created if necessary; undefined if there is no memory. */
  blockFor(incarnation: Incarnation): number | undefined {
    const existing = this.#siblings.get(incarnation)
    if (existing !== undefined) return existing.block.region.id
    const block = ControlBlock.create(this.#memory)
    if (block === undefined) return undefined
    const sibling = { block, neededSequences: [] }
    this.#siblings.set(incarnation, sibling)
    for (const offer of this.#offers.values()) show(offer, sibling)
    return block.region.id
  }

  /** Withdraws all offers from the siblings that are no longer members, and frees their blocks once they read no Bloom filter. */
  retainSiblings(isMember: (incarnation: Incarnation) => boolean): void {
    for (const [incarnation, { block }] of this.#siblings) {
      if (isMember(incarnation)) continue
      for (const { slot } of this.#offers.values()) block.write(slot, 'serial', 0)
      this.#siblings.delete(incarnation)
      this.#formerBlocks.push(block)
    }
    const { needed = [], unused = [] } = Object.groupBy(this.#formerBlocks, block =>
      this.#slots.some(offer => isReading(block, offer)) ? 'needed' : 'unused',
    )
    this.#formerBlocks = needed
    for (const block of unused) block.close()
  }

  /** Returns the progress of the incarnation's Bloom filter, if that is on offer. */
  progressOf(incarnation: Incarnation): FilterProgress | undefined {
    return this.#offers.get(incarnation)?.state
  }

  /**
   * Offers the Bloom filter that `place` puts in shared memory, until the index releases its column. Returns false if there is no space.
   */
  lend(state: LentState, place: (lent: LentColumn) => FilterLocation | undefined): boolean {
    const free = this.#slots.findIndex(offer => !this.#isOffered(offer) && !this.#isBorrowed(offer))
    const slot = free === -1 ? this.#slots.length : free
    if (slot === SLOTS_MAX) return false
    const location = place({
      onReleased: () => this.#withdraw(offer),
      isBorrowed: () => this.#isBorrowed(offer),
    })
    if (location === undefined) return false
    const offer: Offer = { slot, serial: ++this.#serial, location, state }
    this.#slots[slot] = offer
    this.#offers.set(state.incarnation, offer)
    for (const sibling of this.#siblings.values()) show(offer, sibling)
    return true
  }

  /** Call after a delta, or else a repair, has been written to the incarnation's Bloom filter. */
  written(incarnation: Incarnation, { sequence, exactCount }: FilterProgress, delta?: InterestDelta): void {
    const offer = this.#offers.get(incarnation)
    if (offer === undefined) return
    const { slot, serial } = offer
    const hashes = delta?.patterns.length === 0 ? addedHashes(delta.exact) : undefined
    offer.state = { ...offer.state, sequence, exactCount }
    for (const { block, neededSequences } of this.#siblings.values()) {
      block.write(slot, 'exactCount', exactCount)
      block.write(slot, 'writtenSequence', sequence)
      // The sibling marks a topic before it reads the version, so it either finds these hashes or has its mark found here.
      block.add('version', 1)
      if (
        hashes === undefined ||
        block.read(slot, 'borrowedSerial') !== serial ||
        block.mayHaveDeferred(hashes)
      )
        neededSequences[slot] = sequence
    }
  }

  /**
   * Returns true if the sibling need not get the delta, nor any other up to `progressOf` its origin. The caller must acknowledge for it.
   */
  covers(incarnation: Incarnation, delta: InterestDelta): boolean {
    const offer = this.#offers.get(delta.incarnation)
    const sibling = this.#siblings.get(incarnation)
    if (offer === undefined || sibling === undefined || offer.state.sequence < delta.lastSequence)
      return false
    const { slot, serial, state } = offer
    const { block, neededSequences } = sibling
    if (block.read(slot, 'borrowedSerial') !== serial) return false
    if (block.read(slot, 'confirmedSequence') < (neededSequences[slot] as number)) return false
    block.write(slot, 'coveredSequence', state.sequence)
    block.add('coveredDeltas', 1)
    block.add('coveredChanges', delta.lastSequence - delta.firstSequence + 1)
    return true
  }

  #withdraw(offer: Offer): void {
    this.#offers.delete(offer.state.incarnation)
    for (const { block } of this.#siblings.values()) block.write(offer.slot, 'serial', 0)
  }

  #isOffered(offer: Offer): boolean {
    return this.#offers.get(offer.state.incarnation) === offer
  }

  /** For a withdrawn offer, false is final: a sibling claims an offer before it checks that the offer still stands. */
  #isBorrowed(offer: Offer): boolean {
    const blocks = [...this.#siblings.values().map(({ block }) => block), ...this.#formerBlocks]
    return blocks.some(block => isReading(block, offer))
  }
}

function isReading(block: ControlBlock, { slot, serial }: Offer): boolean {
  return block.read(slot, 'borrowedSerial') === serial && block.region.isMappedElsewhere()
}

function show({ slot, serial, location, state }: Offer, { block, neededSequences }: Sibling): void {
  const { incarnation, generation, sequence, exactCount } = state
  const words = {
    ...location,
    incarnation,
    generation,
    writtenSequence: sequence,
    exactCount,
    coveredSequence: 0,
  }
  for (const [word, value] of Object.entries(words)) block.write(slot, word as SlotWord, value)
  block.write(slot, 'serial', serial)
  block.set('slotCount', Math.max(block.get('slotCount'), slot + 1))
  neededSequences[slot] = sequence
}
