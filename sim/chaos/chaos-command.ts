/** Implements `grapevine sim chaos` and `grapevine sim replay`, and formats their results as text for the CLI to print. */
import type { Exemption } from '../checkers/checker.ts'
import type { BacklogCounts } from '../checkers/disk-share.ts'
import { SimulationPool } from '../world/simulation-pool.ts'
import type { ChaosOptions, ChaosResult } from './chaos-run.ts'
import { describeFault } from './fault-plan.ts'
import type { SharingCounts } from './index-sharing.ts'
import { shrink } from './shrink.ts'

/** The thread module next to this file, with the same extension: .ts in the sources, .js when built. */
const threadScript = new URL(import.meta.url.replace('chaos-command', 'chaos-thread'))
/** Seeds queued per thread, so that the other threads stay busy while one seed's failing fault schedule is minimized. */
const SEEDS_AHEAD_PER_THREAD = 4

export interface ChaosPlan extends Omit<ChaosOptions, 'seed' | 'isDetailed'> {
  readonly from: number
  readonly seeds: number
  /** True if the fault schedule of a failing seed is minimized. */
  readonly isShrinking: boolean
  /** The commit under test, printed with each failure. */
  readonly commit: string
  /** How many seeds run at once; the results do not depend on it. */
  readonly threads: number
}

type ExemptionCounts = Partial<Record<Exemption, number>>

export interface ChaosSummary {
  /** Number of seeds that ran to completion. */
  readonly seeds: number
  readonly seedsAsked: number
  readonly isInterrupted: boolean
  readonly failed: readonly SeedFailure[]
  readonly publishes: number
  readonly deliveries: number
  readonly virtualMs: number
  /** Violations that the protocol allows. They fail no seed. */
  readonly exemptions: ExemptionCounts
  /** Present with `hasSharedIndex`. */
  readonly sharing?: SharingCounts
  /** Present with `hasSmallDisks`. */
  readonly backlogs?: BacklogCounts
}

interface SeedFailure {
  readonly seed: number
  readonly commit: string
  readonly traceHash: string
  readonly violations: readonly {
    readonly checker: string
    readonly invariant: number
    readonly count: number
    readonly first: string
  }[]
  /** Indices of the faults that suffice to reproduce the failure; absent without shrinking. */
  readonly faults?: readonly number[]
  readonly replay: string
}

export function chaosPool(threads: number, signal?: AbortSignal): SimulationPool<ChaosOptions, ChaosResult> {
  return new SimulationPool(threadScript, threads, signal)
}

/**
 * Runs the seeds and calls `onSeed` for each in order. If `signal` aborts, returns the results so far. A `sharedPool` stays open, so that
 * the next plan runs on threads whose code is already compiled.
 */
