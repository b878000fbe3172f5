/** A model's prediction and the real measurement under the same load. */
export interface Comparison {
  readonly subject: 'gossip' | 'convergence' | 'etcd' | 'forwarding' | 'memory' | 'cpu'
  /** The quantity compared, and the load. */
  readonly what: string
  readonly unit: 'ms' | '/s' | 'cores' | 'MiB'
  readonly model: number
  /** Median of the repetitions. */
  readonly real: number
  /** Allowed error as a fraction of the real value, in the optimistic and in the pessimistic direction. */
  readonly tolerance: Tolerance
}

export interface Tolerance {
  readonly better: number
  readonly worse: number
  /** An absolute difference, in the comparison's unit, that is always tolerated. */
  readonly floor?: number
}

/** Returns the model's error in percent; positive if the model's value is higher. */
export function errorPercent({ model, real }: Comparison): number {
  return (100 * (model - real)) / real
}

/** True if the model is within its tolerance. */
export function isWithin(comparison: Comparison): boolean {
  const { unit, model, real, tolerance } = comparison
  if (!Number.isFinite(model) || !Number.isFinite(real)) return false
  if (Math.abs(model - real) <= (tolerance.floor ?? 0)) return true
  // Throughput is the only quantity for which higher is better.
  const tooGood = unit === '/s' ? model - real : real - model
  return tooGood > 0 ? tooGood <= tolerance.better * real : -tooGood <= tolerance.worse * real
}
