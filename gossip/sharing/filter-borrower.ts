/** A worker's control blocks and loans (PROTOCOL 8.9). It tells the remote index what the borrowed Bloom filters do not show. */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { BorrowedFilters, SharedFilters } from '../../core/ports/shared-filters.ts'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import { ControlBlock } from './control-block.ts'
import type { DeferredTopics } from './deferred-topics.ts'
import { FilterLoan, type SeenOffer } from './filter-loan.ts'

const NO_NODES: readonly NodeId[] = []

export interface DescribedOffer extends SeenOffer {
  readonly generation: number
  readonly sequence: number
}

/** Deltas that the relay has acknowledged for this worker. */
export interface CoveredCounts {
  deltas: number
  changes: number
}

interface OpenBlock {
  readonly block: ControlBlock
  readonly loans: Set<FilterLoan>
  /** The block's counters as they were last read. */
  version: number
  readonly covered: CoveredCounts
}

interface BorrowerComponents {
  readonly memory: SharedMemory
  readonly filters: SharedFilters
  readonly deferred: DeferredTopics
  /** Called when a loan may have begun to match every topic. */
  readonly onMatchingAll: () => void
}

export class FilterBorrower implements BorrowedFilters {
  readonly #components: BorrowerComponents
  #open: OpenBlock[] = []
  /** The latest block of each sibling. An earlier one stays open while it has loans. */
  readonly #byLender = new Map<Incarnation, OpenBlock>()
  /** The loans that may have pending hashes. */
  readonly #ahead = new Set<FilterLoan>()
  #hasOwnChanges = false

  constructor(components: BorrowerComponents) {
    this.#components = components
    components.filters.consult(this)
  }

  get loanCount(): number {
    return this.#open.reduce((sum, { loans }) => sum + loans.size, 0)
  }

  /** Opens the control block that a sibling has announced, unless it is open already. Returns false if that fails. */
  open(lender: Incarnation, regionId: number): boolean {
    if (this.#byLender.get(lender)?.block.region.id === regionId) return true
    const block = ControlBlock.open(this.#components.memory, regionId)
    if (block === undefined) return false
    const covered = { deltas: block.get('coveredDeltas'), changes: block.get('coveredChanges') }
    const open = { block, loans: new Set<FilterLoan>(), version: 0, covered }
    this.#open.push(open)
    this.#byLender.set(lender, open)
    this.#components.deferred.addBlock(block)
    return true
  }

  /** Forgets the lenders that are no longer members, and closes the blocks that are no longer needed. */
  retainLenders(isMember: (incarnation: Incarnation) => boolean): void {
    for (const lender of this.#byLender.keys()) if (!isMember(lender)) this.#byLender.delete(lender)
    const latest = new Set(this.#byLender.values())
    const { needed = [], unused = [] } = Object.groupBy(this.#open, open =>
      latest.has(open) || open.loans.size > 0 ? 'needed' : 'unused',
    )
    this.#open = needed
    for (const { block } of unused) {
      this.#components.deferred.deleteBlock(block)
      block.close()
    }
  }

  /** Returns a sibling's offers by the incarnation that they describe. A slot that changes meanwhile fails `take`. */
  offersOf(lender: Incarnation): ReadonlyMap<Incarnation, DescribedOffer> {
    const offers = new Map<Incarnation, DescribedOffer>()
    const block = this.#byLender.get(lender)?.block
    for (let slot = 0; block !== undefined && slot < block.get('slotCount'); slot++) {
      const serial = block.read(slot, 'serial')
      if (serial === 0) continue
      const generation = block.read(slot, 'generation')
      const sequence = block.read(slot, 'writtenSequence')
      offers.set(block.read(slot, 'incarnation'), { block, slot, serial, generation, sequence })
    }
    return offers
  }

  /** Makes the index read the offered Bloom filter of `nodeId`. Calls `onEnded` when it no longer does. */
  take(nodeId: NodeId, offer: SeenOffer, onEnded: () => void): FilterLoan | undefined {
    const { loans } = this.#open.find(({ block }) => block === offer.block) as OpenBlock
    const loan = FilterLoan.take(nodeId, offer, this.#onAhead)
    if (loan === undefined) return undefined
    const isBorrowed = this.#components.filters.borrow(nodeId, loan.location, () => {
      onEnded()
      loans.delete(loan)
      this.#ahead.delete(loan)
      loan.close()
    })
    if (isBorrowed) loans.add(loan)
    else loan.close()
    return isBorrowed ? loan : undefined
  }

  /** Returns the deltas that have been covered since the previous call. */
  takeCovered(): CoveredCounts {
    const total = { deltas: 0, changes: 0 }
    for (const { block, covered } of this.#open) {
      const deltas = block.get('coveredDeltas')
      const changes = block.get('coveredChanges')
      total.deltas += (deltas - covered.deltas) >>> 0
      total.changes += (changes - covered.changes) >>> 0
      Object.assign(covered, { deltas, changes })
    }
    return total
  }

  hasChanged(): boolean {
    let hasChanged = this.#hasOwnChanges
    this.#hasOwnChanges = false
    for (const open of this.#open) {
      const version = open.block.get('version')
      hasChanged ||= version !== open.version
      open.version = version
    }
    if (hasChanged) for (const loan of this.#ahead) if (loan.trim()) this.#ahead.delete(loan)
    return hasChanged
  }

  pendingHolders(low: number): readonly NodeId[] {
    if (this.#ahead.size === 0) return NO_NODES
    let holders: NodeId[] | undefined
    for (const loan of this.#ahead) if (loan.isPending(low)) (holders ??= []).push(loan.nodeId)
    return holders ?? NO_NODES
  }

  /** The relay may have written the changes without having increased its version yet, so cached results are stale in any case. */
  readonly #onAhead = (loan: FilterLoan): void => {
    this.#hasOwnChanges = true
    if (!loan.trim()) this.#ahead.add(loan)
    if (loan.matchesAll) this.#components.onMatchingAll()
  }
}
