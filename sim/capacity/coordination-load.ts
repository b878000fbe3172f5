/**
 * Calculates the load that sessions put on the coordination store for each reconnect profile, from the rates of
 * claims and releases and the compaction schedule. Database and memory sizes come from the calibrated costs per record.
 */
import { OPERATIONS_MAX } from '../../coordination/claims/claim-batcher.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { COMPACTION_INTERVAL_MS, KEPT_HISTORY_MS } from '../../coordination/leader/leader-compaction.ts'
import { LOAD_REPORT_INTERVAL_MS } from '../../coordination/members/load-report.ts'
import { encodeOwnership } from '../../coordination/records/session-record.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'
import { clientName } from './filter-names.ts'
import { terminatedTlsShare } from './tls-load.ts'

/**
 * Reconnect profiles. `sticky`: to the session's owner, every `reconnectMinutes`; a persistent session then needs no claim.
 * `hourly`: to any node, every `reconnectMinutes`. `storm`: to any node, every `stormMinutes`. `loss`: like `sticky`, on one machine fewer.
 * `return`: to the session's owner, every `stormMinutes`, with a retained status.
 */
export const reconnectProfiles = ['sticky', 'hourly', 'storm', 'loss', 'return'] as const
export type ReconnectProfile = (typeof reconnectProfiles)[number]

/** Compaction speed of etcd 3.4.23 on one core, in records per second. A compaction scans every record. */
const COMPACTED_PER_SECOND = 100_000
/** With two million records, etcd's memory peaked at this multiple of their steady size (docs/operate/ETCD.md). */
const MAINTENANCE_MEMORY_FACTOR = 3.4
/** Raft entries in etcd's memory: `--snapshot-count=10000`, and the 5,000 that it keeps for slow followers. */
export const RAFT_LOG_ENTRIES_MAX = 15_000

export interface CoordinationLoad {
  readonly connectsPerSecond: number
  /** Connects that reach a different machine or worker than before, and so migrate the session if it is persistent. */
  readonly movesPerSecond: number
  readonly claimsPerSecond: number
  /** Ownership records deleted for sessions that end with their connection. */
  readonly releasesPerSecond: number
  /** Always 0, because a will in etcd is written with a claim or release. Kept for readers of the JSON report. */
  readonly willWritesPerSecond: number
  /** Hourly growth of etcd's revision history. */
  readonly historyBytesPerHour: number
  /** Peak size of etcd's revision history, before compaction. */
  readonly historyBytes: number
  readonly databaseBytes: number
  readonly memoryBytes: number
  /** The memory during compaction and defragmentation. */
  readonly peakMemoryBytes: number
  /** CPU use of a single etcd server for claims, releases, wills and leases. */
  readonly cores: number
}

export interface StoreFigures {
  readonly records: number
  /** Size of one session ownership record, key and value. */
  readonly recordBytes: number
  /** Number of member and leader keys, which are attached to leases. Session keys are not. */
  readonly leaseKeys: number
  /** Peak rate of watch events for load reports in member keys, summed over all nodes. */
  readonly watchEventsPerSecond: number
  /** Minimum time to claim the sessions of a failed node. */
  readonly deathTakeoverSeconds: number
}

export function coordinationLoad(
  workload: Workload,
  profile: ReconnectProfile,
  { values }: Pick<Constants, 'values'>,
  willShare = 0,
): CoordinationLoad {
  const { clients, nodes, workers, persistentShare } = workload
  const isStorm = profile === 'storm' || profile === 'return'
  const isRoaming = profile === 'storm' || profile === 'hourly'
  const minutes = isStorm ? workload.stormMinutes : workload.reconnectMinutes
  const connectsPerSecond = clients / (minutes * 60)
  const returningShare = isRoaming ? workers / nodes : 1
  // Over plain TCP, the client id selects the worker. Over TLS, the address or the session ticket does.
  const missShare = workers > 1 ? terminatedTlsShare(workload) * workload.workerMissShare : 0
  const movesPerSecond = connectsPerSecond * (1 - returningShare * (1 - missShare))
  const clean = connectsPerSecond * (1 - persistentShare)
  const claimsPerSecond = movesPerSecond * persistentShare + clean
  const releasesPerSecond = clean
  // A persistent session keeps its will in its replicated journal.
  const storedWillShare = willShare * (1 - persistentShare)
  const revisions = claimsPerSecond + releasesPerSecond + 2 * storedWillShare * connectsPerSecond
  const records = clients * (1 + storedWillShare)
  const revisionBytes = values['etcd.bytesPerRecordOnDisk'].value
  const historyBytesPerSecond = revisions * revisionBytes
  const keptSeconds = (KEPT_HISTORY_MS + COMPACTION_INTERVAL_MS) / 1000 + records / COMPACTED_PER_SECOND
  // A reconnect storm ends once every client has reconnected; the usual rate applies afterwards.
  const stormSeconds = isStorm ? Math.min(keptSeconds, minutes * 60) : keptSeconds
  const afterwards =
    stormSeconds < keptSeconds
      ? coordinationLoad(workload, isRoaming ? 'hourly' : 'sticky', { values }, willShare)
          .historyBytesPerHour / 3600
      : 0
  const historyBytes = historyBytesPerSecond * stormSeconds + afterwards * (keptSeconds - stormSeconds)
  const recordBytes = records * values['etcd.bytesPerRecordInMemory'].value
  const logBytes =
    Math.min(records, RAFT_LOG_ENTRIES_MAX * OPERATIONS_MAX) * values['etcd.bytesPerLoggedClaim'].value
  return {
    connectsPerSecond,
    movesPerSecond,
    claimsPerSecond,
    releasesPerSecond,
    willWritesPerSecond: 0,
    historyBytesPerHour: historyBytesPerSecond * 3600,
    historyBytes,
    databaseBytes: records * revisionBytes + historyBytes,
    memoryBytes: recordBytes + logBytes,
    peakMemoryBytes: Math.max(recordBytes + logBytes, recordBytes * MAINTENANCE_MEMORY_FACTOR),
    cores:
      ((claimsPerSecond + releasesPerSecond) * values['etcd.cpuUsPerClaim'].value +
        nodes * values['etcd.cpuUsPerMemberSecond'].value) /
      1e6,
  }
}

/** Returns etcd's key counts, its watch load and the time to claim a failed node's sessions at `claimsPerSecond`. */
export function storeFigures({ clients, nodes, workers }: Workload, claimsPerSecond: number): StoreFigures {
  return {
    records: clients,
    recordBytes: recordBytes(),
    leaseKeys: nodes + 1,
    watchEventsPerSecond: (nodes * nodes * 1000) / LOAD_REPORT_INTERVAL_MS,
    // `nodes` counts each worker, and all workers of a node fail with it.
    deathTakeoverSeconds: ((clients / nodes) * workers) / claimsPerSecond,
  }
}

/** Returns the size of a migrated session's ownership record. */
function recordBytes(): number {
  const value = encodeOwnership({
    node: 'node-12',
    incarnation: 123_456_789,
    epoch: 1,
    tokenRevision: 0,
    nonce: '0123456789a',
    expiry: 86_400,
    how: 'moved',
    from: 'node-7',
    sinceMs: 1_800_000_000_000,
  })
  return coordinationKeys('mesh').session(clientName(0)).length + value.length
}
