import { reportPage } from '../document/report-page.ts'
import type { Chart, Section, Table } from '../document/report.ts'
import type { Metric } from '../scenarios/scenario.ts'
import type { BenchReport, ContestantResult, RunReport, ScenarioReport } from './bench-report.ts'
import { formatFigure, formatRatio, formatValue } from './format.ts'
import { typicalRow } from './statistics.ts'
import { notesOf } from './text-report.ts'

const verdicts = { met: 'good', 'not met': 'bad', 'not measured': 'warn' } as const

/** Renders the report as one self-contained HTML page. */
export function htmlReport(report: BenchReport): string {
  return reportPage({
    title: 'Grapevine bench',
    subtitle: report.command,
    sections: [setupSection(report), ...budgetSections(report), ...report.scenarios.map(scenarioSection)],
  })
}

function setupSection({ date, machine, settings, brokers }: BenchReport): Section {
  const pinning = settings.pinned ? 'broker on core 0, load on core 1' : 'processes not pinned'
  const facts = [
    `${date.slice(0, 16).replace('T', ' ')} UTC`,
    `${machine.cpu}, ${machine.cores} cores, ${machine.memoryGib} GiB, ${machine.system}, Node ${machine.node}`,
    `MQTT ${settings.mqttVersion}; ${settings.repeat} runs of ${settings.seconds} s after ${settings.warmupSeconds} s, medians; ${pinning}`,
    'These settings apply unless the description of a scenario says otherwise.',
  ]
  const columns = ['broker', 'version', 'settings'].map(heading => ({ heading }))
  const rows = brokers.map(broker => [broker.name, broker.version ?? '', broker.missing ?? broker.settings])
  return { heading: 'Setup', prose: facts.join('\n'), tables: [{ columns, rows }] }
}

function budgetSections({ scenarios }: BenchReport): Section[] {
  const columns = ['scenario', 'budget', 'measured', 'verdict'].map(heading => ({ heading }))
  const rows = scenarios.flatMap(({ title, budgets }) =>
    budgets.map(({ text, measured, verdict }) => [
      title,
      text,
      measured,
      { text: verdict, verdict: verdicts[verdict] },
    ]),
  )
  return rows.length === 0 ? [] : [{ heading: 'Budgets', tables: [{ columns, rows }] }]
}

function scenarioSection({ title, description, metrics, results }: ScenarioReport): Section {
  const notes = results.flatMap(result => notesOf(result).map(note => `${result.label}: ${note}.`))
  const section = { heading: title, prose: [description, ...notes].join('\n') }
  const measured = results.filter(({ median }) => Object.keys(median).length > 0)
  const [compared] = metrics
  if (compared === undefined || measured.length === 0) return section
  const charts = [
    barChart(compared, measured),
    ...latencyCharts(compared, measured),
    ...connectedCharts(compared, measured),
  ]
  return { ...section, tables: [medianTable(metrics, measured)], charts }
}

function medianTable(metrics: readonly Metric[], results: readonly ContestantResult[]): Table {
  const columns = metrics.map(({ title, unit }) => ({ heading: `${title} ${unit}`.trim(), isNumeric: true }))
  return {
    columns: [{ heading: '' }, ...columns],
    rows: results.map(({ label, median }) => [
      label,
      ...metrics.map(({ key, unit }) => formatValue(median[key], unit)),
    ]),
  }
}

/** Each bar is labelled with the range of its runs, and with its ratios to the peers. */
function barChart({ key, title, unit }: Metric, results: readonly ContestantResult[]): Chart {
  const categories = results.map(result => {
    const values = validRuns(result).map(({ metrics }) => metrics[key] ?? 0)
    const range = `${formatValue(Math.min(...values), unit)} to ${formatFigure(Math.max(...values), unit)}`
    const ratios = Object.entries(result.ratios).map(([peer, ratio]) => `${formatRatio(ratio)} ${peer}’s`)
    return [result.label, range, ...ratios].join(' · ')
  })
  const series = [{ name: 'median', values: results.map(({ median }) => median[key] ?? 0) }]
  return { kind: 'bars', title, categories, y: { label: `${title} ${unit}` }, series }
}

/** Returns no chart unless brokers are compared by latency: in a closed loop, the curve merely reflects full windows. */
function latencyCharts({ key, unit }: Metric, results: readonly ContestantResult[]): Chart[] {
  const series = results.flatMap(result => {
    const points = typicalRow(validRuns(result), key)
      ?.latencyCurve?.filter(([percentile]) => percentile >= 50 && percentile <= 99.99)
      .map(([percentile, ms]) => [100 / (100 - percentile), ms] as const)
    return points === undefined ? [] : [{ name: result.label, points }]
  })
  if (unit !== 'ms' || series.length === 0) return []
  const x = { label: 'exceeded by 1 sample in N (100 is p99)', isLogarithmic: true }
  return [{ kind: 'lines', title: 'tail latency', x, y: { label: 'ms', isLogarithmic: true }, series }]
}

function connectedCharts({ key }: Metric, results: readonly ContestantResult[]): Chart[] {
  const series = results.flatMap(result => {
    const points = typicalRow(validRuns(result), key)?.connectedCurve
    return points === undefined ? [] : [{ name: result.label, points }]
  })
  if (series.length === 0) return []
  const x = { label: 'seconds since the connections were lost' }
  return [{ kind: 'lines', title: 'connected devices', x, y: { label: 'devices' }, series }]
}

function validRuns({ runs }: ContestantResult): RunReport[] {
  return runs.filter(({ fault }) => fault === undefined)
}
