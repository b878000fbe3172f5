/** Batches per second under the broker's three ways of batching, for events that arrive at random. */

/** A batch leaves at the end of each interval that had an event. */
export function tickedBatches(perSecond: number, intervalMs: number): number {
  return intervalMs === 0 ? perSecond : (-Math.expm1((-perSecond * intervalMs) / 1000) * 1000) / intervalMs
}

/** The first event of a batch waits for the interval. */
export function lingeringBatches(perSecond: number, intervalMs: number): number {
  return perSecond / (1 + (perSecond * intervalMs) / 1000)
}

/** A batch leaves at once, unless the previous one left within the interval. */
export function throttledBatches(perSecond: number, intervalMs: number): number {
  const perInterval = (perSecond * intervalMs) / 1000
  return perSecond / (perInterval + Math.exp(-perInterval))
}
