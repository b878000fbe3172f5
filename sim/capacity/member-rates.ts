/** Derives the work of one member, which is a node or one of its workers, from the workload of the cluster. */
import { turnMsAt } from '../../core/coalescing-policy.ts'
import { workersPerIndex, type CapacityPlan, type Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import { interestChanges } from './gossip-load.ts'
import type { NodeTraffic } from './node-load.ts'
import { terminatedTlsShare } from './tls-load.ts'

/** Counts of events are per second. The member receives as many forwards, migrations and changes per peer as it sends. */
export interface MemberRates {
  /** Supplies the sizes, shares and settings that the fields below do not. */
  readonly workload: Workload
  /** Members on other machines. */
  readonly remotePeers: number
  /** Other workers of this machine. */
  readonly siblings: number
  /** A machine has one first worker and, if it has several, one that relays while the cluster uses relays. */
  readonly role: 'first' | 'relay' | 'other'
  /** Workers that share one retained index. */
  readonly workersPerIndex: number
  /** Writes to the replica that this member hosts, relative to its own writes. */
  readonly hostedShare: number
  /** Shares of the clients, by the engine that terminates their TLS. */
  readonly tls: { readonly native: number; readonly node: number }
  readonly publishes: number
  readonly deliveries: number
  readonly remoteForwards: number
  readonly siblingForwards: number
  readonly pings: number
  /** Includes `moves` and `wills`. */
  readonly connects: number
  /** Connects of clients that were last connected to another member. */
  readonly moves: number
  /** Connects with a will. */
  readonly wills: number
  readonly subscribes: number
  /** Filters added to or removed from this member's interest. */
  readonly changes: number
  readonly retainedPublishes: number
  /** Retained publishes in the whole cluster. */
  readonly retainedUpdates: number
}

/** Returns the rates of a machine's first worker. `statuses` is the cluster's retained publishes beyond the workload's regular ones. */
export function memberRates(
  plan: CapacityPlan,
  traffic: NodeTraffic,
  coordination: CoordinationLoad,
  statuses: number,
): MemberRates {
  const { asked, workload, devices, run } = plan
  const { nodes: members, workers } = workload
  const clients = workload.clients / members
  const connects = coordination.connectsPerSecond / members
  const retainedUpdates = retainedUpdatesOf(workload) + statuses
  const siblingForwards = traffic.publishes * (workload.crossNodeShare - asked.crossNodeShare)
  const tlsShare = terminatedTlsShare(workload)
  const rates: MemberRates = {
    workload,
    remotePeers: members - workers,
    siblings: workers - 1,
    role: 'first',
    workersPerIndex: workersPerIndex(plan),
    hostedShare: 1,
    tls: { native: tlsShare * devices.nativeTlsShare, node: tlsShare * (1 - devices.nativeTlsShare) },
    publishes: traffic.publishes,
    deliveries: traffic.deliveries,
    remoteForwards: members === workers ? 0 : traffic.forwards + traffic.wasted - siblingForwards,
    siblingForwards,
    pings: (clients * devices.pingsPerMinute) / 60,
    connects,
    moves: coordination.movesPerSecond / members,
    wills: connects * devices.willShare,
    subscribes: (clients * workload.churnPerHour) / 3600,
    changes: interestChanges(workload, coordination) / members,
    retainedPublishes: retainedUpdates / members,
    retainedUpdates,
  }
  return run.benchPeers === 0 ? rates : withBenchPeers(rates, run.benchPeers)
}

/** Places the member among a few single-process nodes, which divide the other end of all its messages among them. */
function withBenchPeers(rates: MemberRates, peers: number): MemberRates {
  const forwards = { remoteForwards: rates.publishes, siblingForwards: 0 }
  return {
    ...rates,
    ...forwards,
    remotePeers: peers,
    siblings: 0,
    workersPerIndex: 1,
    hostedShare: 1 / peers,
  }
}

/** Returns the regular retained updates per second in the whole cluster. */
export function retainedUpdatesOf({ clients, retainedPerClient, retainedUpdatesPerHour }: Workload): number {
  return (clients * retainedPerClient * retainedUpdatesPerHour) / 3600
}

/** Returns the packets per second from connected clients. */
export function clientInputs({
  workload,
  publishes,
  retainedPublishes,
  deliveries,
  pings,
}: MemberRates): number {
  return publishes + retainedPublishes + pings + workload.acknowledgedShare * deliveries
}

/** Returns the minimum duration of an event loop turn, or 0 if the member is too quiet to coalesce its input. */
export function turnMsOf(rates: MemberRates): number {
  const { acknowledgedShare, persistentShare } = rates.workload
  return turnMsAt(clientInputs(rates), rates.deliveries * acknowledgedShare * persistentShare)
}
