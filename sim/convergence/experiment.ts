/** A point is one combination of a scenario's settings, and a run simulates it with one seed. This module summarizes each point's runs. */
import { createHash } from 'node:crypto'
import type { Constants } from '../constants/constants.ts'
import { estimateMedian, intervalRank, SAMPLES_MIN, type Estimate } from './median-interval.ts'
import { usedConstants, type PointResult, type PointSettings } from './point.ts'
import { pointsOf, sweptFields, type Scenario } from './scenario.ts'

/** Budget for the p99 of the convergence time. */
export const BUDGET_MS = 100
/** Changes per run that a verdict needs. A run with fewer often has none of the rare slow ones, however many seeds repeat it. */
export const VERDICT_CHANGES_MIN = 500

/** Identifies the code that produced the results. */
export interface Software {
  readonly version: string
  /** Equals `version` outside a git checkout. */
  readonly commit: string
  readonly node: string
  readonly gossipsub: string
}

/** A finished or interrupted sweep. */
export interface Experiment {
  readonly scenario: Scenario
  readonly constants: Constants
  readonly software: Software
  /** The points with at least one finished run. */
  readonly points: readonly Point[]
}

export interface Point {
  readonly settings: PointSettings
  readonly runs: readonly PointResult[]
  readonly summary: Summary
}

export type Verdict = 'met' | 'missed' | 'inconclusive' | 'not-converged' | 'not-applicable'

export interface Summary {
  readonly seeds: readonly number[]
  readonly unconvergedSeeds: readonly number[]
  /** Confidence level of the intervals; 0 for one seed. */
  readonly confidence: number
  /** Percentiles of the convergence time in ms, each estimated across runs. */
  readonly everywhere: Readonly<Record<'p50' | 'p90' | 'p99', Estimate>>
  readonly verdict: Verdict
  /** The shortest `seconds` with enough changes for a verdict. */
  readonly verdictSecondsMin: number
}

/** Groups finished runs by point, in the order of the sweep. */
export function groupRuns(scenario: Scenario, results: readonly PointResult[]): readonly Point[] {
  return pointsOf(scenario).flatMap(settings => {
    const runs = results.filter(run => sweptFields.every(field => run.settings[field] === settings[field]))
    return runs.length === 0 ? [] : [{ settings, runs, summary: summarize(settings, runs) }]
  })
}

/** Reads a latency of every run. It is infinite if the run's cluster did not form. */
export function latencies(runs: readonly PointResult[], read: (run: PointResult) => number): number[] {
  return runs.map(run => (run.fault === undefined ? read(run) : Infinity))
}

/** Returns the points with only those runs whose cluster formed, since the others have no workload to count. */
export function formedPoints({ points }: Experiment): readonly Point[] {
  return points
    .map(point => ({ ...point, runs: point.runs.filter(({ fault }) => fault === undefined) }))
    .filter(({ runs }) => runs.length > 0)
}

export function total(runs: readonly PointResult[], read: (run: PointResult) => number): number {
  return runs.reduce((sum, run) => sum + read(run), 0)
}

/** Returns a short hash of the constants that affect results. The prefix keeps CSV readers from parsing it as a number. */
export function constantsDigest({ values }: Constants): string {
  const used = JSON.stringify(usedConstants.map(name => [name, values[name].value]))
  return `sha256:${createHash('sha256').update(used).digest('hex').slice(0, 12)}`
}

/** The budgets are defined for one region without a partition. */
export function hasBudget({ profile, partition }: PointSettings): boolean {
  return profile !== 'three-regions' && partition === undefined
}

function summarize(settings: PointSettings, runs: readonly PointResult[]): Summary {
  const estimate = (percentile: keyof Summary['everywhere']): Estimate =>
    estimateMedian(latencies(runs, run => run.everywhere[percentile]))
  const everywhere = { p50: estimate('p50'), p90: estimate('p90'), p99: estimate('p99') }
  return {
    seeds: runs.map(run => run.settings.seed),
    unconvergedSeeds: runs.filter(run => !run.converged).map(run => run.settings.seed),
    confidence: intervalRank(runs.length).confidence,
    everywhere,
    verdict: verdictOf(settings, runs, everywhere.p99),
    verdictSecondsMin: verdictSecondsMin(settings),
  }
}

function verdictSecondsMin({ changesPerSecond }: PointSettings): number {
  return Math.ceil(VERDICT_CHANGES_MIN / changesPerSecond)
}

function verdictOf(settings: PointSettings, runs: readonly PointResult[], p99: Estimate): Verdict {
  if (runs.some(run => !run.converged)) return 'not-converged'
  if (!hasBudget(settings)) return 'not-applicable'
  if (runs.length < SAMPLES_MIN || settings.seconds < verdictSecondsMin(settings)) return 'inconclusive'
  if (p99.high < BUDGET_MS) return 'met'
  return p99.low >= BUDGET_MS ? 'missed' : 'inconclusive'
}
