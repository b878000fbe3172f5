/**
 * One row per run. Every scenario has the same columns, so files can be concatenated. `Inf`, `TRUE`, `FALSE` and empty
 * cells are the spellings that both pandas and R parse by default.
 */
import { flagOf } from '../parameters.ts'
import { constantsDigest, type Experiment } from './experiment.ts'
import { recoverySeconds } from './partition-section.ts'
import type { Misses, Percentiles, PointResult } from './point.ts'
import { sweptFields } from './scenario.ts'

type Value = string | number | boolean | undefined
type Columns = Readonly<Record<string, (run: PointResult) => Value>>

const settingColumns: Columns = {
  ...Object.fromEntries(
    (
      [
        ...sweptFields,
        'seed',
        'seconds',
        'arrivals',
        'warmUpSeconds',
        'nodesPerCore',
        'filtersPerNode',
        'turnMs',
      ] as const
    ).map(field => [flagOf(field).replaceAll('-', '_'), (run: PointResult) => run.settings[field]]),
  ),
  partition: ({ settings: { partition } }) =>
    partition && `${partition.from}-${partition.to}:${partition.cut}`,
}

const latencyColumns: Columns = {
  ...percentileColumns('', ['p50', 'p90', 'p95', 'p99', 'max'], run => run.everywhere),
  ...percentileColumns('per_node_', ['p50', 'p99'], run => run.perNode),
}

const workloadColumns: Columns = {
  changes: run => run.changes,
  restarts: run => run.restarts,
  never_applied: run => run.neverApplied,
  formed_ms: run => run.formedMs,
  partition_recovery_s: recoverySeconds,
  ...percentileColumns('catch_up_', ['p50', 'max'], run => run.catchUp),
  ...percentileColumns('settled_suback_', ['p50', 'p99'], run => run.settledBarrier.suback),
  ...percentileColumns('quorum_suback_', ['p50', 'p99'], run => run.suback.quorum),
  ...percentileColumns('all_suback_', ['p50', 'p99'], run => run.suback.all),
  settled_timeouts: run => run.settledBarrier.timedOut,
  quorum_timeouts: run => run.refused.quorum,
  all_timeouts: run => run.refused.all,
  ...probeColumns('local', run => run.misses.local),
  ...probeColumns('local_100ms', run => run.misses.settled),
  ...probeColumns('settled', run => run.settledBarrier.misses),
  ...probeColumns('quorum', run => run.misses.quorum),
  ...probeColumns('all', run => run.misses.all),
  gossip_published: run => run.gossip.published,
  gossip_sends: run => run.gossip.copies,
  gossip_duplicates: run => run.gossip.duplicates,
  gossip_ihave: run => run.gossip.told,
  gossip_iwant: run => run.gossip.asked,
  gossip_bytes: run => run.gossip.bytes,
  stream_deltas: run => run.stream.deltas,
  stream_acks: run => run.stream.applied,
  stream_relayed: run => run.stream.relayed,
  stream_digests: run => run.stream.digests,
  stream_bytes: run => run.stream.bytes,
  etcd_writes: run => run.etcd.writes,
  etcd_bytes: run => run.etcd.bytes,
  etcd_watch_bytes: run => run.etcd.watchBytes,
  etcd_stored_bytes: run => run.etcd.storedBytes,
  gaps: run => run.gaps,
  repairs: run => run.repairs,
  cpu_mean: run => run.cpu.mean,
  cpu_max: run => run.cpu.most,
}

export function convergenceCsv({ points, software, constants }: Experiment): string {
  const digest = constantsDigest(constants)
  const columns: Columns = {
    ...settingColumns,
    converged: run => run.converged,
    ...ifFormed(latencyColumns, Infinity),
    ...ifFormed(workloadColumns, undefined),
    fault: run => run.fault,
    version: () => software.version,
    commit: () => software.commit,
    constants: () => digest,
  }
  const rows = points
    .flatMap(({ runs }) => runs)
    .map(run => Object.values(columns).map(read => cellOf(read(run))))
  return [Object.keys(columns), ...rows].map(cells => `${cells.join(',')}\n`).join('')
}

/** Makes the columns hold `otherwise` for a run whose cluster did not form. */
function ifFormed(columns: Columns, otherwise: Value): Columns {
  return Object.fromEntries(
    Object.entries(columns).map(([name, read]) => [
      name,
      run => (run.fault === undefined ? read(run) : otherwise),
    ]),
  )
}

function percentileColumns(
  prefix: string,
  names: readonly (keyof Percentiles)[],
  read: (run: PointResult) => Percentiles,
): Columns {
  return Object.fromEntries(
    names.map(name => [`${prefix}${name}_ms`, run => (read(run).count === 0 ? undefined : read(run)[name])]),
  )
}

function probeColumns(barrier: string, read: (run: PointResult) => Misses): Columns {
  return { [`${barrier}_probes`]: run => read(run).sent, [`${barrier}_misses`]: run => read(run).missed }
}

function cellOf(value: Value): string {
  if (value === Infinity) return 'Inf'
  if (typeof value === 'boolean') return value ? 'TRUE' : 'FALSE'
  const text = String(value ?? '')
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}
