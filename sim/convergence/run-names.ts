/** Labels the runs of a sweep by the fields in which they differ. */
import type { Constants } from '../constants/constants.ts'
import type { Cell, Table } from '../../bench/document/report.ts'
import type { PointResult, PointSettings } from './point.ts'
import { sweptFields, type Scenario } from './scenario.ts'

/** A finished or interrupted sweep. */
export interface Convergence {
  readonly scenario: Scenario
  readonly constants: Constants
  /** The settings of all requested runs, including unfinished ones. */
  readonly points: readonly PointSettings[]
  readonly results: readonly PointResult[]
}

export type SweptField = (typeof sweptFields)[number]

export const fieldTexts: Record<SweptField, { heading: string; text: (value: string | number) => string }> = {
  profile: { heading: 'profile', text: value => `${value}` },
  nodes: { heading: 'nodes', text: value => `${value} nodes` },
  changesPerSecond: { heading: 'changes/s', text: value => `${value}/s` },
  batchIntervalMs: { heading: 'batch ms', text: value => `batch ${value} ms` },
  gossipDegree: { heading: 'degree', text: value => `degree ${value}` },
  heartbeatMs: { heading: 'heartbeat ms', text: value => `heartbeat ${value} ms` },
  loss: { heading: 'loss %', text: value => `${Number(value) * 100} % loss` },
}

/** Maximum number of runs in one line chart. */
export const CURVES_MAX = 8

/** Returns the runs that produced results. */
export function successfulRuns({ results }: Convergence): readonly PointResult[] {
  return results.filter(({ fault }) => fault === undefined)
}

/** Returns the fields that differ between runs, or `nodes` if none does. */
function variedFields({ scenario }: Convergence): readonly SweptField[] {
  const varied = sweptFields.filter(field => scenario[field].length > 1)
  return varied.length === 0 ? ['nodes'] : varied
}

/** Builds a table of runs, with the varied fields as the first columns, followed by `headings`. */
export function runTable(
  convergence: Convergence,
  headings: readonly string[],
  rows: readonly (readonly Cell[])[],
): Table {
  const fields = variedFields(convergence)
  return {
    columns: [
      ...fields.map(field => ({ heading: fieldTexts[field].heading, isNumeric: field !== 'profile' })),
      ...headings.map(heading => ({ heading, isNumeric: true })),
    ],
    rows,
  }
}

/** Returns the leading cells of a run's row in a `runTable`. */
export function runCells(convergence: Convergence, { settings }: PointResult): readonly string[] {
  return variedFields(convergence).map(field =>
    String(field === 'loss' ? settings.loss * 100 : settings[field]),
  )
}

/** Returns a run's label in a chart. */
export function runName(convergence: Convergence, { settings }: PointResult): string {
  return variedFields(convergence)
    .map(field => fieldTexts[field].text(settings[field]))
    .join(', ')
}
