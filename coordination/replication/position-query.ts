/** Lets a starting node, which has no links yet, read the positions of its replicas through the coordination store (PROTOCOL 16.15). */
import { pause } from '../../core/backoff.ts'
import { isSupportedRelease } from '../../core/capabilities.ts'
import type { CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { NamedReplica } from '../../core/ports/replication/in-sync-record.ts'
import type { HostedReplica } from '../../core/ports/replication/store-replication.ts'
import { isStorePosition, type StorePosition } from '../../core/store-position.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { encodeRecord, parseRecord } from '../records/json-record.ts'
import { decodeMember } from '../records/member-record.ts'
import { resultOf, watchEntries } from '../store/store-calls.ts'

/**
 * A replica's `ownerPosition`, or the reason why it is unknown:
 * - `lost`: its host no longer has it.
 * - `untold`: its host can promote it, but cannot tell its position.
 * - `silent`: its host is a member, but has not responded.
 * - `down`: its host is not a member, or is refused.
 */
export type PositionReport = StorePosition | 'lost' | 'untold' | 'silent' | 'down'

const POLL_MS = 50
const QUERY_TIMEOUT_MS = 4000

/** Returns a report for each replica, once no host is `silent` or the query has timed out. Rejects with COORDINATION_UNAVAILABLE. */
export async function queryPositions(
  context: CoordinationContext,
  replicas: readonly NamedReplica[],
): Promise<PositionReport[]> {
  const { store, keys, clock, nodeId } = context
  const { leaseId } = await store.grantLease(2 * QUERY_TIMEOUT_MS)
  const success = replicas.map(({ name, nodeId: host }) => ({
    type: 'put' as const,
    key: keys.positionQueries + name,
    value: encodeRecord({ owner: nodeId, host }),
    leaseId,
  }))
  resultOf(await store.transact({ compare: [], success, failure: [] }))
  const endMs = clock.now() + QUERY_TIMEOUT_MS
  for (;;) {
    await pause(clock, POLL_MS)
    const reports = await Promise.all(replicas.map(replica => readReport(context, replica, leaseId)))
    if (!reports.includes('silent') || clock.now() >= endMs) return reports
  }
}

async function readReport(
  { store, keys }: CoordinationContext,
  { name, nodeId: host }: NamedReplica,
  leaseId: string,
): Promise<PositionReport> {
  const { entry } = await store.get(keys.positionReports + name)
  // A report on another lease responds to an earlier query.
  if (entry?.leaseId === leaseId) {
    const { position, isHosted } = parseRecord(entry.value) ?? {}
    if (isStorePosition(position)) return position
    return isHosted === true ? 'untold' : 'lost'
  }
  const [registered] = (await store.range(keys.membersOf(host))).entries
  const member = registered && decodeMember(host, 1, registered.value)
  if (member === undefined || member.promotedReplica !== undefined) return 'down'
  return isSupportedRelease(member) ? 'silent' : 'down'
}

/** Responds to the queries for replicas hosted here. A failed response is not retried, because the node queries again. */
export function reportPositions(
  { store, keys, nodeId }: CoordinationContext,
  held: () => readonly HostedReplica[],
): CoordinationWatch {
  return watchEntries(store, keys.positionQueries, ({ key, value, leaseId }) => {
    const name = key.slice(keys.positionQueries.length)
    // Match by replica name first: this host's node id may have changed.
    const replica = held().find(candidate => candidate.name === name)
    if (replica === undefined && parseRecord(value)?.['host'] !== nodeId) return
    const report = encodeRecord({ isHosted: replica !== undefined, position: replica?.ownerPosition })
    const put = { type: 'put', key: keys.positionReports + name, value: report, leaseId } as const
    store.transact({ compare: [], success: [put], failure: [] }).catch(() => undefined)
  })
}
