import type { Section } from '../../bench/document/report.ts'
import type { PointResult } from './point.ts'
import { CURVES_MAX, runCells, runName, runTable, type Convergence } from './run-names.ts'

/** Reports divergence during the partition and the time to converge afterwards. Empty without a partition. */
export function partitionSections(convergence: Convergence): readonly Section[] {
  const { scenario, results } = convergence
  const { partition } = scenario
  const shown = results.filter(({ divergence }) => divergence.length > 0)
  if (partition === undefined || shown.length === 0) return []
  const { from, to, cut } = partition
  const rows = shown.map(result => {
    const during = result.divergence.filter(([at]) => at >= from && at < to).map(([, pairs]) => pairs)
    const healed = result.divergence.find(([at, pairs]) => at >= to && pairs <= baselinePairs(result, from))
    const seconds = healed === undefined ? undefined : healed[0] - to
    return [
      ...runCells(convergence, result),
      String(result.settings.nodes * (result.settings.nodes - 1)),
      String(Math.max(0, ...during)),
      seconds === undefined ? { text: 'not within the run', verdict: 'bad' as const } : seconds.toFixed(1),
      String(result.repairs),
    ]
  })
  return [
    {
      heading: 'Network partition',
      prose:
        `From ${from} to ${to} s: ${cutText(cut)}. A pair of nodes diverges when one lacks the other’s current ` +
        'interest. A few pairs always do while changes are in flight.',
      tables: [
        runTable(convergence, ['pairs', 'most diverged', 's to converge after healing', 'repairs'], rows),
      ],
      charts: [
        {
          kind: 'lines',
          title: 'Diverged pairs of nodes',
          x: { label: 'seconds from the first change' },
          y: { label: 'pairs' },
          series: shown.slice(0, CURVES_MAX).map(result => ({
            name: runName(convergence, result),
            points: result.divergence,
          })),
          spans: [{ from, to, label: cutText(cut) }],
        },
      ],
    },
  ]
}

/** Returns the peak number of diverged node pairs before the partition. After healing, this many or fewer counts as converged. */
function baselinePairs({ divergence }: PointResult, from: number): number {
  return Math.max(0, ...divergence.filter(([at]) => at < from).map(([, pairs]) => pairs))
}

/** Describes the partition for the report. */
export function cutText(cut: 'one-node' | 'half' | 'zone'): string {
  return { 'one-node': 'one node cut off', half: 'cut in two halves', zone: 'one zone cut off' }[cut]
}