export async function chaos(
  plan: ChaosPlan,
  onSeed: (result: ChaosResult, failure: SeedFailure | undefined) => void,
  signal?: AbortSignal,
  sharedPool?: ReturnType<typeof chaosPool>,
): Promise<ChaosSummary> {
  const pool = sharedPool ?? chaosPool(plan.threads, signal)
  const runs = (options: ChaosOptions): Promise<ChaosResult> => pool.run(options)
  const failed: SeedFailure[] = []
  const exemptions: Exemption[] = []
  const begun: Promise<SeedRun>[] = []
  const sums = { seeds: 0, publishes: 0, deliveries: 0, virtualMs: 0 }
  const sharing = { indexesDropped: 0, sourcesLost: 0 }
  const backlogs = { missedBySessions: 0, missedByGroups: 0, refusedByQueues: 0, refusedByOutboxes: 0 }
  const end = plan.from + plan.seeds
  try {
    for (let next = plan.from; ;) {
      while (next < end && begun.length < plan.threads * SEEDS_AHEAD_PER_THREAD) {
        const run = runSeed(plan, next++, runs)
        // Suppress an unhandled rejection: the promise is awaited later, in seed order.
        run.catch(() => undefined)
        begun.push(run)
      }
      const first = begun.shift()
      if (first === undefined) break
      const { result, failure } = await first
      sums.seeds++
      sums.publishes += result.publishes
      sums.deliveries += result.deliveries
      sums.virtualMs += result.virtualMs
      addCounts(sharing, result.sharing)
      addCounts(backlogs, result.backlogs)
      exemptions.push(...result.exemptions)
      if (failure !== undefined) failed.push(failure)
      onSeed(result, failure)
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error
  } finally {
    if (pool !== sharedPool) await pool.close()
  }
  const { seeds: seedsAsked } = plan
  return {
    ...sums,
    seedsAsked,
    isInterrupted: sums.seeds < seedsAsked,
    failed,
    exemptions: countEach(exemptions),
    ...(plan.hasSharedIndex === true && { sharing }),
    ...(plan.hasSmallDisks === true && { backlogs }),
  }
}

function addCounts<Name extends string>(
  sums: Record<Name, number>,
  counts: Record<Name, number> | undefined,
): void {
  for (const name in sums) sums[name] += counts?.[name] ?? 0
}

/** Runs one seed and returns the result with its timeline. */
export async function replay(options: ChaosOptions, signal?: AbortSignal): Promise<ChaosResult> {
  const pool = chaosPool(1, signal)
  try {
    return await pool.run(options)
  } finally {
    await pool.close()
  }
}

interface SeedRun {
  readonly result: ChaosResult
  readonly failure: SeedFailure | undefined
}

async function runSeed(
  plan: ChaosPlan,
  seed: number,
  run: (options: ChaosOptions) => Promise<ChaosResult>,
): Promise<SeedRun> {
  const options = { ...plan, seed }
  const result = await run(options)
  if (result.violations.length === 0) return { result, failure: undefined }
  const faults = plan.isShrinking ? await shrink(options, result, run) : undefined
  return { result, failure: failureOf(plan, result, faults) }
}

/** Formats a failure for the terminal. */
export function describeFailure({ seed, commit, violations, faults, replay }: SeedFailure): string {
  const lines = violations.map(
    ({ checker, invariant, count, first }) =>
      `  invariant ${invariant} (${checker}), ${count} time${count === 1 ? '' : 's'}: ${first}`,
  )
  const shrunk = faults === undefined ? [] : [`  minimal set of faults: ${faults.join(', ') || 'none'}`]
  return [`seed ${seed} failed at commit ${commit}`, ...lines, ...shrunk, `  replay: ${replay}`].join('\n')
}

/** Formats the summary as one line, preceded by a warning line if the run was interrupted. */
export function describeSummary(summary: ChaosSummary): string {
  const { seeds, seedsAsked, isInterrupted, failed, publishes, deliveries, virtualMs, sharing } = summary
  const counts =
    `${seeds} seeds, ${failed.length} failed; ${Math.round(virtualMs / 60_000)} virtual minutes, ` +
    `${publishes} messages published, ${deliveries} delivered` +
    (sharing === undefined
      ? ''
      : `; ${sharing.indexesDropped} indexes dropped, ${sharing.sourcesLost} first workers lost while their readers served`) +
    describeBacklogs(summary.backlogs) +
    describeExemptions(summary.exemptions)
  return isInterrupted
    ? `interrupted: ${seeds} of ${seedsAsked} seeds were run, the others were not\n${counts}`
    : counts
}

function describeBacklogs(counts: BacklogCounts | undefined): string {
  if (counts === undefined) return ''
  return (
    `; at their share, sessions missed ${counts.missedBySessions} messages and groups ${counts.missedByGroups}, ` +
    `queues and connectors refused ${counts.refusedByQueues} and outboxes ${counts.refusedByOutboxes}`
  )
}

function countEach(exemptions: readonly Exemption[]): ExemptionCounts {
  const counts: ExemptionCounts = {}
  for (const exemption of exemptions.toSorted()) counts[exemption] = (counts[exemption] ?? 0) + 1
  return counts
}

function describeExemptions(counts: ExemptionCounts): string {
  const parts = Object.entries(counts).map(([exemption, count]) => `${count} ${exemption}`)
  return parts.length === 0 ? '' : `; exemptions: ${parts.join(', ')}`
}

/** Formats the faults, timeline and violations of one run. */
export function describeRun(
  { seed, faults, violations, exemptions, timeline, traceHash, virtualMs }: ChaosResult,
  commit: string,
): string {
  const plan = faults.map(
    (fault, index) => `  ${index}. at ${(fault.atMs / 1000).toFixed(2)} s ${describeFault(fault)}`,
  )
  const verdict = violations.map(
    ({ checker, invariant, atMs, detail }) =>
      `${(atMs / 1000).toFixed(3).padStart(9)}  invariant ${invariant} (${checker}): ${detail}`,
  )
  return [
    `seed ${seed} at commit ${commit}: faults`,
    ...plan,
    'timeline (virtual seconds)',
    ...timeline,
    (violations.length === 0 ? 'no violation' : `${violations.length} violations`) +
      describeExemptions(countEach(exemptions)),
    ...verdict,
    `${(virtualMs / 1000).toFixed(0)} virtual seconds, trace ${traceHash}`,
  ].join('\n')
}

function failureOf(
  plan: ChaosPlan,
  { seed, traceHash, violations }: ChaosResult,
  faults: readonly number[] | undefined,
): SeedFailure {
  const byChecker = Map.groupBy(violations, ({ checker }) => checker)
  const kept = faults ?? plan.keptFaults
  const options = [
    ...(plan.nodes === 3 ? [] : [`--nodes ${plan.nodes}`]),
    ...((plan.workers ?? 1) === 1 ? [] : [`--node-workers ${plan.workers}`]),
    ...(plan.minutes === 1 ? [] : [`--minutes ${plan.minutes}`]),
    ...(plan.isRoaming ? [] : ['--clients sticky']),
    ...(plan.isOperated === true ? ['--operator'] : []),
    ...(plan.replicationFactor === 3 ? [] : [`--replication-factor ${plan.replicationFactor ?? 1}`]),
    ...(plan.inSyncReplicasMin === undefined ? [] : [`--in-sync-replicas-min ${plan.inSyncReplicasMin}`]),
    ...(plan.hasQueues === true ? ['--queues'] : []),
    ...(plan.hasConnectors === true ? ['--connectors'] : []),
    ...(plan.hasRetained === true ? ['--retained'] : []),
    ...(plan.hasDevices === true ? ['--devices'] : []),
    ...(plan.hasConsumers === true ? ['--consumers'] : []),
    ...(plan.hasLosses === true ? ['--losses'] : []),
    ...(plan.hasSmallDisks === true ? ['--small-disks'] : []),
    ...(plan.hasDeviceStatus === true ? ['--device-status'] : []),
    ...(plan.hasSharedIndex === true ? ['--shared-index'] : []),
    ...(plan.hasDedicatedWorkers === true ? ['--dedicated-index-worker'] : []),
    ...(plan.hasUsers === true ? ['--users'] : []),
    ...(plan.hasPowerCuts === true ? ['--power-cuts'] : []),
    ...(plan.storageSync === 'batch' ? ['--storage-sync batch'] : []),
    ...(plan.hasMachineFaults === true ? ['--machine-faults'] : []),
    ...(plan.isMisconfigured === true ? ['--misconfigured'] : []),
    ...(plan.diskFaults === undefined ? [] : [`--disk-faults ${plan.diskFaults}`]),
    ...(kept === undefined ? [] : [`--faults ${kept.join(',') || 'none'}`]),
  ]
  return {
    seed,
    commit: plan.commit,
    traceHash,
    violations: Array.from(byChecker, ([checker, [first, ...more]]) => ({
      checker,
      invariant: first?.invariant ?? 0,
      count: 1 + more.length,
      first: first?.detail ?? '',
    })),
    ...(faults !== undefined && { faults }),
    replay: ['grapevine sim replay', String(seed), ...options].join(' '),
  }
}
