import type { Cell, Section } from '../../bench/document/report.ts'
import { formedPoints, type Experiment, type Point } from './experiment.ts'
import { estimateMedian } from './median-interval.ts'
import { CURVES_MAX, pointName, pointTable } from './point-labels.ts'
import type { Partition, PointResult } from './point.ts'

/** Reports divergence during the partition and the time to converge afterwards. Empty without a partition. */
export function partitionSections(experiment: Experiment): readonly Section[] {
  const { partition } = experiment.scenario
  if (partition === undefined) return []
  const { from, to, cut } = partition
  const points = formedPoints(experiment)
  return [
    {
      heading: 'Network partition',
      prose:
        `From ${from} to ${to} s: ${cutText(cut)}. A pair of nodes diverges when one lacks the other’s current ` +
        'subscriptions. A few pairs always do while changes are in flight, so recovery ends at the earlier peak.',
      tables: [
        pointTable(experiment, points, {
          pairs: ({ settings }) => String(settings.nodes * (settings.nodes - 1)),
          'most diverged': ({ runs }) => String(Math.max(...runs.map(run => peakPairs(run, from, to)))),
          's to recover after healing': point => recoveryCell(point, partition),
        }),
      ],
      charts: [
        {
          kind: 'lines',
          title: 'Diverged pairs of nodes, first seed',
          x: { label: 'seconds from the first change' },
          y: { label: 'pairs' },
          series: points.slice(0, CURVES_MAX).map(point => ({
            name: pointName(experiment, point),
            points: point.runs[0]?.divergence ?? [],
          })),
          spans: [{ from, to, label: cutText(cut) }],
        },
      ],
    },
  ]
}

/**
 * Returns the seconds from healing until no more pairs diverge than before the partition, or Infinity. Returns undefined
 * if changes in flight already made as many pairs diverge as the partition did.
 */
export function recoverySeconds(run: PointResult, { from, to }: Partition): number | undefined {
  if (!run.converged) return Infinity
  const baseline = peakPairs(run, 0, from)
  if (peakPairs(run, from, to) <= baseline) return undefined
  const [recoveredAt] = run.divergence.find(([at, pairs]) => at >= to && pairs <= baseline) ?? [Infinity]
  return Math.round((recoveredAt - to) * 1000) / 1000
}

function recoveryCell({ runs }: Point, partition: Partition): Cell {
  const times = runs.flatMap(run => recoverySeconds(run, partition) ?? [])
  if (times.length < runs.length)
    return {
      text: 'unknown',
      verdict: 'warn',
      note: 'as many pairs diverged before the partition: lower the change rate',
    }
  const { median, low, high } = estimateMedian(times)
  const shown = (seconds: number): string => (seconds === Infinity ? 'never' : seconds.toFixed(1))
  const text = runs.length === 1 ? shown(median) : `${shown(median)} [${shown(low)}, ${shown(high)}]`
  return high === Infinity ? { text, verdict: 'bad' } : text
}

function peakPairs({ divergence }: PointResult, from: number, to: number): number {
  return Math.max(0, ...divergence.filter(([at]) => at >= from && at < to).map(([, pairs]) => pairs))
}

export function cutText(cut: Partition['cut']): string {
  return { 'one-node': 'one node cut off', half: 'cut in two halves', zone: 'one zone cut off' }[cut]
}
