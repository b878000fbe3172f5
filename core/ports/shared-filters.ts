import type { NodeId } from '../ids.ts'
import type { RemoteNodeInterest } from './remote-node-interest.ts'

/** The position of a Bloom filter in shared memory: one column of a table that fills a region. */
export interface FilterLocation {
  readonly regionId: number
  /** The Bloom filter has 2^bits positions. */
  readonly bits: number
  readonly columnCount: number
  readonly column: number
}

/** The lender's record of one column. */
export interface LentColumn {
  /** Called when the index stops writing to the column. */
  onReleased(): void
  /** True while a sibling may still read the released column, which is then left as it is. */
  isBorrowed(): boolean
}

/** A copy of this member's own Bloom filter in shared memory. */
export interface LentCopy extends Pick<RemoteNodeInterest, 'addExact' | 'removeExact'> {
  readonly location: FilterLocation
  release(): void
}

/** What a lookup needs to know about borrowed Bloom filters, which another process writes. */
export interface BorrowedFilters {
  /** Returns true if a lookup may have another result than before the previous call. */
  hasChanged(): boolean
  /** Returns the members that may have a filter with this low half of a hash, although their borrowed Bloom filter lacks it. */
  pendingHolders(low: number): readonly NodeId[]
}

/** Places the remote index's Bloom filters in the memory that a machine's workers share (PROTOCOL 8.9). */
export interface SharedFilters {
  /** Moves a known node's Bloom filter to shared memory, where the index keeps writing it. Returns undefined if there is no memory. */
  lend(nodeId: NodeId, lent: LentColumn): FilterLocation | undefined
  /** Like `lend`, for a Bloom filter that the index does not look up. */
  lendCopy(bits: number, segment: (index: number) => Uint32Array, lent: LentColumn): LentCopy | undefined
  /**
   * Replaces a node's Bloom filter with one that a sibling has lent, and that must not be written here. Calls `onReleased` when the
   * index no longer reads it. Returns false, and changes nothing, if the memory cannot be mapped.
   */
  borrow(nodeId: NodeId, location: FilterLocation, onReleased: () => void): boolean
  /** Replaces a lent or borrowed Bloom filter with a private copy. */
  unshare(nodeId: NodeId): void
  /** Makes every lookup consult `borrowed`. */
  consult(borrowed: BorrowedFilters): void
  /** Returns the low halves of the hashes that a lookup of the topic tests. */
  hashesOf(topic: string): readonly number[]
}
