import type { NodeId } from '../../core/ids.ts'
import type { Misses, Percentiles } from './point.ts'

interface Change {
  readonly atMs: number
  /** The last sequence number of the batch that announced the change; undefined until then. */
  sequence: number | undefined
  /** Number of receivers that have not applied the change. */
  missing: number
  lastMs: number
}

/**
 * Records when each change was applied on each node, taken as the time at which that node sends its `applied` frame. An origin's
 * changes are applied in order, so one cursor per pair of nodes tracks the receiver's progress.
 */
export class PropagationLog {
  readonly #origins: Map<
    NodeId,
    { readonly changes: Change[]; readonly marks: Map<NodeId, number>; announced: number }
  >
  readonly #perNodeMs: number[] = []
  readonly #everywhereMs: number[] = []
  #changes = 0
  #missing = 0

  constructor(nodeIds: readonly NodeId[]) {
    this.#origins = new Map(
      nodeIds.map(nodeId => [
        nodeId,
        {
          changes: [],
          marks: new Map(nodeIds.filter(other => other !== nodeId).map(other => [other, 0])),
          announced: 0,
        },
      ]),
    )
  }

  get changes(): number {
    return this.#changes
  }

  /** Number of (change, node) pairs not yet applied. */
  get missing(): number {
    return this.#missing
  }

  changed(origin: NodeId, atMs: number): void {
    const { changes, marks } = this.#of(origin)
    changes.push({ atMs, sequence: undefined, missing: marks.size, lastMs: atMs })
    this.#changes++
    this.#missing += marks.size
  }

  /** Assigns `sequence` to all of the origin's changes that were not yet announced. */
  announced(origin: NodeId, sequence: number): void {
    const of = this.#of(origin)
    for (; of.announced < of.changes.length; of.announced++) {
      const change = of.changes[of.announced]
      if (change !== undefined) change.sequence = sequence
    }
  }

  applied(origin: NodeId, receiver: NodeId, sequence: number, atMs: number): void {
    const { changes, marks } = this.#of(origin)
    let mark = marks.get(receiver) ?? 0
    for (; mark < changes.length; mark++) {
      const change = changes[mark]
      if (change?.sequence === undefined || change.sequence > sequence) break
      this.#perNodeMs.push(atMs - change.atMs)
      this.#missing--
      change.lastMs = Math.max(change.lastMs, atMs)
      if (--change.missing === 0) this.#everywhereMs.push(change.lastMs - change.atMs)
    }
    marks.set(receiver, mark)
  }

  perNode(): Percentiles {
    return percentilesOf(this.#perNodeMs)
  }

  everywhere(): Percentiles {
    return percentilesOf(this.#everywhereMs)
  }

  /** Returns percentiles 1 to 100 of the time until a change is applied on all nodes. */
  curve(): number[] {
    const sorted = this.#everywhereMs.toSorted((a, b) => a - b)
    if (sorted.length === 0) return []
    return Array.from({ length: 100 }, (_, index) => round(atPercentile(sorted, index + 1)))
  }

  #of(origin: NodeId) {
    const found = this.#origins.get(origin)
    if (found === undefined) throw new Error(`${origin} is not a node of this run`)
    return found
  }
}

/** Counts the probe messages published after a SUBACK, and those that were not routed to the subscriber's node. */
export class MissCount implements Misses {
  sent = 0
  missed = 0

  count(isMissed: boolean): void {
    this.sent++
    if (isMissed) this.missed++
  }
}

/** Returns nearest-rank percentiles, rounded to microseconds; all 0 for empty input. */
export function percentilesOf(values: readonly number[]): Percentiles {
  const sorted = values.toSorted((a, b) => a - b)
  const at = (percentile: number): number => round(atPercentile(sorted, percentile))
  return { count: sorted.length, p50: at(50), p90: at(90), p95: at(95), p99: at(99), max: at(100) }
}

function atPercentile(sorted: readonly number[], percentile: number): number {
  return sorted[Math.max(0, Math.ceil((sorted.length * percentile) / 100) - 1)] ?? 0
}

function round(ms: number): number {
  return Math.round(ms * 1000) / 1000
}
