import type { Chart, Section } from '../../bench/document/report.ts'
import { runCells, runName, runTable, successfulRuns, type Convergence } from './run-names.ts'

/** CPU utilization above which a core is saturated. */
const BUSY_SHARE_MAX = 0.9

/** Reports the cost of propagation: network traffic per change, and CPU utilization. */
export function costSection(convergence: Convergence): Section {
  const shown = successfulRuns(convergence)
  const rows = shown.map(result => {
    const { changes, gossip, stream, settings, cpu } = result
    const background = stream.digests / settings.seconds / settings.nodes
    return [
      ...runCells(convergence, result),
      per(gossip.copies, changes),
      percent(gossip.copies === 0 ? 0 : gossip.duplicates / gossip.copies),
      per(gossip.told + gossip.asked, changes),
      kilobytes(gossip.bytes / changes),
      per(stream.applied, changes),
      per(stream.deltas, changes),
      kilobytes(stream.bytes / changes),
      background.toFixed(1),
      String(result.gaps),
      String(result.repairs),
      percent(cpu.mean),
      cpu.most > BUSY_SHARE_MAX
        ? {
            text: percent(cpu.most),
            verdict: 'bad' as const,
            note: 'CPU saturated: latencies grow with the length of the run',
          }
        : percent(cpu.most),
    ]
  })
  const headings = [
    'gossip sends',
    'duplicates',
    'control',
    'gossip kB',
    'applied',
    'deltas',
    'stream kB',
    'digests/s',
    'gaps',
    'repairs',
    'mean CPU',
    'busiest',
  ]
  const bars: Chart = {
    kind: 'bars',
    title: 'Messages per change',
    categories: shown.map(result => runName(convergence, result)),
    y: { label: 'messages per change, all nodes together' },
    isStacked: true,
    series: [
      { name: 'gossip sends', values: shown.map(({ gossip, changes }) => gossip.copies / changes) },
      {
        name: 'gossip control',
        values: shown.map(({ gossip, changes }) => (gossip.told + gossip.asked) / changes),
      },
      { name: 'applied', values: shown.map(({ stream, changes }) => stream.applied / changes) },
      { name: 'deltas by stream', values: shown.map(({ stream, changes }) => stream.deltas / changes) },
      {
        name: 'digests and repairs',
        values: shown.map(({ stream, changes }) => (stream.digests + stream.repairs) / changes),
      },
    ],
  }
  return {
    heading: 'Propagation cost',
    prose:
      'Per change, summed over all nodes. Gossip: transmissions, the share that were duplicates, control ' +
      'messages (advertisements and requests) and total bytes. Streams: “applied” acknowledgements, which ' +
      'satisfy barriers; deltas, which use streams when there are too many for gossip; and total bytes. Digests ' +
      'are per node per second and are sent even without changes. A gap is a delta that arrived before its ' +
      'predecessor. A repair fetches part of a node’s interest after a loss.',
    tables: [runTable(convergence, headings, rows)],
    charts: shown.length === 0 ? [] : [bars],
  }
}

function percent(value: number): string {
  return `${(100 * value).toFixed(value < 0.1 ? 1 : 0)} %`
}

function per(count: number, changes: number): string {
  return changes === 0 ? '–' : (count / changes).toFixed(count / changes < 10 ? 2 : 0)
}

function kilobytes(bytes: number): string {
  return (bytes / 1000).toFixed(bytes < 10_000 ? 2 : 1)
}
