/** Builds the comparison report: the matrix, the simulations, and the derivation of every cell. */
import { bytesText, countText, millionsText } from '../figures.ts'
import { flagOf } from '../parameters.ts'
import type { BarChart, Cell, Report, Section, Table } from '../../bench/document/report.ts'
import {
  isFigure,
  properties,
  type Architecture,
  type Demand,
  type Property,
  type PropertyName,
  type PropertyValue,
} from './architecture.ts'
import type { CompareResult } from './compare-command.ts'
import type { Origin } from './figure.ts'

const names = Object.keys(properties) as PropertyName[]
/** Architectures per table, so that a table fits a terminal. */
const COLUMNS = 3
const marks: Readonly<Record<Origin, string>> = { measured: 'm', simulated: 's', assumed: 'a' }

export function compareReport(result: CompareResult): Report {
  const { nodes, workers, clients, subscriptionsPerClient } = result.plan.asked
  return {
    title: 'Grapevine: architectures compared',
    subtitle:
      `${nodes} nodes${workers === 1 ? '' : ` with ${workers} workers each`}, ` +
      `${millionsText(clients)} clients, ${millionsText(clients * subscriptionsPerClient)} subscriptions` +
      (result.isComplete ? '' : ' (interrupted: not everything was simulated)'),
    sections: [
      matrixSection(result),
      simulationSection(result),
      ...result.architectures.map(reasonSection),
      assumptionSection(result),
    ],
  }
}

function matrixSection({ architectures }: CompareResult): Section {
  const tables: Table[] = []
  for (let from = 0; from < architectures.length; from += COLUMNS) {
    const some = architectures.slice(from, from + COLUMNS)
    tables.push({
      columns: [{ heading: 'Property' }, ...some.map(({ name }) => ({ heading: name, isNumeric: true }))],
      rows: names.map(name => [
        properties[name].title,
        ...some.map(({ cells, needed }) => cellOf(name, cells[name], needed)),
      ]),
    })
  }
  const designs = architectures.map(({ name, design }) => `${name}: ${design}`)
  const demands = architectures.map(
    ({ name, needed }) =>
      `${name} ${countText(needed.claims)} claims, ${countText(needed.changes)} subscription changes`,
  )
  return {
    heading: 'The matrix',
    prose:
      `${designs.join('\n')}\nOrigin of each cell: [m] measured on a machine, [s] simulated or counted by ` +
      'production code, [a] assumed, for the reason given below. Demand of a reconnect storm in this workload, ' +
      `per second: ${demands.join('; ')}.`,
    tables,
    charts: [limitChart(architectures)],
  }
}

function limitChart(architectures: readonly Architecture[]): BarChart {
  return {
    kind: 'bars',
    title: 'Clients until claims, changes, store or routing memory reach their limit',
    categories: architectures.map(({ name }) => name),
    y: { label: 'million clients', isLogarithmic: true },
    series: [
      {
        name: 'clients',
        values: architectures.map(({ cells }) =>
          isFigure(cells.clientsMax) ? cells.clientsMax.value / 1e6 : 0,
        ),
      },
    ],
  }
}

function cellOf(name: PropertyName, value: PropertyValue, needed: Demand): Cell {
  const text = `${textOf(properties[name], value)} [${marks[value.origin]}]`
  if (!isFigure(value)) return { text, verdict: value.verdict }
  const demand = name === 'claimsWall' ? needed.claims : name === 'changesWall' ? needed.changes : undefined
  if (demand !== undefined) return { text, verdict: value.value >= demand ? 'good' : 'bad' }
  if (name === 'spreadP99') return { text, verdict: value.value <= PROPAGATION_MS_MAX ? 'good' : 'bad' }
  return text
}

/** P99 of subscription propagation up to which an architecture is rated good, in ms. */
const PROPAGATION_MS_MAX = 100

function textOf({ unit }: Property, value: PropertyValue): string {
  if (!isFigure(value)) return value.text
  const { value: number } = value
  switch (unit) {
    case 'ms':
      return `${countText(number)} ms`
    case '/s':
      return `${countText(number)}/s`
    case 'bytes':
      return bytesText(number)
    case 'clients':
      return millionsText(number)
    default:
      return countText(number)
  }
}

function simulationSection({ simulations }: CompareResult): Section {
  const { batched, single, gossip, etcd } = simulations
  const claims = [
    ['batched', batched],
    ['single', single],
  ] as const
  const spreads = [
    ['gossip', gossip],
    ['etcd', etcd],
  ] as const
  return {
    heading: 'Simulations',
    prose:
      'Claims: each node runs the production batcher against one store with the measured transaction times, at ' +
      'the rate of a reconnect storm. Propagation: the time until every node routes to a new subscriber, from ' +
      'sim convergence in one rack.',
    tables: [
      {
        columns: ['Claims', 'Count', 'Transactions', 'Throughput', 'P50', 'P99'].map((heading, i) => ({
          heading,
          isNumeric: i > 0,
        })),
        rows: claims.map(([name, result]) =>
          result === undefined
            ? [name, 'interrupted']
            : [
                name,
                countText(result.claims),
                countText(result.transactions),
                `${countText(result.claims / result.seconds)}/s`,
                `${countText(result.p50Ms)} ms`,
                `${countText(result.p99Ms)} ms`,
              ],
        ),
      },
      {
        columns: ['Subscriptions by', 'Changes', 'Mean', 'P50', 'P99', 'Longest'].map((heading, i) => ({
          heading,
          isNumeric: i > 0,
        })),
        rows: spreads.map(([name, result]) =>
          result === undefined
            ? [name, 'interrupted']
            : [
                name,
                countText(result.spread),
                ...[result.meanMs, result.p50Ms, result.p99Ms, result.maxMs].map(convergenceText),
              ],
        ),
      },
    ],
  }
}

function convergenceText(ms: number): string {
  return Number.isFinite(ms) ? `${countText(ms)} ms` : 'never'
}

function reasonSection({ name, cells }: Architecture): Section {
  return {
    heading: `${name}: derivation of each cell`,
    tables: [
      {
        columns: [
          { heading: 'Property' },
          { heading: 'Value', isNumeric: true },
          { heading: 'Origin' },
          { heading: 'Reason' },
        ],
        rows: names.map(property => {
          const value = cells[property]
          return [
            properties[property].title,
            textOf(properties[property], value),
            value.origin,
            value.reasons.join('; '),
          ]
        }),
      },
    ],
  }
}

function assumptionSection({ plan }: CompareResult): Section {
  const { asked, limits, compare } = plan
  return {
    heading: 'Workload and limits; each is a flag',
    tables: [
      {
        columns: [{ heading: 'Flag' }, { heading: 'Value', isNumeric: true }],
        rows: [...Object.entries(asked), ...Object.entries(limits), ...Object.entries(compare)].map(
          ([name, value]) => [`--${flagOf(name)}`, countText(value)],
        ),
      },
    ],
  }
}
