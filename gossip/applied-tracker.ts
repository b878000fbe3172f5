/**
 * Tracks how far each member has applied this node's interest, and resolves the route barriers that wait for it.
 *
 * Acknowledgements are cumulative, so one sequence per member is enough. Invariants: a wait ends exactly once,
 * asynchronously; it is evaluated against the current membership, so a departed member blocks it only while it is unseen (`setUnseen`).
 */
import { limits } from '../core/limits.ts'
import type { NodeId } from '../core/ids.ts'
import { oncePerTurn } from '../core/once-per-turn.ts'
import type { Clock, Timer } from '../core/ports/clock.ts'
import type { AppliedLevel } from '../core/ports/routing.ts'
import type { InterestStats } from './interest-stats.ts'

/** Maximum number of batches whose propagation time is being measured; beyond it, the two oldest are merged. */
const MEASURED_BATCHES_MAX = 1024

interface Batch {
  readonly sequence: number
  readonly changedAtMs: number
}

interface Wait {
  readonly level: AppliedLevel
  readonly timeoutMs: number
  readonly done: (isApplied: boolean) => void
  /** The sequence that members must apply; undefined until the awaited changes have been numbered. */
  sequence: number | undefined
  timer: Timer | undefined
  /** True if the timeout has passed, but `expectLinks` prolongs the wait. */
  isOverdue: boolean
  isOver: boolean
}

export class AppliedTracker {
  readonly #clock: Clock
  readonly #stats: InterestStats
  readonly #graceMs: () => number
  readonly #onAdvanced: () => void
  readonly #applied = new Map<NodeId, number>()
  /** Members whose link is down. */
  readonly #unlinked = new Set<NodeId>()
  /** Pending route barriers in insertion order. `#endReached` stops at the first one that is not reached. */
  readonly #waits = { settled: new Set<Wait>(), quorum: new Set<Wait>(), all: new Set<Wait>() }
  /** Barriers whose subscription changes have no sequence number yet. Their timeouts have not started. */
  #unnumbered: Wait[] = []
  /** Coalesces all acknowledgements of an event loop turn into one `#advance`. */
  readonly #advanceSoon: () => void
  /** Set while `settled` barriers wait for unlinked members too. */
  #relinking: Timer | undefined
  #unseen = 0
  #batches: Batch[] = []
  #busyAtMs = -Infinity

  /** `graceMs` returns how long batching may currently delay the acknowledgement of a healthy member. */
  constructor(clock: Clock, stats: InterestStats, graceMs: () => number, onAdvanced: () => void) {
    this.#onAdvanced = onAdvanced
    this.#graceMs = graceMs
    this.#clock = clock
    this.#stats = stats
    this.#advanceSoon = oncePerTurn(clock, () => this.#advance())
  }

  /** Registers a new member or incarnation, which has applied nothing and has no link yet. */
  memberJoined(nodeId: NodeId): void {
    this.#applied.set(nodeId, -1)
    this.#unlinked.add(nodeId)
  }

  memberLeft(nodeId: NodeId): void {
    this.#applied.delete(nodeId)
    this.#unlinked.delete(nodeId)
    this.#advanceSoon()
  }

  linkUp(nodeId: NodeId): void {
    this.#unlinked.delete(nodeId)
  }

  linkDown(nodeId: NodeId): void {
    this.#unlinked.add(nodeId)
    this.#advanceSoon()
  }

