import type { Cell, Section } from '../../bench/document/report.ts'
import { countText } from '../figures.ts'
import { formedPoints, hasBudget, total, type Experiment, type Point } from './experiment.ts'
import { median } from './median-interval.ts'
import { msText, pointTable } from './point-labels.ts'
import type { Misses, Percentiles, PointResult } from './point.ts'

/** Budget for the share of messages that miss a subscription 100 ms after its SUBACK. */
const LATE_MISSES_MAX = 0.0001

/** Reports the SUBACK latency and the missed messages of each barrier. */
export function barrierSection(experiment: Experiment): Section {
  const points = formedPoints(experiment)
  const latency = pointTable(experiment, points, {
    settled: point =>
      subackText(
        point,
        run => run.settledBarrier.suback,
        run => run.settledBarrier.timedOut,
      ),
    quorum: point =>
      subackText(
        point,
        run => run.suback.quorum,
        run => run.refused.quorum,
      ),
    all: point =>
      subackText(
        point,
        run => run.suback.all,
        run => run.refused.all,
      ),
  })
  const misses = pointTable(experiment, points, {
    local: point => missCell(point, run => run.misses.local),
    'local + 100 ms': point => missCell(point, run => run.misses.settled, LATE_MISSES_MAX),
    settled: point => missCell(point, run => run.settledBarrier.misses),
    quorum: point => missCell(point, run => run.misses.quorum),
    all: point => missCell(point, run => run.misses.all, 0),
  })
  return {
    heading: 'SUBACK barriers',
    prose:
      'A barrier (routing.subackBarrier) delays SUBACK until other nodes know the subscription. After a timeout, ' +
      'settled, the default, still grants it; quorum and all refuse it, and their p99 excludes refusals. A probe is ' +
      'published on every other node as soon as news of the SUBACK could reach it. At high rates, a sample is probed.',
    tables: [
      { caption: 'SUBACK p99 in ms, median across seeds (timeouts of all seeds)', ...latency },
      { caption: 'Probes that missed the subscription, in % of all seeds’ probes', ...misses },
    ],
  }
}

function subackText(
  { runs }: Point,
  latency: (run: PointResult) => Percentiles,
  timeouts: (run: PointResult) => number,
): string {
  const p99 = median(runs.map(latency).map(({ count, p99 }) => (count === 0 ? Infinity : p99)))
  return `${msText(p99)} (${total(runs, timeouts)})`
}

function missCell({ runs, settings }: Point, read: (run: PointResult) => Misses, shareMax = 1): Cell {
  const sent = total(runs, run => read(run).sent)
  if (sent === 0) return '–'
  const share = total(runs, run => read(run).missed) / sent
  const text = countText(100 * share)
  if (share <= shareMax || !hasBudget(settings)) return text
  return { text, verdict: 'warn', note: `above the budget of ${100 * shareMax} % in these runs` }
}
