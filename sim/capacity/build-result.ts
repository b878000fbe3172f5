/** A request to build a real routing structure. In its result, only `measured` varies between runs. */

export type BuildTask = RemoteTask | LocalTask | FilterTask

/** Builds one node's index of the interest of all other nodes. */
export interface RemoteTask {
  readonly kind: 'remote'
  readonly seed: number
  /** Bloom filter lookups per message; see `bloomBitsFor`. */
  readonly lookups: number
  readonly nodes: number
  /** Distinct non-wildcard filters per remote node. */
  readonly exactFilters: number
  /** Per remote node. */
  readonly deviceWildcards: number
  readonly deviceShapes: number
  /** Per remote node. */
  readonly wildcardSubscriptions: number
  /** Per remote node. */
  readonly sharedSubscriptions: number
  /** Distinct wildcard filters that clients have in common, cluster-wide. */
  readonly wildcardFilters: number
  /** Cluster-wide. */
  readonly sharedGroups: number
}

/** Builds one node's index of its own clients, and its counting Bloom filter. */
export interface LocalTask {
  readonly kind: 'local'
  readonly seed: number
  /** Bloom filter lookups per message; see `bloomBitsFor`. */
  readonly lookups: number
  readonly clients: number
  readonly subscriptionsPerClient: number
  /** Ratio of distinct non-wildcard filters to non-wildcard subscriptions. */
  readonly distinctShare: number
  /** Wildcard filters per client that contain the client's own id. */
  readonly deviceWildcards: number
  readonly wildcardShare: number
  readonly sharedShare: number
  readonly wildcardFilters: number
  readonly sharedGroups: number
}

/** Builds only one node's Bloom filter, with the given number of topic filters. */
export interface FilterTask {
  readonly kind: 'filter'
  readonly seed: number
  /** Bloom filter lookups per message; see `bloomBitsFor`. */
  readonly lookups: number
  readonly exactFilters: number
}

export interface RemoteResult {
  readonly kind: 'remote'
  readonly exactFilters: number
  /** The largest remote Bloom filter has 2^bits positions. */
  readonly bits: number
  readonly tableBytes: number
  /** Distinct wildcard filters and shared subscriptions stored as text. */
  readonly patterns: number
  /** `patterns`, with each counted once per node that has it. */
  readonly patternsOfNodes: number
  /** Number of remote nodes for which the index's checksum equals that of the node's own Bloom filter. */
  readonly digestsEqual: number
  /** Number of test topics without subscribers. */
  readonly strays: number
  /** Number of nodes that the index falsely matched, summed over the `strays` topics. */
  readonly wasted: number
  /** Number of test topics that are subscribed to on exactly one remote node. */
  readonly hits: number
  /** Number of nodes that the index matched, summed over the `hits` topics. */
  readonly named: number
  /** False negatives among the `hits` topics. */
  readonly missed: number
  readonly measured: {
    readonly buildMs: number
    readonly hitNs: number
    readonly strayNs: number
    readonly wildcardNs: number
    /** Heap growth from adding the patterns (verbatim wildcard filters, wildcard summaries and shared subscriptions) to the index. */
    readonly patternHeapBytes: number
  }
}

export interface LocalResult {
  readonly kind: 'local'
  readonly clients: number
  readonly subscriptions: number
  readonly exactFilters: number
  /** All distinct filters, including wildcards and groups. */
  readonly filters: number
  readonly bits: number
  /** Size of the counting Bloom filter. */
  readonly bloomBytes: number
  readonly hits: number
  readonly missed: number
  readonly measured: {
    readonly buildMs: number
    readonly hitNs: number
    readonly strayNs: number
    readonly wildcardNs: number
    /** Heap used by the index and by stub sessions, which hold little more than their subscription maps. */
    readonly heapBytes: number
  }
}

export interface FilterResult {
  readonly kind: 'filter'
  readonly exactFilters: number
  readonly bits: number
  readonly strays: number
  /** Number of Bloom filter false positives among the `strays` test topics, which have no subscribers. */
  readonly wasted: number
  /** False positive rate of a filter from the `bloom-filters` package with as many entries per position. */
  readonly referenceRate: number
  readonly measured: { readonly buildMs: number }
}

export type BuildResult = RemoteResult | LocalResult | FilterResult

/** Lets a builder measure its own CPU time and memory. */
export interface Meter {
  /** CPU time in ms, from an arbitrary origin. */
  now(): number
  /** Heap bytes in use after a garbage collection. */
  heapBytes(): number
}

/** Called periodically with the number of completed and total steps. */
export type OnProgress = (done: number, total: number) => void
