import type { InterestExchange } from '../../../gossip/interest-exchange.ts'
import type { RetainedReplication } from '../../../routing/retained/retained-replication.ts'
import { findConfigured, type Member, type MemberReplica } from '../../../core/ports/membership.ts'
import type { ReadinessCheck } from '../../../core/ports/operator/node-status.ts'
import type { ClockSkew } from '../../../core/cluster-clock.ts'
import { duration } from '../../../core/time-text.ts'
import type { BrokerOptions } from '../broker-ports.ts'

export type Phase = 'new' | 'joining' | 'serving' | 'stopping'

/** A clock that is further ahead makes valid tokens and certificates look expired, so clients are better served elsewhere. */
const READY_AHEAD_MS_MAX = 600_000

interface BrokerView {
  /** The node may act as the owner of its sessions. */
  readonly isOwner: boolean
  /** The node has no lease in the coordination store and is running on peer leases. */
  readonly isOnPeerLeases: boolean
  /** The node is on peer leases although most machines reach the coordination store. */
  readonly isIsolated: boolean
  readonly phase: Phase
  /** Why this node is not linked with every member; undefined if it is. */
  readonly meshObstacle: string | undefined
  readonly interest: Pick<InterestExchange, 'missing' | 'unheard'>
  readonly retained: Pick<RetainedReplication, 'isSynchronized' | 'progress' | 'clockComplaints'>
  readonly clockSkew?: ClockSkew | undefined
  readonly othersCount: number
  /** Why the coordination store rejects this node's requests; undefined if it does not. */
  readonly storeRefusal: string | undefined
  /** Describes the failure or stall of the local store; undefined while it completes writes. */
  readonly storeError: string | undefined
  /** The memory or disk shortage that stops this node from storing new data, if any. */
  readonly shortage: string | undefined
  /** Status of this node's replica; undefined if the node is not replicated or has not joined yet. */
  readonly replica?: MemberReplica | undefined
}

/** Returns the core checks of `/ready`. They only report: a broker with a failing check may still accept clients. */
export function brokerReadiness(view: BrokerView): ReadinessCheck[] {
  const { isOwner, isOnPeerLeases, isIsolated, storeRefusal, phase, meshObstacle, interest } = view
  const { retained, othersCount, storeError, shortage, replica } = view
  const isServing = phase === 'serving'
  return [
    {
      name: 'coordination',
      ok: isOwner && !isIsolated && storeRefusal === undefined,
      ...(isOnPeerLeases && { warns: true }),
      ...coordinationState(view),
    },
    {
      name: 'mesh',
      ok: isServing || meshObstacle === undefined,
      detail: meshObstacle ?? 'linked with every member',
    },
    {
      name: 'interest',
      ok: isServing,
      detail: isServing ? 'subscriptions exchanged with every member' : interestDetail(interest),
    },
    {
      name: 'retained',
      ok: isServing || retained.isSynchronized,
      detail: retained.isSynchronized
        ? 'retained messages synchronized with every member'
        : (retained.progress ?? 'retained messages are still being synchronized with other members'),
    },
    clockCheck(view.clockSkew, retained.clockComplaints, othersCount),
    // A shortage only warns: a full node still serves its connected clients and existing sessions.
    {
      name: 'storage',
      ok: storeError === undefined,
      ...(shortage !== undefined && { warns: true, kind: 'shortage' }),
      ...(storeError !== undefined && { kind: 'disk-stalled' }),
      detail: storeError ?? (shortage === undefined ? 'writable' : `not storing new data: ${shortage}`),
    },
    {
      name: 'listeners',
      ok: isServing,
      detail: isServing ? 'serving clients' : `not serving clients: ${phase}`,
    },
    // Always ok, even if acknowledgements wait for the replica: an orchestrator might not start the replica host until this node is ready.
    ...(replica === undefined ? [] : [{ name: 'copy', ok: true, detail: replicaDetail(replica) } as const]),
  ]
}

function interestDetail({ missing, unheard }: BrokerView['interest']): string {
  const awaited: string[] = []
  if (missing.length > 0) awaited.push(`subscriptions from [${missing.join(', ')}]`)
  if (unheard.length > 0) awaited.push(`[${unheard.join(', ')}] to confirm the subscriptions of this node`)
  if (awaited.length === 0) return 'no subscriptions are outstanding, but this node is not serving'
  return `waiting for ${awaited.join(' and for ')}`
}

