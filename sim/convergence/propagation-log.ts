import type { NodeId } from '../../core/ids.ts'
import type { Misses, Percentiles } from './point.ts'

interface Change {
  readonly atMs: number
  /** The lowest acknowledged sequence that includes the change. The caller sets it once the origin has processed the change. */
  sequence: number
  /** Number of receivers that have not applied the change. */
  missing: number
  lastMs: number
}

interface Origin {
  readonly changes: Change[]
  /** For each other member, the index of the first change that it has not applied. Changes are applied in order. */
  readonly cursors: Map<NodeId, number>
}

/**
 * Records when each change was applied on each node, taken as the time at which that node sends its `applied` frame.
 *
 * A change must reach the nodes that are members when it is made, unless they stop first. Until then it counts as infinitely late.
 */
export class PropagationLog {
  readonly #origins = new Map<NodeId, Origin>()
  readonly #members = new Set<NodeId>()
  readonly #perNodeMs: number[] = []
  #changes = 0
  #missing = 0

  get changes(): number {
    return this.#changes
  }

  /** Number of (change, node) pairs not yet applied. */
  get missing(): number {
    return this.#missing
  }

  joined(nodeId: NodeId): void {
    if (!this.#origins.has(nodeId))
      this.#origins.set(nodeId, {
        changes: [],
        cursors: new Map(Array.from(this.#members, other => [other, 0])),
      })
    this.#members.add(nodeId)
    for (const [origin, { changes, cursors }] of this.#origins)
      if (origin !== nodeId) cursors.set(nodeId, changes.length)
  }

  left(nodeId: NodeId, atMs: number): void {
    this.#members.delete(nodeId)
    for (const { changes, cursors } of this.#origins.values()) {
      for (const change of changes.slice(cursors.get(nodeId) ?? Infinity)) this.#removeReceiver(change, atMs)
      cursors.delete(nodeId)
    }
    // The node's own changes are part of the initial interest of its next incarnation.
    for (const change of this.#of(nodeId).changes) change.sequence = 0
  }

  changed(origin: NodeId, atMs: number): Pick<Change, 'atMs' | 'sequence'> {
    const { changes, cursors } = this.#of(origin)
    const change = { atMs, sequence: Infinity, missing: cursors.size, lastMs: atMs }
    // A change without receivers has no propagation time.
    if (cursors.size > 0) changes.push(change)
    this.#changes++
    this.#missing += cursors.size
    return change
  }

  /** Records the receiver's acknowledgement of the origin's current incarnation. */
  applied(origin: NodeId, receiver: NodeId, sequence: number, atMs: number): void {
    const { changes, cursors } = this.#of(origin)
    let cursor = cursors.get(receiver)
    if (cursor === undefined) return
    for (
      let change = changes[cursor];
      change !== undefined && change.sequence <= sequence;
      change = changes[++cursor]
    ) {
      this.#perNodeMs.push(atMs - change.atMs)
      this.#removeReceiver(change, atMs)
    }
    cursors.set(receiver, cursor)
  }

  perNode(): Percentiles {
    return percentilesOf(this.#perNodeMs.concat(new Array<number>(this.#missing).fill(Infinity)))
  }

  everywhere(): Percentiles {
    return percentilesOf(this.#everywhereMs())
  }

  /** Returns percentiles 1 to 100 of the time until a change is applied on all nodes. */
  curve(): number[] {
    const sorted = Float64Array.from(this.#everywhereMs()).sort()
    if (sorted.length === 0) return []
    return Array.from({ length: 100 }, (_, index) => round(atPercentile(sorted, index + 1)))
  }

  #everywhereMs(): number[] {
    return [...this.#origins.values()].flatMap(({ changes }) =>
      changes.map(({ atMs, lastMs, missing }) => (missing > 0 ? Infinity : lastMs - atMs)),
    )
  }

  #removeReceiver(change: Change, atMs: number): void {
    this.#missing--
    change.missing--
    change.lastMs = Math.max(change.lastMs, atMs)
  }

  #of(origin: NodeId): Origin {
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
  const sorted = Float64Array.from(values).sort()
  const at = (percentile: number): number => round(atPercentile(sorted, percentile))
  return { count: sorted.length, p50: at(50), p90: at(90), p95: at(95), p99: at(99), max: at(100) }
}

function atPercentile(sorted: Float64Array, percentile: number): number {
  return sorted[Math.max(0, Math.ceil((sorted.length * percentile) / 100) - 1)] ?? 0
}

function round(ms: number): number {
  return Math.round(ms * 1000) / 1000
}
