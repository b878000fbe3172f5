/**
 * A broker's clock, whose `wallNow` is the *cluster time* (PROTOCOL 1.16): the system clock, unless the clocks of the other machines show
 * that it is wrong. Stamps and records that other nodes compare with their own time are therefore independent of one wrong clock.
 *
 * Other clocks are tracked by their *lead* over this node's timeline, which does not move when the system clock is set.
 */
import { STAMP_AHEAD_MS_MAX } from './hybrid-clock.ts'
import type { NodeId } from './ids.ts'
import type { Clock, DeferKind, InputCoalescing, Timer } from './ports/clock.ts'
import { Timeline } from './timeline.ts'

/** Nodes that are each this close to the cluster time accept each other's stamps. */
export const CLOCK_TOLERANCE_MS = STAMP_AHEAD_MS_MAX / 2
/** How long a node keeps a confirmed time that no other machine confirms again. */
const HOLDOVER_MS = 3_600_000

export interface ClockReading {
  readonly leadMs: number
  /** `leadMs` is accurate to within this. */
  readonly errorMs: number
}

export interface MachineReading extends ClockReading {
  readonly machine: NodeId
  /** True if that machine's confirmed time is its own system clock. */
  readonly trustsItself: boolean
}

/** A cluster time that the clocks of at least two machines have confirmed. */
export interface ConfirmedTime {
  readonly leadMs: number
  /** When it was last confirmed, on the timeline. */
  readonly atMs: number
}

export interface ClockSkew {
  /** How far the system clock is ahead; negative if it is behind. */
  readonly aheadMs: number
  /** Set if the difference is from this one machine, and either clock may be the wrong one. The node then uses its system clock. */
  readonly disputedBy?: NodeId
}

export class ClusterClock implements Clock {
  readonly system: Clock
  readonly timeline: Timeline
  readonly coalescing?: InputCoalescing
  confirmed: ConfirmedTime | undefined
  #disputed: MachineReading | undefined

  constructor(system: Clock) {
    this.system = system
    this.timeline = new Timeline(system, () => this.#systemAheadMs)
    if (system.coalescing !== undefined) this.coalescing = system.coalescing
  }

  now(): number {
    return this.system.now()
  }

  wallNow(): number {
    const systemMs = this.system.wallNow()
    if (this.confirmed === undefined) return systemMs
    const confirmedMs = this.timeline.now() + this.confirmed.leadMs
    return Math.abs(systemMs - confirmedMs) > CLOCK_TOLERANCE_MS ? confirmedMs : systemMs
  }

  suspendedMs(): number {
    return this.system.suspendedMs()
  }

  schedule(delayMs: number, task: () => void, kind?: 'flush'): Timer {
    return this.system.schedule(delayMs, task, kind)
  }

  repeat(intervalMs: number, task: () => void): Timer {
    return this.system.repeat(intervalMs, task)
  }

  defer(task: () => void, kind?: DeferKind): void {
    this.system.defer(task, kind)
  }

  get systemLeadMs(): number {
    return this.system.wallNow() - this.timeline.now()
  }

  /** Undefined if the system clock is not known to be wrong. */
  get skew(): ClockSkew | undefined {
    if (this.#disputed !== undefined)
      return { aheadMs: this.systemLeadMs - this.#disputed.leadMs, disputedBy: this.#disputed.machine }
    const aheadMs = this.#systemAheadMs ?? 0
    return aheadMs === 0 ? undefined : { aheadMs }
  }

  /** Derives the cluster time from one reading of each other machine. `reported` is the confirmed time of a peer. */
  update(readings: readonly MachineReading[], reported?: ConfirmedTime): void {
    const nowMs = this.timeline.now()
    const known = [this.confirmed, reported].find(time => time && nowMs - time.atMs < HOLDOVER_MS)
    // A delayed reply could side with a wrong clock, so it has no vote while it is consistent with the known time.
    const isInconclusive = (reading: ClockReading): boolean =>
      known !== undefined &&
      reading.errorMs > CLOCK_TOLERANCE_MS &&
      agree(reading, { leadMs: known.leadMs, errorMs: 0 })
    const others = readings.filter(reading => !isInconclusive(reading))
    const own = { leadMs: this.systemLeadMs, errorMs: 0 }
    const reference = referenceOf(own, others, known?.leadMs, this.timeline.savedClockAheadMs)
    this.confirmed = reference === undefined ? known : { leadMs: Math.round(reference.leadMs), atMs: nowMs }
    // Two clocks that drift apart each stay close to the time that their own machine confirmed last.
    const isUndecided =
      reference === undefined || (reference === own && others.length === 1 && others[0]!.trustsItself)
    this.#disputed = isUndecided ? others.find(other => !agree(own, other)) : undefined
  }

  get #systemAheadMs(): number | undefined {
    if (this.confirmed === undefined) return undefined
    const aheadMs = this.systemLeadMs - this.confirmed.leadMs
    return Math.abs(aheadMs) > CLOCK_TOLERANCE_MS ? aheadMs : 0
  }
}

export function agree(a: ClockReading, b: ClockReading, toleranceMs = CLOCK_TOLERANCE_MS): boolean {
  return Math.abs(a.leadMs - b.leadMs) <= toleranceMs + a.errorMs + b.errorMs
}

/**
 * Returns the clock to follow: the most accurate reading that agrees with the median, which is `own` whenever possible. Returns undefined
 * without other machines, or if two clocks disagree and nothing shows which is right.
 */
function referenceOf(
  own: ClockReading,
  others: readonly ClockReading[],
  knownLeadMs: number | undefined,
  savedAheadMs: number,
): ClockReading | undefined {
  if (others.length === 0) return undefined
  const readings = [own, ...others]
  const sorted = readings.toSorted((a, b) => a.leadMs - b.leadMs)
  const lower = sorted[(sorted.length - 1) >> 1]!
  const upper = sorted[sorted.length >> 1]!
  let median = upper
  if (!agree(lower, upper)) {
    const expectedMs = knownLeadMs ?? own.leadMs - savedAheadMs
    median = expectedMs < (lower.leadMs + upper.leadMs) / 2 ? lower : upper
    // After a restart, a clock that used to be right is no evidence: it may have been set meanwhile.
    if (knownLeadMs === undefined && median === own) return undefined
  }
  return readings.filter(reading => agree(reading, median)).sort((a, b) => a.errorMs - b.errorMs)[0]
}