function replicaDetail({ at, behindSinceMs, isAwaited, replicas }: MemberReplica): string {
  if (behindSinceMs === undefined && replicas !== undefined)
    return replicas.every(replica => replica.behindSinceMs === undefined)
      ? `the replicas on ${replicas.map(replica => replica.at).join(' and ')} are in sync`
      : `warning: only the replica on ${at} is in sync`
  if (behindSinceMs === undefined) return `the replica on ${at} is in sync`
  const what =
    isAwaited === true
      ? 'acknowledgements are blocked (sessions.inSyncReplicasMin)'
      : 'sessions are not replicated'
  const warning = `warning: ${what} since ${new Date(behindSinceMs).toISOString()}`
  return at === undefined
    ? `${warning}: no member on another machine can host a replica`
    : `${warning}, until the replica on ${at} has caught up`
}

/** Fails if more than half of the other members reject this node's stamps as ahead (PROTOCOL 10.1). */
function clockCheck(
  skew: ClockSkew | undefined,
  complaints: RetainedReplication['clockComplaints'],
  othersCount: number,
): ReadinessCheck {
  const offsets = complaints.map(({ nodeId, aheadMs }) => `${aheadMs} ms ahead of ${nodeId}`).join(', ')
  const ok = complaints.length * 2 <= othersCount
  if (ok && skew !== undefined) return skewCheck(skew)
  const detail = ok
    ? `agrees with the other members${offsets === '' ? '' : ` (but ${offsets})`}`
    : `the clock of this machine is ${offsets}, which reject its retained messages; synchronize the clock (NTP)`
  return { name: 'clock', ok, ...(!ok && { kind: 'clock-ahead' }), detail }
}

function skewCheck({ aheadMs, disputedBy }: ClockSkew): ReadinessCheck {
  // Rounded, so that the workers of a machine report the same text.
  const seconds = Math.round(Math.abs(aheadMs) / 1000)
  const offset = `${seconds === 0 ? 'less than 1s' : duration(seconds * 1000)} ${aheadMs > 0 ? 'ahead of' : 'behind'}`
  return {
    name: 'clock',
    ok: disputedBy !== undefined || aheadMs <= READY_AHEAD_MS_MAX,
    warns: true,
    kind: aheadMs > 0 ? 'clock-ahead' : 'clock-behind',
    detail:
      disputedBy === undefined
        ? `the clock of this machine is ${offset} the other machines, so the node uses their time; synchronize the clock (NTP)`
        : `the clock of this machine is ${offset} that of ${disputedBy}, so retained messages can be misordered; synchronize both clocks (NTP)`,
  }
}

function coordinationState(view: BrokerView): Pick<ReadinessCheck, 'kind' | 'detail'> {
  const { isOwner, isOnPeerLeases, isIsolated, storeRefusal, phase } = view
  if (storeRefusal !== undefined)
    return {
      kind: 'etcd-refusing',
      detail: `the coordination store rejects requests from this node, so new sessions are refused: ${storeRefusal}`,
    }
  if (!isOwner)
    return {
      // Every start and stop passes through a moment without a lease.
      ...(phase === 'serving' && { kind: 'node-suspended' }),
      detail: 'no lease: the coordination store is unavailable, or the node has not joined',
    }
  if (isIsolated)
    return {
      kind: 'etcd-unreachable',
      detail:
        'cannot reach etcd although most machines can, so it fails readiness and serves only the clients that it has; check its firewall rules and coordination.etcd.endpoints',
    }
  if (!isOnPeerLeases) return { detail: 'lease held' }
  return {
    kind: 'etcd-unreachable',
    detail:
      'no lease, running on peer leases from all other members: connected clients are served, new sessions are refused until the coordination store is available',
  }
}

/** The first worker reports readiness for the whole node, so it waits for the other workers, including former ones that hold sessions. */
export function workersReadiness(
  { nodeId, configuredId = nodeId, workers = [] }: BrokerOptions,
  members: readonly Member[],
  awaitedWorkers: readonly string[] = [],
): ReadinessCheck[] {
  if (workers[0] !== configuredId) return []
  if (awaitedWorkers.length > 0) {
    const detail = `waiting for former workers to start and hand over their sessions: ${awaitedWorkers.join(', ')}; if one logs worker.retirement-failed, fix the error that it names`
    return [{ name: 'workers', ok: false, detail }]
  }
  if (workers.length < 2) return []
  const missing = workers.slice(1).filter(worker => findConfigured(members, worker)?.state !== 'ready')
  const detail =
    missing.length === 0 ? `all ${workers.length} are serving` : `not serving: ${missing.join(', ')}`
  return [{ name: 'workers', ok: missing.length === 0, detail }]
}
