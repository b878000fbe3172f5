/**
 * What a node knows about the history of the retained messages (PROTOCOL 10.2). Tombstones expire, so a peer that lacks a message has
 * either deleted it or never had it. Comparing two nodes' coverage tells which.
 *
 * All times are wall clock ms, as in the messages' stamps.
 */
import { limits } from '../limits.ts'

export type Period = readonly [fromMs: number, toMs: number]

export interface RetainedCoverage {
  /** Sorted and disjoint. The node has every change stamped in these periods, unless a later change replaced it. */
  readonly periods: readonly Period[]
  /** Stamp time of the newest deletion whose tombstone is gone; 0 if there is none. */
  readonly forgottenMs: number
  /** For data imported from another cluster: the time when it joined this one, or Infinity until then. Otherwise 0. */
  readonly joinedMs: number
}

export const NO_COVERAGE: RetainedCoverage = { periods: [], forgottenMs: 0, joinedMs: 0 }
export const IMPORTED_COVERAGE: RetainedCoverage = { ...NO_COVERAGE, joinedMs: Infinity }
/** Marks the store of a worker that keeps no index (PROTOCOL 10.11). To release 0.3.0 it means the same as `NO_COVERAGE`. */
export const READER_COVERAGE: RetainedCoverage = { ...NO_COVERAGE, joinedMs: 1 }

export function isReaderCoverage({ joinedMs, periods }: RetainedCoverage): boolean {
  return joinedMs === READER_COVERAGE.joinedMs && periods.length === 0
}

/** A node may have missed changes for this long before it noticed a failure and ended its period. */
const UNNOTICED_MS = 15_000

export function covers(periods: readonly Period[], atMs: number): boolean {
  return periods.some(([fromMs, toMs]) => fromMs <= atMs && atMs <= toMs)
}

export function union(a: readonly Period[], b: readonly Period[]): Period[] {
  const merged: [number, number][] = []
  for (const [fromMs, toMs] of [...a, ...b].sort((x, y) => x[0] - y[0])) {
    const last = merged.at(-1)
    if (last !== undefined && fromMs <= last[1]) last[1] = Math.max(last[1], toMs)
    else merged.push([fromMs, toMs])
  }
  while (merged.length > limits.coveragePeriodsMax) {
    const gaps = merged.slice(1).map(([fromMs], index) => fromMs - (merged[index] as Period)[1])
    const index = gaps.indexOf(Math.min(...gaps))
    merged.splice(index, 2, [(merged[index] as Period)[0], (merged[index + 1] as Period)[1]])
  }
  return merged
}

export function periodsUntil(periods: readonly Period[], endMs: number): Period[] {
  return periods
    .filter(([fromMs]) => fromMs <= endMs)
    .map(([fromMs, toMs]) => [fromMs, Math.min(toMs, endMs)])
}

export function periodsAfter(periods: readonly Period[], startMs: number): Period[] {
  return periods
    .filter(([, toMs]) => toMs > startMs)
    .map(([fromMs, toMs]) => [Math.max(fromMs, startMs), toMs])
}

/** Returns the coverage up to `endMs`. */
export function coverageUntil(coverage: RetainedCoverage, endMs: number): RetainedCoverage {
  const periods = periodsUntil(coverage.periods, endMs)
  return { ...coverage, periods, forgottenMs: Math.min(coverage.forgottenMs, endMs) }
}

/** The deletions that one node, the holder, may have missed and that another, the witness, no longer has tombstones for. */
export class MissedDeletions {
  /** Stamp time of the newest such deletion; 0 if the holder can have missed none. */
  readonly untilMs: number = 0
  /** The last time before such a deletion that both nodes cover. The witness then had everything that the holder had. */
  readonly #sharedMs: number = 0
  readonly #holder: RetainedCoverage
  readonly #witness: RetainedCoverage

  constructor(holder: RetainedCoverage, witness: RetainedCoverage) {
    this.#holder = holder
    this.#witness = witness
    const { forgottenMs } = witness
    const known = union(holder.periods, [[0, holder.joinedMs]])
    for (const [index, [, gapFromMs]] of known.entries()) {
      const gapToMs = known[index + 1]?.[0] ?? Infinity
      for (const period of witness.periods) {
        const [fromMs, toMs] = [Math.max(period[0], gapFromMs), Math.min(period[1], gapToMs)]
        if (fromMs >= toMs || fromMs > forgottenMs + UNNOTICED_MS) continue
        this.untilMs = Math.min(toMs, forgottenMs)
        this.#sharedMs = this.#sharedNear(gapFromMs) ?? this.#sharedMs
      }
    }
    // If both nodes crashed with batches outstanding, the witness's last deletions are in neither node's periods.
    const isAfterPeriod = witness.periods.some(
      ([, toMs]) => toMs < forgottenMs && forgottenMs <= toMs + UNNOTICED_MS,
    )
    if (isAfterPeriod && forgottenMs > holder.forgottenMs && !covers(known, forgottenMs))
      this.untilMs = forgottenMs
  }

  /** Returns the last time up to `leftMs` that both nodes cover, unless the witness had left long before. */
  #sharedNear(leftMs: number): number | undefined {
    const [, toMs = 0] = this.#witness.periods.findLast(([fromMs]) => fromMs <= leftMs) ?? []
    const sharedMs = Math.min(toMs, leftMs)
    return leftMs - sharedMs <= UNNOTICED_MS && covers(this.#holder.periods, sharedMs) ? sharedMs : undefined
  }

  /** True if the witness once had the holder's message with this stamp time, so that it was deleted if the witness now lacks it. */
  mayInclude(stampMs: number): boolean {
    if (stampMs > this.untilMs) return false
    if (covers(this.#witness.periods, stampMs)) return true
    // A stamp that neither node covers comes from another cluster, or from a moment for which no node could vouch.
    return stampMs <= this.#sharedMs && !covers(this.#holder.periods, stampMs)
  }
}

/** Encodes as IEEE doubles: `forgottenMs`, `joinedMs`, and the start and end of each period. */
export function encodeCoverage({ periods, forgottenMs, joinedMs }: RetainedCoverage): Uint8Array {
  const numbers = [forgottenMs, joinedMs, ...periods.flat()]
  const view = new DataView(new ArrayBuffer(8 * numbers.length))
  numbers.forEach((number, index) => view.setFloat64(8 * index, number))
  return new Uint8Array(view.buffer)
}

/** Returns undefined if the bytes are malformed. */
export function decodeCoverage(bytes: Uint8Array): RetainedCoverage | undefined {
  // The header takes the space of one period, and so does the mark that `CoverageTracker` may save.
  if (bytes.length === 0 || bytes.length % 16 !== 0 || bytes.length > 16 * (limits.coveragePeriodsMax + 2))
    return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const [forgottenMs, joinedMs] = [view.getFloat64(0), view.getFloat64(8)]
  const periods: Period[] = []
  for (let at = 16; at < bytes.length; at += 16) periods.push([view.getFloat64(at), view.getFloat64(at + 8)])
  const isSorted = periods.flat().every((atMs, index, all) => atMs >= (all[index - 1] ?? 0))
  return isSorted && forgottenMs >= 0 && joinedMs >= 0 ? { periods, forgottenMs, joinedMs } : undefined
}
