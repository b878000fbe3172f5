import type { Chart, HeatMap, IntervalChart, LineChart } from '../../bench/document/report.ts'
import { latencies, type Experiment, type Point } from './experiment.ts'
import { median } from './median-interval.ts'
import {
  confidenceText,
  CURVES_MAX,
  fieldLabels,
  fieldPhrase,
  pointName,
  settingsPhrase,
  shownValue,
  variedFields,
} from './point-labels.ts'
import type { Scenario, SweptField } from './scenario.ts'

/** Plots the convergence time against each swept field, followed by its distribution and a heat map. */
export function latencyCharts(experiment: Experiment): readonly Chart[] {
  const { scenario } = experiment
  // The field with the most values is usually the subject of the experiment.
  const fields = variedFields(scenario)
    .toReversed()
    .sort((a, b) => scenario[b].length - scenario[a].length)
  return [
    ...fields.flatMap(field => [sweepChart(experiment, field, 'p50'), sweepChart(experiment, field, 'p99')]),
    distributionChart(experiment),
    ...heatMaps(experiment, fields),
  ]
}

/** Draws a curve per combination of the other fields. Fields that would add too many curves are held at their first value. */
function sweepChart(experiment: Experiment, x: SweptField, percentile: 'p50' | 'p99'): IntervalChart {
  const { scenario } = experiment
  const drawn: SweptField[] = []
  const held: SweptField[] = []
  for (const field of variedFields(scenario).filter(other => other !== x)) {
    const curves = [...drawn, field].reduce((product, each) => product * scenario[each].length, 1)
    if (curves <= CURVES_MAX) drawn.push(field)
    else held.push(field)
  }
  const points = atFirstValues(experiment, held)
  const nameOf = ({ settings }: Point): string => settingsPhrase(drawn, settings) || percentile
  return {
    kind: 'intervals',
    title: `Convergence time, ${percentile === 'p50' ? 'typical change (p50)' : 'slowest 1 % (p99)'}${heldText(scenario, held)}`,
    xLabel: fieldLabels[x].axis,
    yLabel: estimateLabel(points),
    failureLabel: 'not converged',
    series: Array.from(new Set(points.map(nameOf)), name => ({
      name,
      points: points
        .filter(point => nameOf(point) === name)
        .map(({ settings, summary }) => {
          const { median: y, low, high } = summary.everywhere[percentile]
          return {
            x: shownValue(x, settings[x]),
            y,
            low,
            high,
            hasFailed: summary.verdict === 'not-converged',
          }
        }),
    })),
  }
}

function estimateLabel(points: readonly Point[]): string {
  const [seeds = 1, ...otherCounts] = new Set(points.map(({ runs }) => runs.length))
  if (otherCounts.length > 0) return 'ms, median of the finished seeds with confidence interval'
  return seeds === 1
    ? 'ms, one seed'
    : `ms, median of ${seeds} seeds with ${confidenceText(seeds)} confidence interval`
}

/** A curve ends below 100 % if the remaining changes never converged. */
function distributionChart(experiment: Experiment): LineChart {
  const { points } = experiment
  return {
    kind: 'lines',
    title: `Distribution of the convergence time${points.length > CURVES_MAX ? `, first ${CURVES_MAX} points` : ''}`,
    x: { label: 'ms since the change', isLogarithmic: true },
    y: { label: '% of the changes that have reached every member' },
    series: points.slice(0, CURVES_MAX).map(point => ({
      name:
        pointName(experiment, point) + (point.summary.verdict === 'not-converged' ? ' (not converged)' : ''),
      points: Array.from(
        { length: 100 },
        (_, index) =>
          [median(latencies(point.runs, run => run.curve[index] ?? Infinity)), index + 1] as const,
      ).filter(([ms]) => Number.isFinite(ms)),
    })),
  }
}

function heatMaps(experiment: Experiment, [x, y, ...held]: readonly SweptField[]): readonly HeatMap[] {
  if (x === undefined || y === undefined) return []
  const { scenario } = experiment
  const points = atFirstValues(experiment, held)
  const axis = (field: SweptField): HeatMap['x'] => ({
    label: fieldLabels[field].axis,
    values: scenario[field].map(value => String(shownValue(field, value))),
  })
  const values = scenario[y].map(yValue =>
    scenario[x].map(xValue => {
      const summary = points.find(({ settings }) => settings[x] === xValue && settings[y] === yValue)?.summary
      return summary?.verdict === 'not-converged' ? Infinity : summary?.everywhere.p99.median
    }),
  )
  const title = `Convergence time, p99${heldText(scenario, held)}`
  const unit = values.flat().includes(Infinity) ? 'ms, or ∞ if not converged' : 'ms'
  return [{ kind: 'heat', title, x: axis(x), y: axis(y), values, unit }]
}

function atFirstValues({ scenario, points }: Experiment, held: readonly SweptField[]): readonly Point[] {
  return points.filter(({ settings }) => held.every(field => settings[field] === scenario[field][0]))
}

function heldText(scenario: Scenario, held: readonly SweptField[]): string {
  return held.map(field => `, ${fieldPhrase(field, scenario[field].slice(0, 1))}`).join('')
}
