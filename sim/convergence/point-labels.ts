/** Labels the points of a sweep, in tables and charts, by the fields in which they differ. */
import type { Cell, Table } from '../../bench/document/report.ts'
import type { Experiment, Point } from './experiment.ts'
import { intervalRank } from './median-interval.ts'
import type { PointSettings } from './point.ts'
import { sweptFields, type Scenario, type SweptField } from './scenario.ts'

interface FieldLabels {
  readonly heading: string
  readonly axis: string
  /** `#` stands for the value. */
  readonly phrase: string
  readonly isPercent?: boolean
}

export const fieldLabels: Record<SweptField, FieldLabels> = {
  mode: { heading: 'mode', axis: 'mode', phrase: '#' },
  profile: { heading: 'profile', axis: 'network profile', phrase: '#' },
  nodes: { heading: 'nodes', axis: 'nodes', phrase: '# nodes' },
  nodeWorkers: { heading: 'workers', axis: 'workers per node', phrase: 'workers #' },
  changesPerSecond: { heading: 'changes/s', axis: 'changes per second', phrase: '# changes/s' },
  unsubscribeShare: {
    heading: 'unsub %',
    axis: 'unsubscribes (%)',
    phrase: '# % unsubscribes',
    isPercent: true,
  },
  churnPerMinute: { heading: 'churn/min', axis: 'member restarts per minute', phrase: '# restarts/min' },
  churnKind: { heading: 'churn', axis: 'kind of restart', phrase: 'restart by #' },
  batchIntervalMs: { heading: 'batch ms', axis: 'batch interval (ms)', phrase: 'batch # ms' },
  gossipDegree: { heading: 'degree', axis: 'gossip degree', phrase: 'degree #' },
  gossipLazy: { heading: 'lazy', axis: 'IHAVE recipients per heartbeat', phrase: '# lazy peers' },
  floodPublish: { heading: 'flood', axis: 'flood publishing', phrase: 'flooding #' },
  heartbeatMs: { heading: 'heartbeat ms', axis: 'heartbeat (ms)', phrase: 'heartbeat # ms' },
  latencyMs: { heading: 'latency ms', axis: 'added one-way latency (ms)', phrase: '# ms added latency' },
  loss: { heading: 'loss %', axis: 'packet loss (%)', phrase: '# % loss', isPercent: true },
}

/** Maximum number of curves in one chart. */
export const CURVES_MAX = 8
/** If the varied fields need more characters, tables refer to points by number, so that they fit 120 columns. */
const LEADING_WIDTH_MAX = 32

export function variedFields(scenario: Scenario): readonly SweptField[] {
  return sweptFields.filter(field => scenario[field].length > 1)
}

/** Converts a value to the unit of its labels. */
export function shownValue(field: SweptField, value: PointSettings[SweptField]): string | number {
  if (typeof value === 'boolean') return value ? 'on' : 'off'
  return fieldLabels[field].isPercent === true ? Number((Number(value) * 100).toPrecision(12)) : value
}

export function fieldPhrase(field: SweptField, values: readonly PointSettings[SweptField][]): string {
  return fieldLabels[field].phrase.replace('#', values.map(value => shownValue(field, value)).join(' · '))
}

export function settingsPhrase(fields: readonly SweptField[], settings: PointSettings): string {
  return fields.map(field => fieldPhrase(field, [settings[field]])).join(', ')
}

export function pointName({ scenario }: Experiment, { settings }: Point): string {
  return settingsPhrase(namingFields(scenario), settings)
}

/** The cell of a point in each column, by heading. */
type Columns = Readonly<Record<string, (point: Point) => Cell>>

/** Builds a table with a row per point. Its first columns identify the point. */
export function pointTable(experiment: Experiment, points: readonly Point[], columns: Columns): Table {
  const leading = isNumbered(experiment) ? numberColumn(experiment) : fieldColumns(experiment)
  return tableOf(points, { ...leading, ...columns })
}

/** Returns the table of each point's settings, if other tables refer to points by number. */
export function keyTables(experiment: Experiment): readonly Table[] {
  if (!isNumbered(experiment)) return []
  return [tableOf(experiment.points, { ...numberColumn(experiment), ...fieldColumns(experiment) })]
}

export function msText(ms: number): string {
  return ms === Infinity ? 'never' : ms.toFixed(ms < 10 ? 2 : ms < 100 ? 1 : 0)
}

/** Rounds down, so that the level is never overstated. */
export function confidenceText(seeds: number): string {
  return `${Math.floor(1000 * intervalRank(seeds).confidence) / 10} %`
}

function namingFields(scenario: Scenario): readonly SweptField[] {
  const varied = variedFields(scenario)
  return varied.length === 0 ? ['nodes'] : varied
}

function isNumbered({ scenario }: Experiment): boolean {
  const widths = variedFields(scenario).map(field =>
    Math.max(fieldLabels[field].heading.length, ...scenario[field].map(value => String(value).length)),
  )
  return widths.reduce((sum, width) => sum + width + 2, 0) > LEADING_WIDTH_MAX
}

function numberColumn({ points }: Experiment): Columns {
  return { point: ({ settings }) => String(points.findIndex(point => point.settings === settings) + 1) }
}

function fieldColumns({ scenario }: Experiment): Columns {
  return Object.fromEntries(
    namingFields(scenario).map(field => [
      fieldLabels[field].heading,
      ({ settings }: Point) => String(shownValue(field, settings[field])),
    ]),
  )
}

function tableOf(points: readonly Point[], columns: Columns): Table {
  return {
    columns: Object.keys(columns).map(heading => ({
      heading,
      isNumeric: !['mode', 'profile', 'churn', 'flood', 'verdict'].includes(heading),
    })),
    rows: points.map(point => Object.values(columns).map(cellOf => cellOf(point))),
  }
}
