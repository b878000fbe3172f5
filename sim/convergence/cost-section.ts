import type { BarChart, Cell, Section, Table } from '../../bench/document/report.ts'
import { bytesText, countText } from '../figures.ts'
import { formedPoints, total, type Experiment, type Point } from './experiment.ts'
import { pointName, pointTable } from './point-labels.ts'
import { memberCount, type PointResult } from './point.ts'

/** CPU utilization above which a core is saturated. */
const BUSY_SHARE_MAX = 0.9

type Reading = (run: PointResult) => number

/** Reports network traffic, CPU utilization and the load on etcd. */
export function costSection(experiment: Experiment): Section {
  const points = formedPoints(experiment)
  const traffic = pointTable(experiment, points, {
    'gossip sends': point => countText(perChange(point, run => run.gossip.copies)),
    duplicates: point => countText(perChange(point, run => run.gossip.duplicates)),
    'IHAVE+IWANT': point => countText(perChange(point, run => run.gossip.told + run.gossip.asked)),
    gossip: point => bytesText(perChange(point, run => run.gossip.bytes)),
    acks: point => countText(perChange(point, run => run.stream.applied)),
    deltas: point => countText(perChange(point, run => run.stream.deltas)),
    relayed: point => countText(perChange(point, run => run.stream.relayed)),
    streams: point => bytesText(perChange(point, run => run.stream.bytes)),
  })
  const load = pointTable(experiment, points, {
    'digests/s per member': point =>
      countText(perSecond(point, run => run.stream.digests) / memberCount(point.settings)),
    gaps: point => countText(mean(point, run => run.gaps)),
    repairs: point => countText(mean(point, run => run.repairs)),
    'mean CPU': point => cpuCell(mean(point, run => run.cpu.mean)),
    'busiest core': point => cpuCell(mean(point, run => run.cpu.most)),
  })
  return {
    heading: 'Propagation cost',
    prose:
      'Means across seeds. Direct streams carry acknowledgements (acks) for barriers, periodic digests, and deltas ' +
      'when there are too many for gossip. A relayed frame carries many deltas and acks. ' +
      'A gap is a delta that arrived before its predecessor. A repair fetches ' +
      'subscriptions that a node has missed.',
    tables: [
      { caption: 'Traffic per change, summed over all nodes', ...traffic },
      { caption: 'Load per run', ...load },
      ...etcdTables(experiment, points),
    ],
    charts: [trafficChart(experiment, points)],
  }
}

function etcdTables(experiment: Experiment, points: readonly Point[]): readonly Table[] {
  const shown = points.filter(({ settings }) => settings.mode === 'etcd')
  const table = pointTable(experiment, shown, {
    'writes/s': point => countText(perSecond(point, run => run.etcd.writes)),
    'written/s': point => bytesText(perSecond(point, run => run.etcd.bytes)),
    'sent to watchers/s': point => bytesText(perSecond(point, run => run.etcd.watchBytes)),
    stored: point => bytesText(mean(point, run => run.etcd.storedBytes)),
  })
  return shown.length === 0 ? [] : [{ caption: 'Load on etcd: keys and values, without history', ...table }]
}

function trafficChart(experiment: Experiment, points: readonly Point[]): BarChart {
  const parts: Record<string, Reading> = {
    gossip: run => run.gossip.bytes,
    streams: run => run.stream.bytes,
    etcd: run => run.etcd.bytes + run.etcd.watchBytes,
  }
  return {
    kind: 'bars',
    title: 'Traffic per change',
    categories: points.map(point => pointName(experiment, point)),
    y: { label: 'bytes, summed over all nodes' },
    isStacked: true,
    series: Object.entries(parts).map(([name, read]) => ({
      name,
      values: points.map(point => perChange(point, read)),
    })),
  }
}

function cpuCell(share: number): Cell {
  const text = `${(100 * share).toFixed(1)} %`
  if (share <= BUSY_SHARE_MAX) return text
  return { text, verdict: 'bad', note: 'CPU saturated: latencies grow with the length of the run' }
}

function mean({ runs }: Point, read: Reading): number {
  return total(runs, read) / runs.length
}

function perSecond(point: Point, read: Reading): number {
  return mean(point, read) / point.settings.seconds
}

function perChange({ runs }: Point, read: Reading): number {
  const changes = total(runs, run => run.changes)
  return changes === 0 ? 0 : total(runs, read) / changes
}
