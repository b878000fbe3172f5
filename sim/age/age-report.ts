import type { Cell, LineChart, Report, Section, Table } from '../../bench/document/report.ts'
import { seconds } from '../checkers/checker.ts'
import { bytesText, countText, quantityText } from '../figures.ts'
import type { AgeDocument } from './age-command.ts'
import type { Series, Unit } from './verdict.ts'

/** The tables show this many growing classes or violations. The JSON document has all. */
const ROWS_MAX = 40
const PLOTTED_CLASSES_MAX = 6

export function ageReport(run: AgeDocument): Report {
  const { restarts, crashes, modeSwitches, drained, lost, connections, publishes } = run.events
  return {
    title: `A cluster after ${run.weeks} weeks: ${run.isPassed ? 'passed' : 'FAILED'}`,
    subtitle: `seed ${run.seed}, ${quantityText(run.workers, 'worker')} per node`,
    sections: [
      {
        heading: 'Events',
        prose:
          `${restarts} restarts, ${crashes} crashes, ${modeSwitches} mode switches, ${countText(connections)} connections and ` +
          `${countText(publishes)} messages. ${drained + lost} nodes were ` +
          `replaced under new ids: ${drained} drained and ${lost} permanently lost. ${run.scaling.join(' ')}`,
      },
      figureSection(run),
      allowanceSection(run),
      classSection(run),
      violationSection(run),
    ],
  }
}

function figureSection({ figures, censusWeeks }: AgeDocument): Section {
  return {
    heading: 'Census',
    tables: [seriesTable('figure', figures, censusWeeks)],
    charts: figures.map(figure => chart(figure.name, figure.unit, [figure], censusWeeks)),
  }
}

function allowanceSection({ allowed, censusWeeks }: AgeDocument): Section {
  const rows = allowed.map(({ name, place, rule, values, limits, isExceeded }): Cell[] => [
    `${name} (${place})`,
    bytesText(values.at(-1) ?? 0),
    bytesText(limits.at(-1) ?? 0),
    rule,
    isExceeded ? { text: 'exceeded', verdict: 'bad' } : { text: 'within its limit', verdict: 'good' },
  ])
  const columns = [
    { heading: 'state' },
    numeric('at the end'),
    numeric('limit'),
    { heading: 'rule' },
    { heading: 'verdict' },
  ]
  return {
    heading: 'State that outlives its node',
    tables: [{ columns, rows }],
    charts: allowed.map(({ name, place, values, limits }) =>
      chart(
        `${name} (${place})`,
        'bytes',
        [
          { name, values },
          { name: 'limit', values: limits },
        ],
        censusWeeks,
      ),
    ),
  }
}

function classSection({ growingClasses, censusWeeks }: AgeDocument): Section {
  const heading = 'Growing classes'
  if (growingClasses.length === 0) return { heading, prose: 'None.' }
  // The classes of one field differ only in the parts of its entries.
  const byField = Map.groupBy(growingClasses, ({ name }) => /^[^. ]*\.?[^. ]*/.exec(name)?.[0])
  const named = [...byField.values()]
    .flatMap(classes => classes.slice(0, 1))
    .map(series => ({ ...series, name: `${series.place}: ${series.name}` }))
  return {
    heading: `${heading}: ${named.length}`,
    prose:
      'A key prefix counts its keys. A heap class counts the references from a field to instances of a constructor.',
    tables: [seriesTable('class', named.slice(0, ROWS_MAX), censusWeeks)],
    charts: named
      .slice(0, PLOTTED_CLASSES_MAX)
      .map(series => chart(series.name, series.unit, [series], censusWeeks)),
  }
}

function violationSection({ violations }: AgeDocument): Section {
  const heading = 'Violated invariants'
  if (violations.length === 0) return { heading, prose: 'None.' }
  const lines = violations
    .slice(0, ROWS_MAX)
    .map(({ atMs, checker, detail }) => `${seconds(atMs)} s, ${checker}: ${detail}`)
  return { heading: `${heading}: ${violations.length}`, code: lines.join('\n') }
}

/** Shows each series at the end of each third. */
function seriesTable(heading: string, all: readonly Series[], weeks: readonly number[]): Table {
  const shown = [...new Set([1, 2, 3].map(third => Math.ceil((third * weeks.length) / 3) - 1))].filter(
    i => i >= 0,
  )
  return {
    columns: [{ heading }, ...shown.map(i => numeric(`week ${weeks[i]}`)), { heading: 'verdict' }],
    rows: all.map(({ name, unit, values, growth }) => [
      name,
      ...shown.map(i => valueText(values[i] ?? 0, unit)),
      growth > 0 ? { text: 'grows', verdict: 'bad' } : { text: 'no growth', verdict: 'good' },
    ]),
  }
}

function chart(
  title: string,
  unit: Unit,
  curves: readonly Pick<Series, 'name' | 'values'>[],
  weeks: readonly number[],
): LineChart {
  return {
    kind: 'lines',
    title,
    x: { label: 'week' },
    y: { label: unit },
    series: curves.map(({ name, values }) => ({
      name,
      points: values.map((value, i) => [weeks[i] ?? 0, value] as const),
    })),
  }
}

function valueText(value: number, unit: Unit): string {
  return unit === 'bytes' ? bytesText(value) : `${countText(value)}${unit === 'ms' ? ' ms' : ''}`
}

function numeric(heading: string): Table['columns'][number] {
  return { heading, isNumeric: true }
}
