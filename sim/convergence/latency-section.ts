import type { Cell, Section } from '../../bench/document/report.ts'
import { counted } from '../../core/plural.ts'
import {
  BUDGET_MS,
  latencies,
  VERDICT_CHANGES_MIN,
  type Experiment,
  type Point,
  type Verdict,
} from './experiment.ts'
import { latencyCharts } from './latency-charts.ts'
import { median, SAMPLES_MIN, type Estimate } from './median-interval.ts'
import { confidenceText, keyTables, msText, pointTable } from './point-labels.ts'

const verdictCells: Record<Verdict, Cell> = {
  met: { text: 'met', verdict: 'good' },
  missed: { text: 'missed', verdict: 'bad' },
  inconclusive: 'inconclusive',
  'not-converged': { text: 'not converged', verdict: 'bad' },
  'not-applicable': '–',
}

/** Reports each point's convergence time and verdict. */
export function latencySection(experiment: Experiment): Section {
  const { scenario, points } = experiment
  const hasMissingRuns = points.some(({ runs }) => runs.length < scenario.seeds)
  const table = pointTable(experiment, points, {
    ...(hasMissingRuns ? { seeds: ({ runs }) => String(runs.length) } : {}),
    p50: ({ summary, runs }) => estimateText(summary.everywhere.p50, runs.length),
    p90: ({ summary }) => msText(summary.everywhere.p90.median),
    p99: ({ summary, runs }) => estimateText(summary.everywhere.p99, runs.length),
    max: ({ runs }) => msText(Math.max(...latencies(runs, run => run.everywhere.max))),
    'SUBACK p99': subackText,
    verdict: verdictCell,
  })
  return {
    heading: 'Convergence time',
    prose: [
      'Milliseconds from a subscription change until every running member has updated its routes.' +
        (scenario.partition === undefined ? '' : ' This includes the wait for the partition to heal.'),
      'SUBACK also waits for the members’ acknowledgements, with the default barrier.',
      ...streamingNote(points),
      ...(scenario.seeds === 1 ? [] : [methodText(points)]),
      `The budget is a p99 below ${BUDGET_MS} ms, in one region and without a partition. ` +
        (scenario.seeds < SAMPLES_MIN
          ? `A verdict needs --seeds ${SAMPLES_MIN} or more.`
          : `The verdict is inconclusive if the interval contains ${BUDGET_MS} ms.`),
    ].join('\n'),
    tables: [...keyTables(experiment), table],
    charts: latencyCharts(experiment),
  }
}

/** Keeps the results of a high change rate from being cited as those of gossipsub. */
function streamingNote(points: readonly Point[]): string[] {
  const streamed = points
    .flatMap(({ runs }) => runs)
    .filter(({ settings, stream }) => settings.mode === 'gossip' && stream.deltas + stream.relayed > 0)
  if (streamed.length === 0) return []
  return [
    `In ${counted(streamed.length, 'run')}, some changes bypassed gossipsub: members use direct streams within a machine, ` +
      'and direct streams or relays at high rates.',
  ]
}

function methodText(points: readonly Point[]): string {
  const counts = new Set(points.map(({ runs }) => runs.length))
  const levels = Array.from(counts, count => `${confidenceText(count)} for n = ${count}`)
  return (
    'Each percentile is the median across seeds, and max is the maximum of all seeds. Brackets and bands give the ' +
    `median’s distribution-free confidence interval, from order statistics: ${levels.join(', ')}.`
  )
}

function estimateText({ median, low, high }: Estimate, seeds: number): string {
  return seeds === 1 ? msText(median) : `${msText(median)} [${msText(low)}, ${msText(high)}]`
}

function subackText({ runs }: Point): string {
  const measured = runs.map(run => run.settledBarrier.suback).filter(({ count }) => count > 0)
  return measured.length === 0 ? '–' : msText(median(measured.map(({ p99 }) => p99)))
}

function verdictCell({ settings, summary, runs }: Point): Cell {
  if (summary.verdict === 'inconclusive' && settings.seconds < summary.verdictSecondsMin)
    return {
      text: 'too short',
      verdict: 'warn',
      note: `a verdict on p99 needs ${VERDICT_CHANGES_MIN} changes per run: use --seconds ${summary.verdictSecondsMin} or more`,
    }
  const cell = verdictCells[summary.verdict]
  const failed = summary.unconvergedSeeds.length
  if (failed === 0 || typeof cell === 'string') return cell
  const reason = runs.find(run => run.fault !== undefined)?.fault ?? 'a change never reached every node'
  return { ...cell, note: `${failed} of ${runs.length} runs: ${reason}` }
}
