/** Derives the work of one member from the workload of the cluster. */
import { workersPerIndex, type CapacityPlan } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import { interestChanges } from './gossip-load.ts'
import type { NodeTraffic } from './node-load.ts'
import { replicasAmong } from './replication-load.ts'
import { terminatedTlsShare } from './tls-load.ts'
import { retainedUpdatesOf, type MemberRates } from './member-rates.ts'

/** The rates that are proportional to a member's clients. */
const CLIENT_RATES = [
  'clients',
  'publishes',
  'deliveries',
  'remoteForwards',
  'siblingForwards',
  'pings',
  'connects',
  'moves',
  'wills',
  'publishedWills',
  'subscribes',
  'resubscribes',
  'retainedReads',
  'retainedPublishes',
] as const

/** Returns the rates of a worker if its machine's first worker is dedicated, and leaves its clients, queues and replica to the others. */
export function withDedicatedWorker(even: MemberRates): MemberRates {
  const isDedicated = even.role === 'first'
  const share = isDedicated ? 0 : (even.siblings + 1) / even.siblings
  return {
    ...even,
    ...Object.fromEntries(CLIENT_RATES.map(name => [name, share * even[name]])),
    ...(isDedicated && { workload: { ...even.workload, durablePerSecond: 0 } }),
    even,
  }
}

/**
 * Returns the rates of a first worker with an even share of clients. `statuses` is the cluster's retained publishes beyond the workload's
 * regular ones.
 */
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
  const hasRetained = workload.retainedPerClient > 0
  const publishedWills = connects * devices.willShare * devices.publishedWillShare
  const retainedWills = hasRetained ? members * publishedWills : 0
  const retainedUpdates = retainedUpdatesOf(workload) + statuses + retainedWills
  // A clean session always subscribes again.
  const resubscribes = connects * (1 - workload.persistentShare * (1 - devices.resubscribeShare))
  const retainedReads = hasRetained ? resubscribes * devices.retainedReadsPerConnect : 0
  const siblingForwards =
    traffic.publishes * (workload.crossNodeShare - asked.crossNodeShare) * workload.nodesPerForward
  const replicas = replicasAmong(members / workers)
  const tlsShare = terminatedTlsShare(workload)
  const rates: MemberRates = {
    workload,
    remotePeers: members - workers,
    siblings: workers - 1,
    role: 'first',
    workersPerIndex: workersPerIndex(plan),
    replicas,
    hostedShare: replicas,
    tls: { native: tlsShare * devices.nativeTlsShare, node: tlsShare * (1 - devices.nativeTlsShare) },
    clients,
    publishes: traffic.publishes,
    deliveries: traffic.deliveries + retainedReads,
    remoteForwards: members === workers ? 0 : traffic.forwards + traffic.wasted - siblingForwards,
    siblingForwards,
    pings: (clients * devices.pingsPerMinute) / 60,
    connects,
    moves: coordination.movesPerSecond / members,
    wills: connects * devices.willShare,
    publishedWills,
    resubscribes,
    retainedReads,
    subscribes: (clients * workload.churnPerHour) / 3600,
    changes: interestChanges(workload, coordination) / members,
    retainedPublishes: retainedUpdates / members,
    retainedUpdates,
    retainedWillShare: retainedWills && retainedWills / retainedUpdates,
    retainedStatusShare: retainedUpdates && (retainedWills + statuses) / retainedUpdates,
  }
  return run.benchPeers === 0 ? rates : withBenchPeers(rates, run.benchPeers)
}

/** Places the member among a few single-process nodes, which divide the other end of all its messages among them. */
function withBenchPeers(rates: MemberRates, peers: number): MemberRates {
  const forwards = { remoteForwards: rates.publishes, siblingForwards: 0 }
  const replicas = replicasAmong(peers + 1)
  return {
    ...rates,
    ...forwards,
    remotePeers: peers,
    siblings: 0,
    workersPerIndex: 1,
    replicas,
    hostedShare: replicas / peers,
  }
}