  /**
   * Makes `settled` barriers wait for all members, for `limits.relinkMs`. After a suspension, members without a link are most likely
   * running, and would acknowledge messages by this node's old routes.
   */
  expectLinks(): void {
    this.#relinking?.cancel()
    this.#relinking = this.#clock.schedule(limits.relinkMs, () => {
      this.#relinking = undefined
      this.#advance()
      for (const wait of this.#waits.settled) if (wait.isOverdue) this.#end(wait, false)
    })
  }

  /** Sets the number of unseen nodes: non-members that may still be routing messages, but apply none of this node's changes. */
  setUnseen(count: number): void {
    this.#unseen = count
    this.#advanceSoon()
  }

  memberApplied(nodeId: NodeId, sequence: number): void {
    if (sequence <= (this.#applied.get(nodeId) ?? Infinity)) return
    this.#applied.set(nodeId, sequence)
    this.#advanceSoon()
  }

  /** Called when a batch of changes that ends at `sequence` is sent. The batch's first change was made at `changedAtMs`. */
  batchSent(sequence: number, changedAtMs: number): void {
    if (this.#batches.length >= MEASURED_BATCHES_MAX) {
      const oldest = this.#batches[0] as Batch
      const next = this.#batches[1] as Batch
      this.#batches.splice(0, 2, { sequence: next.sequence, changedAtMs: oldest.changedAtMs })
    }
    this.#batches.push({ sequence, changedAtMs })
    this.numberWaits(sequence)
    this.#advanceSoon()
  }

  /** Makes the barriers that have no sequence yet wait for `sequence`, which must cover all changes so far. */
  numberWaits(sequence: number): void {
    if (this.#unnumbered.length === 0) return
    for (const wait of this.#unnumbered) this.#begin(wait, sequence)
    this.#unnumbered = []
    this.#advanceSoon()
  }

  /** Implements `RouteBarrier.whenApplied` for `sequence`, or, if that is undefined, for the one that `numberWaits` gets next. */
  wait(
    level: AppliedLevel,
    sequence: number | undefined,
    timeoutMs: number,
    done: (isApplied: boolean) => void,
  ): void {
    const waits = this.#waits[level]
    const wait: Wait = { level, timeoutMs, done, sequence, timer: undefined, isOverdue: false, isOver: false }
    if (waits.size >= limits.barrierWaitsMax) return this.#end(wait, false)
    // With no member to wait for, even a change without a sequence number counts as applied.
    if ((sequence ?? Number.MAX_SAFE_INTEGER) <= this.appliedBy(level)) return this.#end(wait, true)
    this.noteActivity()
    waits.add(wait)
    if (sequence === undefined) this.#unnumbered.push(wait)
    else this.#begin(wait, sequence)
  }

  /** Times out all barriers now, while their callbacks can still write to the journal. */
  stop(): void {
    this.#relinking?.cancel()
    this.#relinking = undefined
    this.#unnumbered = []
    for (const waits of Object.values(this.#waits)) for (const wait of waits) this.#end(wait, false)
  }

  /**
   * Call when a barrier begins or a peer's delta arrives. That is concurrent activity if a barrier is pending, or above the gossip rate.
   */
  noteActivity(isAboveRate = false): void {
    const { settled, quorum, all } = this.#waits
    if (isAboveRate || settled.size + quorum.size + all.size > 0) this.#busyAtMs = this.#clock.now()
  }

  /** True if one barrier waits for the next batch, and there was no concurrent activity in the last `quietMs`. */
  isWaitingAlone(quietMs: number): boolean {
    return this.#unnumbered.length === 1 && this.#clock.now() - this.#busyAtMs > quietMs
  }

  /** The timeout starts only when the changes are sent and their acknowledgements are due. Either can take longer than the timeout. */
  #begin(wait: Wait, sequence: number): void {
    wait.sequence = sequence
    const startTimeout = (): void => {
      wait.timer = this.#clock.schedule(wait.timeoutMs, () => {
        if (wait.level === 'settled' && this.#relinking !== undefined) wait.isOverdue = true
        else this.#end(wait, false)
      })
    }
    const graceMs = this.#graceMs()
    if (graceMs === 0) startTimeout()
    else wait.timer = this.#clock.schedule(graceMs, startTimeout)
  }

  /** Implements `RouteBarrier.isAppliedUpTo`. `unsentSinceMs` is the time of the first change that is in no batch yet, or Infinity. */
  isAppliedUpTo(timeMs: number, level: AppliedLevel, unsentSinceMs: number): boolean {
    const applied = this.appliedBy(level)
    if (applied === Infinity) return true
    const missing = this.#batches.find(({ sequence }) => sequence > applied)
    return (missing?.changedAtMs ?? unsentSinceMs) > timeMs
  }

  #advance(): void {
    const byAll = this.appliedBy('all')
    const nowMs = this.#clock.now()
    let measured = 0
    for (const { sequence, changedAtMs } of this.#batches) {
      if (sequence > byAll) break
      measured++
      if (this.#applied.size === 0) continue
      this.#stats.spread.add(nowMs - changedAtMs)
      this.#stats.spreadMaxMs = Math.max(this.#stats.spreadMaxMs, nowMs - changedAtMs)
    }
    if (measured > 0) this.#batches = this.#batches.slice(measured)
    this.#endReached(this.#waits.all, byAll)
    if (this.#waits.settled.size > 0) this.#endReached(this.#waits.settled, this.appliedBy('settled'))
    if (this.#waits.quorum.size > 0) this.#endReached(this.#waits.quorum, this.appliedBy('quorum'))
    this.#onAdvanced()
  }

  #endReached(waits: ReadonlySet<Wait>, applied: number): void {
    for (const wait of waits) {
      if (wait.sequence === undefined || wait.sequence > applied) return
      this.#end(wait, true)
    }
  }

  #end(wait: Wait, isApplied: boolean): void {
    if (wait.isOver) return
    wait.isOver = true
    wait.timer?.cancel()
    this.#waits[wait.level].delete(wait)
    if (isApplied) this.#stats.barriersReached++
    else this.#stats.barriersTimedOut++
    this.#clock.defer(() => wait.done(isApplied))
  }

  /** Returns the highest sequence that enough nodes have applied to satisfy `level`, or -1; Infinity if there is no node to wait for. */
  appliedBy(level: AppliedLevel): number {
    if (level === 'settled') {
      let least = Infinity
      for (const [nodeId, sequence] of this.#applied) {
        if (sequence < least && (this.#relinking !== undefined || !this.#unlinked.has(nodeId)))
          least = sequence
      }
      return least
    }
    const size = this.#applied.size + this.#unseen
    if (size === 0) return Infinity
    if (level === 'all') {
      let least = this.#unseen > 0 ? -1 : Infinity
      for (const sequence of this.#applied.values()) if (sequence < least) least = sequence
      return least
    }
    // A majority of the cluster, counting this node, which has applied everything.
    const others = (size + 1) >> 1
    return [...this.#applied.values()].sort((a, b) => b - a)[others - 1] ?? -1
  }
}
