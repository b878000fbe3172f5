import { machineOf, type Member, type MemberReplica } from '../../../core/ports/membership.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import type {
  ClusterStatus,
  LoadStatus,
  MemberStatus,
  ReplicaStatus,
} from '../../schemas/admin/node-status.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { CoreParts } from '../assembly/mqtt-parts.ts'
import type { BrokerOptions } from '../broker-ports.ts'
import { adminUrlsOf } from './member-addresses.ts'
import {
  failedOverNodes,
  nodeOfMember,
  offlineNodeStatus,
  withoutFailoverSuffix,
} from './offline-node-status.ts'
import { settingDifferences } from './setting-differences.ts'

export function describeCluster(
  broker: CoreParts,
  ownReplica: MemberReplica | undefined,
  transport: Pick<PeerTransport, 'isUp'>,
  options: Pick<BrokerOptions, 'cluster' | 'nodeId' | 'configuredId' | 'coordination'>,
): ClusterStatus {
  const { coordinator, interest, localIndex, mqtt, forwarder } = broker
  const { connectionCount: connections, held } = mqtt.sessions
  const sessions = held.clientCount
  const { leader } = coordinator.leadership
  const interests = new Map(interest.status().map(status => [status.nodeId, status]))

  const copyOf = ({ at, behindSinceMs, isAwaited, replicas }: MemberReplica): ReplicaStatus => ({
    at: at === undefined ? null : nodeOfMember(at, broker),
    behindSinceMs: behindSinceMs ?? null,
    ...(isAwaited === true && { isAwaited }),
    ...(replicas !== undefined && { replicas: replicas.map(copyOf) }),
  })
  const access = coordinator.members.find(({ nodeId }) => nodeId === options.nodeId)?.access
  const describeMember = (member: Member): MemberStatus => {
    const self = member.nodeId === options.nodeId
    const known = interests.get(member.nodeId)
    const replica = self ? ownReplica : member.replica
    return {
      nodeId:
        member.promotedReplica === undefined ? member.nodeId : withoutFailoverSuffix(member.nodeId, broker),
      incarnation: member.incarnation,
      state: member.state,
      ...(member.isPending === true && { isPending: true }),
      leader: member.nodeId === leader,
      self,
      linkUp: self || transport.isUp(member.nodeId),
      interestKnown: self || known?.known === true,
      filters: self ? localIndex.filterCount : (known?.filters ?? 0),
      version: member.version,
      mqttAddress: member.mqttAddress,
      adminUrl: member.adminUrl,
      ...adminUrlsOf(member),
      startedAtMs: member.startedAtMs,
      load: self ? { connections, sessions } : loadOf(member),
      suspended: self && coordinator.presence.hasLostLease,
      health: member.health ?? null,
      ...(member.isDiskStalled === true && { isDiskStalled: true }),
      ...(member.damage !== undefined && { damage: member.damage }),
      ...(member.state === 'joining' && member.progress !== undefined && { progress: member.progress }),
      accessDiffers: member.access !== undefined && access !== undefined && member.access !== access,
      ...(member.zone === undefined ? {} : { zone: member.zone }),
      ...(replica === undefined ? {} : { replica: copyOf(replica) }),
      ...(member.promotedReplica === undefined
        ? {}
        : { promotedReplica: nodeOfMember(member.promotedReplica, broker) }),
    }
  }
  const offline = offlineNodeStatus({ coordinator, peers: forwarder.peers })
  const failedOver = [...failedOverNodes({ coordinator, peers: forwarder.peers }).keys()].sort()
  const members = [...coordinator.members, ...coordinator.pendingMembers]
  const differingSettings = settingDifferences(coordinator.members)

  return {
    cluster: options.cluster,
    nodeId: options.configuredId ?? options.nodeId,
    coordination: options.coordination.store,
    suspended: coordinator.presence.hasLostLease,
    leader: coordinator.members.filter(({ nodeId }) => nodeId === leader).map(machineOf)[0] ?? leader,
    members: nodesOf(members, describeMember),
    ...(offline.length === 0 ? {} : { offline }),
    ...(failedOver.length === 0 ? {} : { failedOver }),
    ...(differingSettings.length === 0 ? {} : { differingSettings }),
    local: {
      connections,
      sessions,
      queued: mqtt.stats.queued.messages,
      subscriptions: localIndex.subscriptionCount,
      filters: localIndex.filterCount,
    },
    events: broker.eventLog.events,
  }
}

