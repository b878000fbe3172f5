/**
 * The known interest of one peer. Exact filters, and the wildcard filters that the peer hashes (PROTOCOL 8.5), are held in a Bloom filter
 * of 2^bits positions. The rest ("patterns") is held exactly: other wildcard filters, summaries of the hashed ones, shared subscriptions
 * and queue partition filters. The interest exchange is the writer and is responsible for ordering. See core/interest-hash.ts for
 * hashes, positions, segments and checksums.
 */
export interface RemoteNodeInterest {
  /** While a peer's interest is unknown, every topic matches it (PROTOCOL 1.3). New nodes start as unknown. */
  setKnown(known: boolean): void
  /** Replaces the Bloom filter with an empty one of 2^bits positions, and marks the node unknown. */
  begin(bits: number): void
  /** Overwrites one segment of the Bloom filter with 1,024 words of 32 bits, lowest position first. */
  writeSegment(index: number, words: Uint32Array): void
  /** Sets the positions of a topic filter, given its hash. */
  addExact(low: number, high: number): void
  /** Clears the i-th position of a removed filter if bit i of `fallen` is set, meaning no other filter uses it. */
  removeExact(low: number, high: number, fallen: number): void
  /** Checksum of the set positions per segment. Owned by the index; must not be modified. */
  readonly checksums: Uint32Array
  /** Sum of `checksums`, modulo 2^32. */
  readonly checksum: number
  /**
   * Sets a pattern's member count and returns the previous count; 0 removes the pattern. For an ordinary wildcard
   * filter, `group` is empty and `members` is 0 or 1.
   */
  setPattern(group: string, filter: string, members: number): number
  clearPatterns(): void
  /** Returns a copy of a segment's current contents. Call only while the interest is known. */
  segment(index: number): Uint32Array
  /** All patterns, unordered. Valid until the next change. */
  readonly patterns: Iterable<{ readonly group: string; readonly filter: string; readonly members: number }>
}

/** The filters that a peer has added to its interest since this node last confirmed that interest. */
export interface AddedInterest {
  /** False if `hashes` does not describe all additions, as after a new pattern or a repair. */
  readonly isListed: boolean
  /** The hashed filters, as `hashOf` returns them. */
  readonly hashes: readonly number[]
  /** The shapes of the peer's hashed wildcard filters (PROTOCOL 8.5). */
  readonly shapes: Iterable<string>
  /** Returns the low half of a filter's hash, which is the same for all peers. */
  hashOf(filter: string): number
}
