/** Histogram of the time a subscription change takes to reach all nodes, summed over the nodes since their start. */
export interface SpreadCounts {
  /** Upper bounds of the buckets, in ms. `counts` has one more entry, for the unbounded last bucket. */
  bounds: number[]
  counts: number[]
  /** The longest propagation time. */
  maxMs: number
  /** CPU time of the process. */
  cpuSeconds: number
}

export type SpreadRequest = { kind: 'ports' } | { kind: 'counts' }

export interface SpreadResponse {
  ports?: number[]
  /** In the same order as `ports`. */
  adminUrls?: string[]
  counts?: SpreadCounts
}
