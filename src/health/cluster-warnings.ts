/** Computes the health list that `grapevine status`, the API and the dashboard show. It does no I/O, so the simulator uses it too. */
import { counted } from '../../core/plural.ts'
import { duration } from '../../core/time-text.ts'
import type { ConnectorView } from '../schemas/admin/connectors.ts'
import type { HealthReport, HealthWarning } from '../schemas/admin/health.ts'
import type { ClusterView } from './health-report.ts'
import { replicationWarnings } from './replication-warnings.ts'
import { knownKind, nodeList, WARNING_KINDS, warningOf, type WarningKind } from './warning-kinds.ts'
import type { ManagedEtcdStatus } from '../schemas/admin/cluster.ts'

interface Observations {
  readonly cluster: ClusterView
  /** The reports of the nodes that responded. For the others, only their member records in `cluster` are known. */
  readonly reports: readonly HealthReport[]
  /** The nodes and workers that were asked for a report and did not respond. */
  readonly unresponsive?: readonly string[]
  readonly etcd?: ManagedEtcdStatus | undefined
  readonly connectors?: readonly ConnectorView[]
  /** The names of the queues that have messages and no consumer. */
  readonly unconsumed?: readonly string[]
  /** The number of messages in each default dead-letter queue that has any. */
  readonly deadLetters?: ReadonlyMap<string, number>
}

const KIND_ORDER = Object.keys(WARNING_KINDS)
const GROUPS_NAMED_MAX = 3

/** Returns the warnings, critical ones first. An empty list means that the cluster is healthy. */
export function clusterWarnings(observations: Observations): HealthWarning[] {
  const { cluster, reports, etcd, connectors = [], unconsumed = [] } = observations
  const isCritical = ({ severity }: HealthWarning): number => Number(severity === 'critical')
  return [
    ...nodeWarnings(observations),
    ...replicationWarnings(cluster, reports),
    ...settingWarnings(cluster),
    ...accessWarnings(cluster),
    ...(etcd === undefined ? [] : managedEtcdWarnings(etcd)),
    ...queueWarnings(unconsumed),
    ...deadLetterWarnings(observations.deadLetters),
    ...connectors.flatMap(connectorWarnings),
  ].sort((a, b) => isCritical(b) - isCritical(a) || KIND_ORDER.indexOf(a.kind) - KIND_ORDER.indexOf(b.kind))
}

/** Combines equal findings of several nodes into one warning. */
function nodeWarnings({ cluster, reports, unresponsive = [] }: Observations): HealthWarning[] {
  const groups = new Map<string, { kind: WarningKind; detail: string; nodes: Set<string> }>()
  const add = (nodeId: string, kind: WarningKind, detail: string): void => {
    const key = `${kind} ${detail}`
    groups.getOrInsert(key, { kind, detail, nodes: new Set() }).nodes.add(nodeId)
  }
  for (const { nodeId, findings } of reports)
    for (const { kind, detail } of findings) {
      if (kind === 'replica-set-aside') {
        // Every node reports this for all replica hosts, beginning with the host's id.
        const [host = nodeId] = detail.split(' ', 1)
        add(host, kind, detail.slice(host.length + 1))
      } else add(nodeId, knownKind(kind), detail)
    }
  const reporting = new Set(reports.map(({ nodeId }) => nodeId))
  for (const { nodeId, health, isDiskStalled, damage, promotedReplica } of cluster.members) {
    // A promoted replica shares the shortage of its host.
    if (health !== null && promotedReplica === undefined && !reporting.has(nodeId))
      add(nodeId, isDiskStalled === true ? 'disk-stalled' : 'shortage', health)
    if (damage !== undefined) add(nodeId, 'data-damaged', `found ${damage}; check the disk`)
  }
  // A pending member has no links over which to ask its peers. It reports those that it cannot reach as `link-down`.
  const isSelfPending = cluster.members.some(member => member.nodeId === cluster.nodeId && member.isPending)
  for (const nodeId of isSelfPending ? [] : unresponsive) {
    if (cluster.members.some(member => member.nodeId === nodeId && member.state === 'joining'))
      add(nodeId, 'not-ready', 'not ready (joining)')
    else add(nodeId, 'node-unresponsive', 'not responding (crashed, paused, overloaded or unreachable)')
  }
  return Array.from(groups.values(), ({ kind, detail, nodes }) => {
    const sorted = [...nodes].sort()
    return warningOf(kind, sorted, `${nodeList(sorted)}: ${detail}`)
  })
}

