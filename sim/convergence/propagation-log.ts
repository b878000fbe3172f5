import type { NodeId } from '../../core/ids.ts'
import type { Misses, Percentiles } from './point.ts'

interface Change {
  readonly atMs: number
  /** The lowest sequence that includes the change. The caller sets it once the origin has processed the change. */
  sequence: number
  /** Number of receivers that have not applied the change. */
  missing: number
  lastMs: number
}

interface Origin {
  readonly changes: Change[]
  /**
   * For each member that has fetched this origin's interest, the index of the first change that it has not applied. Changes are applied in
   * order.
   */
  readonly cursors: Map<NodeId, number>
}

interface Period {
  readonly sinceMs: number
  readonly untilMs: number
}

interface CatchUp {
  readonly sinceMs: number
  /** The running members whose interest the returning member has not fetched yet. */
  readonly awaited: Set<NodeId>
}

/**
 * Records when each member applied each change to its routing index.
 *
 * A change must reach every running member, unless that member stops first. Until then it counts as infinitely late. A returning member
 * serves no clients before it has fetched its peers' interest, so the changes that it fetches count towards its catch-up time instead.
 */
export class PropagationLog {
  readonly #origins = new Map<NodeId, Origin>()
  readonly #members = new Set<NodeId>()
  readonly #perNodeMs: number[] = []
  readonly #catchUps = new Map<NodeId, CatchUp>()
  readonly #finishedCatchUps: Period[] = []
  #changes = 0
  #missing = 0

  get changes(): number {
    return this.#changes
  }

  /** Number of (change, node) pairs not yet applied. */
  get missing(): number {
    return this.#missing
  }

  /** True if every running member has every change. */
  get isConverged(): boolean {
    return this.#missing === 0 && this.#catchUps.size === 0
  }

  joined(nodeId: NodeId, atMs: number): void {
    const known = this.#origins.get(nodeId)
    if (known === undefined) this.#origins.set(nodeId, { changes: [], cursors: new Map() })
    else {
      this.#catchUps.set(nodeId, { sinceMs: atMs, awaited: new Set(this.#members) })
      // The member's earlier changes are part of the initial interest of its new incarnation.
      for (const change of known.changes) change.sequence = 0
    }
    this.#members.add(nodeId)
  }

  left(nodeId: NodeId, atMs: number): void {
    this.#members.delete(nodeId)
    this.#catchUps.delete(nodeId)
    for (const receiver of this.#catchUps.keys()) this.#stopAwaiting(nodeId, receiver, atMs)
    for (const { changes, cursors } of this.#origins.values()) {
      for (const change of changes.slice(cursors.get(nodeId) ?? Infinity)) this.#removeReceiver(change, atMs)
      cursors.delete(nodeId)
    }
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

  /** Records that the receiver has applied the changes of the origin's current incarnation up to `sequence`. */
  applied(origin: NodeId, receiver: NodeId, sequence: number, atMs: number): void {
    if (!this.#members.has(receiver)) return
    const { changes, cursors } = this.#of(origin)
    let cursor = cursors.get(receiver)
    if (cursor === undefined) return this.#addReceiver(origin, receiver, sequence, atMs)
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

  catchUp(): Percentiles {
    return percentilesOf(this.#catchUpPeriods().map(({ sinceMs, untilMs }) => untilMs - sinceMs))
  }

  /** Returns the time from `healedMs` until every running member had all changes made before then. */
  recoveryMs(healedMs: number): number {
    let endMs = healedMs
    for (const { changes } of this.#origins.values()) {
      for (const { atMs, lastMs, missing } of changes)
        if (atMs < healedMs) endMs = Math.max(endMs, missing > 0 ? Infinity : lastMs)
    }
    for (const { sinceMs, untilMs } of this.#catchUpPeriods())
      if (sinceMs < healedMs) endMs = Math.max(endMs, untilMs)
    return round(endMs - healedMs)
  }

  /** Returns percentiles 1 to 100 of the time until a change is applied on all nodes. */
  curve(): number[] {
    const sorted = Float64Array.from(this.#everywhereMs()).sort()
    if (sorted.length === 0) return []
    return Array.from({ length: 100 }, (_, index) => round(atPercentile(sorted, index + 1)))
  }

  #catchUpPeriods(): Period[] {
    const unfinished = Array.from(this.#catchUps.values(), ({ sinceMs }) => ({ sinceMs, untilMs: Infinity }))
    return [...this.#finishedCatchUps, ...unfinished]
  }

  #everywhereMs(): number[] {
    return [...this.#origins.values()].flatMap(({ changes }) =>
      changes.map(({ atMs, lastMs, missing }) => (missing > 0 ? Infinity : lastMs - atMs)),
    )
  }

  /** The receiver has fetched the origin's interest up to `sequence`, and must apply every later change. */
  #addReceiver(origin: NodeId, receiver: NodeId, sequence: number, atMs: number): void {
    const { changes, cursors } = this.#of(origin)
    const cursor = changes.findLastIndex(change => change.sequence <= sequence) + 1
    for (const change of changes.slice(cursor)) change.missing++
    this.#missing += changes.length - cursor
    cursors.set(receiver, cursor)
    this.#stopAwaiting(origin, receiver, atMs)
  }

  #stopAwaiting(origin: NodeId, receiver: NodeId, atMs: number): void {
    const catchUp = this.#catchUps.get(receiver)
    catchUp?.awaited.delete(origin)
    if (catchUp?.awaited.size !== 0) return
    this.#catchUps.delete(receiver)
    this.#finishedCatchUps.push({ sinceMs: catchUp.sinceMs, untilMs: atMs })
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

/** Returns the mean and nearest-rank percentiles, rounded to microseconds; all 0 for empty input. */
export function percentilesOf(values: readonly number[]): Percentiles {
  const sorted = Float64Array.from(values).sort()
  const at = (percentile: number): number => round(atPercentile(sorted, percentile))
  const mean = round(sorted.reduce((sum, ms) => sum + ms, 0) / Math.max(1, sorted.length))
  return { count: sorted.length, mean, p50: at(50), p90: at(90), p95: at(95), p99: at(99), max: at(100) }
}

function atPercentile(sorted: Float64Array, percentile: number): number {
  return sorted[Math.max(0, Math.ceil((sorted.length * percentile) / 100) - 1)] ?? 0
}

function round(ms: number): number {
  return Math.round(ms * 1000) / 1000
}
