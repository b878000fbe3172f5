import { shortNumber } from '../document/page/number-text.ts'
import type { Cell, LineChart, Report } from '../document/report.ts'
import type { AgeRun } from './age-run.ts'
import { FIGURES, pointsOf, type Figure } from './figures.ts'
import { GROWTH_MAX, growthOf, type Growth } from './growth.ts'
import type { Horizon } from './horizons.ts'

export interface AgeVerdict {
  readonly isPassed: boolean
  /** The reasons why the run has not passed. */
  readonly failures: readonly string[]
  /** Lacks the figures that have too few samples. */
  readonly growth: Partial<Record<Figure['key'], Growth | undefined>>
}

/** Judges a run. An incomplete run fails, and its thirds are those of the time that it has lasted. */
export function verdictOf(run: Pick<AgeRun, 'samples' | 'problems' | 'isComplete'>): AgeVerdict {
  const failures = [...run.problems]
  if (!run.isComplete) failures.push('the run is incomplete, so its messages have not been checked for loss')
  const growth: AgeVerdict['growth'] = {}
  for (const figure of FIGURES) {
    const found = (growth[figure.key] = growthOf(pointsOf(run.samples, figure), secondsOf(run)))
    if (figure.isJudged && found?.isGrowing !== false)
      failures.push(`${figure.title}: ${found === undefined ? 'too few samples' : 'still growing'}`)
  }
  return { isPassed: failures.length === 0, failures, growth }
}

export function ageReport(run: AgeRun, { isPassed, failures, growth }: AgeVerdict): Report {
  const { wakes, jobs, consumers, acknowledged } = run.counts
  const events = Object.entries(run.events).map(([event, count]) => `${count} × ${event}`)
  const numeric = ['second third', 'last third', 'change', 'noise'].map(heading => ({
    heading,
    isNumeric: true,
  }))
  return {
    title: 'grapevine bench age',
    subtitle:
      `${timeText(secondsOf(run))} on three nodes: ${run.devices} devices with ${wakes} wakes, ${jobs} jobs, ${consumers} consumers, ` +
      `${acknowledged} acknowledged reports and commands. Events, in cycles of ${timeText(run.cycleSeconds)}: ${events.join(', ') || 'none'}.`,
    sections: [
      {
        heading: 'Horizons',
        tables: [
          {
            columns: [{ heading: 'horizon' }, { heading: 'default' }, { heading: 'in this run' }],
            rows: run.horizons.map(horizon => horizonRow(horizon, run)),
          },
        ],
      },
      {
        heading: 'Growth',
        prose: `A figure fails if the last third exceeds the second by more than ${GROWTH_MAX * 100} % plus its noise.`,
        tables: [
          {
            columns: [{ heading: 'figure' }, ...numeric, { heading: 'verdict' }],
            rows: FIGURES.map(figure => growthRow(figure, growth[figure.key])),
          },
        ],
        charts: FIGURES.map(figure => chartOf(run, figure)),
      },
      {
        heading: isPassed ? 'Passed' : 'Failed',
        prose: isPassed ? 'No figure grows, and nothing acknowledged was lost.' : failures.join('\n'),
      },
    ],
  }
}

export function chartOf(run: AgeRun, figure: Figure): LineChart {
  const [unit, unitSeconds] = run.plannedSeconds > 3 * 3600 ? ['hours', 3600] : ['minutes', 60]
  const end = secondsOf(run) / unitSeconds
  const points = pointsOf(run.samples, figure).map(([at, value]) => [at / unitSeconds, value] as const)
  return {
    kind: 'lines',
    title: figure.title,
    x: { label: unit },
    y: { label: figure.unit || 'count' },
    series: [{ name: figure.title, points }],
    spans: [{ from: 0, to: end / 3, label: 'warm-up' }],
  }
}

function horizonRow({ name, unit, byDefault, inRun }: Horizon, { plannedSeconds }: AgeRun): Cell[] {
  if (unit !== 'ms') return [name, `${byDefault} ${unit}`, `${inRun} ${unit}`]
  const text = timeText(inRun / 1000)
  const note = 'longer than the first third, so its state may still grow'
  return [
    name,
    timeText(byDefault / 1000),
    inRun / 1000 <= plannedSeconds / 3 ? text : { text, verdict: 'warn', note },
  ]
}

function growthRow({ title, unit, isJudged }: Figure, growth: Growth | undefined): Cell[] {
  if (growth === undefined) return [title, '', '', '', '', 'too few samples']
  const { second, last, noise, isGrowing } = growth
  const percent = (part: number): string => (second > 0 ? `${((part / second) * 100).toFixed(1)} %` : '')
  const verdict: Cell = isGrowing ? { text: 'grows', verdict: 'bad' } : { text: 'stable', verdict: 'good' }
  const levels = [second, last].map(level => `${shortNumber(level)} ${unit}`.trim())
  return [title, ...levels, percent(last - second), percent(noise), isJudged ? verdict : 'not judged']
}

function secondsOf({ samples }: Pick<AgeRun, 'samples'>): number {
  return samples.at(-1)?.seconds ?? 0
}

function timeText(seconds: number): string {
  if (seconds >= 7200) return `${shortNumber(seconds / 3600)} h`
  return seconds >= 120 ? `${shortNumber(seconds / 60)} min` : `${shortNumber(seconds)} s`
}
