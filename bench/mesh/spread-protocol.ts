/** Histogram of the time a batch of subscription changes takes to reach all nodes, summed over the nodes since their start. */
export interface SpreadCounts {
  /** Upper bounds of the buckets, in ms. */
  bounds: number[]
  /** One entry per bound, plus one for the unbounded last bucket. */
  counts: number[]
  /** The longest propagation time. */
  maxMs: number
  cpuSeconds: number
}

export type SpreadRequest = { kind: 'ports' } | { kind: 'counts' }

export interface SpreadResponse {
  ports?: number[]
  /** In the same order as `ports`. */
  adminUrls?: string[]
  counts?: SpreadCounts
}
