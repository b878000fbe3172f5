import type { Cell, Section } from '../../bench/document/report.ts'
import { formedPoints, type Experiment, type Point } from './experiment.ts'
import { estimateMedian } from './median-interval.ts'
import { CURVES_MAX, pointName, pointTable } from './point-labels.ts'
import { memberCount, type Partition, type PointResult } from './point.ts'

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
        `From ${from} to ${to} s: ${cutText(cut)}. A pair of members diverges when one lacks the other’s current ` +
        'subscriptions. Recovery ends when every member has applied all changes made before the partition healed.',
      tables: [
        pointTable(experiment, points, {
          pairs: ({ settings }) => String(memberCount(settings) * (memberCount(settings) - 1)),
          'most diverged': ({ runs }) => String(Math.max(...runs.map(run => peakPairs(run, from, to)))),
          's to recover after healing': recoveryCell,
        }),
      ],
      charts: [
        {
          kind: 'lines',
          title: 'Diverged pairs of members, first seed',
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

/** Returns undefined for a run without a partition. */
export function recoverySeconds({ partitionRecoveryMs }: PointResult): number | undefined {
  return partitionRecoveryMs === undefined ? undefined : Math.round(partitionRecoveryMs) / 1000
}

function recoveryCell({ runs }: Point): Cell {
  const times = runs.flatMap(run => recoverySeconds(run) ?? [])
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