/** Combines the keys that divide the nodes in the same way. The nodes outside the largest group count as affected. */
function settingWarnings({ differingSettings = [] }: ClusterView): HealthWarning[] {
  const byGroups = Map.groupBy(differingSettings, ({ groups }) => JSON.stringify(groups))
  return Array.from(byGroups.values(), differences => {
    const { groups } = differences[0]!
    const keys = differences.map(({ key }) => key).join(', ')
    const sides = groups.slice(0, GROUPS_NAMED_MAX).map(nodes => `(${nodeList(nodes)})`)
    if (groups.length > GROUPS_NAMED_MAX) sides.push('others')
    const message = `settings differ between nodes ${sides.join(' and ')}: ${keys}; make them equal, then run "grapevine reload --all", which names those that need a restart`
    return warningOf('settings-differ', groups.slice(1).flat().sort(), message)
  })
}

/** Reports the differences in users and ACLs that no key explains, as with releases up to 0.4.0, which publish only one digest. */
function accessWarnings(cluster: ClusterView): HealthWarning[] {
  const explained = (cluster.differingSettings ?? [])
    .filter(({ key }) => /^(auth|hooks)\./.test(key))
    .flatMap(({ groups }) => groups.filter(nodes => !nodes.includes(cluster.nodeId)).flat())
  const nodes = cluster.members
    .filter(({ accessDiffers, nodeId }) => accessDiffers && !explained.includes(nodeId))
    .map(({ nodeId }) => nodeId)
  if (nodes.length === 0) return []
  const verb = nodes.length === 1 ? 'has' : 'have'
  const message = `${nodeList(nodes)} ${verb} different users or ACLs than ${cluster.nodeId}: give all nodes the same files, then run "grapevine reload --all"`
  return [warningOf('settings-differ', nodes, message)]
}

function managedEtcdWarnings({ members, warnings }: ManagedEtcdStatus): HealthWarning[] {
  const unhealthy = members.filter(({ state }) => state !== 'leader' && state !== 'follower')
  if (unhealthy.length === 0) return []
  const nodes = unhealthy.map(({ nodeId }) => nodeId)
  const states = unhealthy
    .map(({ nodeId, state }) => `${nodeId} is ${state === 'no-quorum' ? 'running' : state}`)
    .join(', ')
  if (unhealthy.length === members.length)
    return [
      warningOf('etcd-no-quorum', nodes, `etcd has no quorum (${states}); start the voters that are down`),
    ]
  return [
    warningOf('etcd-member-down', nodes, `etcd is degraded: ${warnings.toReversed().join('; ') || states}`),
  ]
}

function queueWarnings(queues: readonly string[]): HealthWarning[] {
  if (queues.length === 0) return []
  const subject = queues.length === 1 ? `queue ${nodeList(queues)} has` : `queues ${nodeList(queues)} have`
  const message = `${subject} messages and no responsive consumer: start one before the queue is full; see grapevine queues`
  return [{ ...warningOf('queue-unconsumed', [], message), queues: [...queues] }]
}

function deadLetterWarnings(counts: Observations['deadLetters']): HealthWarning[] {
  if (counts === undefined || counts.size === 0) return []
  const queues = [...counts.keys()].sort()
  const total = counts.values().reduce((sum, count) => sum + count)
  const message = `${counted(total, 'dead letter')} in ${nodeList(queues)}: see grapevine queues causes NAME, fix the consumer or destination, then run grapevine queues redrive NAME; grapevine queues purge NAME discards them`
  return [{ ...warningOf('dead-letters', [], message), queues }]
}

function connectorWarnings({ name, state, messages, oldestMs, partitions }: ConnectorView): HealthWarning[] {
  if (state !== 'failing' && state !== 'unavailable') return []
  const error = partitions.find(partition => partition.state === 'failing')?.lastError?.text
  const message =
    `connector ${name}: ${state === 'unavailable' ? 'unavailable (an owner is unreachable)' : state}, ` +
    `backlog ${counted(messages, 'message')}${oldestMs === null ? '' : `, oldest ${duration(oldestMs)}`}` +
    (error === undefined ? '' : `: ${error}`)
  return [{ ...warningOf('connector-failing', [], message), connector: name }]
}