/** Merges the workers of each machine into one node. A promoted replica stays separate, after any node with the same id. */
function nodesOf(members: readonly Member[], describe: (member: Member) => MemberStatus): MemberStatus[] {
  const workers = members.filter(({ promotedReplica }) => promotedReplica === undefined)
  const promotedReplicas = members.filter(({ promotedReplica }) => promotedReplica !== undefined)
  const nodes = [
    ...Array.from(Map.groupBy(workers, machineOf), ([nodeId, own]) =>
      mergeWorkers(nodeId, own.map(describe)),
    ),
    ...promotedReplicas.map(describe),
  ]
  return nodes.sort((one, other) => Number(one.nodeId > other.nodeId) - Number(one.nodeId < other.nodeId))
}

function mergeWorkers(nodeId: string, workers: readonly MemberStatus[]): MemberStatus {
  const [first] = workers as [MemberStatus]
  const main = workers.find(worker => worker.nodeId === nodeId) ?? first
  const replica = mergeReplicas(workers.flatMap(worker => worker.replica ?? []))
  const node = { ...main, nodeId, ...(replica && { replica }) }
  if (workers.length === 1) return node
  const unhealthy = workers.filter(({ health }) => health !== null)
  const progress = workers.find(worker => worker.progress !== undefined)?.progress
  const damage = workers.flatMap(worker => worker.damage ?? []).join('; ')
  const loads = workers.flatMap(({ load }) => load ?? [])
  return {
    ...node,
    state: STATES.find(state => workers.some(worker => worker.state === state)) ?? main.state,
    ...(main.isPending === true && { isPending: workers.every(({ isPending }) => isPending) }),
    leader: workers.some(({ leader }) => leader),
    self: workers.some(({ self }) => self),
    linkUp: workers.every(({ linkUp }) => linkUp),
    interestKnown: workers.every(({ interestKnown }) => interestKnown),
    filters: workers.reduce((sum, { filters }) => sum + filters, 0),
    load: loads.length === 0 ? null : totals(loads, 'connections', 'sessions'),
    suspended: workers.some(({ suspended }) => suspended),
    health:
      unhealthy.length === 0
        ? null
        : unhealthy.map(worker => `${worker.nodeId}: ${worker.health}`).join('; '),
    ...(workers.some(({ isDiskStalled }) => isDiskStalled) && { isDiskStalled: true }),
    ...(progress !== undefined && { progress }),
    ...(damage !== '' && { damage }),
    accessDiffers: workers.some(({ accessDiffers }) => accessDiffers),
  }
}

/** Returns the status of the least replicated worker, with the hosts of all workers. */
function mergeReplicas(workers: readonly ReplicaStatus[]): ReplicaStatus | undefined {
  const isLagging = ({ behindSinceMs }: ReplicaStatus): boolean => behindSinceMs !== null
  const worst =
    workers.find(isLagging) ?? workers.find(({ replicas }) => replicas?.some(isLagging)) ?? workers[0]
  const replicas = workers.flatMap(worker => worker.replicas ?? [worker])
  const hosts = [...new Set(replicas.flatMap(({ at }) => at ?? []))]
  return worst !== undefined && hosts.length > 1 ? { ...worst, hosts } : worst
}

/** In order of precedence: a node has the state of its least ready worker. */
const STATES = ['joining', 'draining', 'ready'] as const

function loadOf({ load }: Member): LoadStatus | null {
  return load === undefined ? null : { connections: load.connections, sessions: load.sessions }
}
