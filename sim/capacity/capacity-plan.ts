/**
 * The input of a capacity calculation: the cluster, its workload and the resource limits.
 *
 * The defaults describe ten million clients that are hashed over 20 nodes. They assume TLS, four wildcard filters per device, one 1 KB QoS
 * 1 message per client per minute, one retained message per client, and ten queued messages in 10 % of sessions.
 */
import { limits } from '../../core/limits.ts'
import { SHARING_MACHINES_MIN } from '../../routing/retained/sharing/sharing-policy.ts'
import { readParameters, real, refuse, whole, type ValuesOf } from '../parameters.ts'

/** Default of `retained.sharedIndexMessagesMin`. */
export const SHARED_INDEX_MESSAGES_MIN = 200_000

export const workloadParameters = {
  nodes: whole(20, 1, limits.clusterNodesMax, 'brokers'),
  workers: whole(1, 1, 64, 'worker processes per node (node.workers)'),
  clients: whole(10_000_000, 1, 10_000_000_000, 'connected clients in the whole cluster'),
  subscriptionsPerClient: whole(10, 1, 10_000, 'subscriptions per client'),
  distinctShare: real(1, 0.000_001, 1, 'distinct filters per non-wildcard subscription'),
  deviceWildcards: whole(
    4,
    0,
    limits.wildcardShapesMax - 1,
    'subscriptions per client that are wildcards with its own id, each of a different shape',
  ),
  wildcardShare: real(
    0.01,
    0,
    1,
    'share of subscriptions with other wildcards, which clients have in common',
  ),
  wildcardFilters: whole(50_000, 0, 100_000_000, 'distinct wildcard filters of that kind in the cluster'),
  sharedShare: real(0.001, 0, 1, 'share of subscriptions that are shared subscriptions'),
  sharedGroups: whole(1_000, 0, 100_000_000, 'distinct shared subscriptions in the cluster'),
  persistentShare: real(1, 0, 1, 'share of sessions that are persistent'),
  reconnectMinutes: real(
    60,
    0.1,
    1_000_000,
    'minutes between a client’s reconnects in the sticky, hourly and loss profiles',
  ),
  stormMinutes: real(
    10,
    0.1,
    1_000_000,
    'minutes between a client’s reconnects in the storm and return profiles',
  ),
  churnPerHour: real(1, 0, 1_000_000, 'subscription changes per client per hour, excluding reconnects'),
  publishesPerMinute: real(1, 0, 1_000_000, 'messages published per client per minute'),
  messageBytes: whole(1_000, 1, 16_777_216, 'bytes of a message on the wire, headers included'),
  acknowledgedShare: real(
    1,
    0,
    1,
    'share of messages at QoS 1, which are stored and replicated; the rest are QoS 0',
  ),
  storedShare: real(
    1,
    0,
    1,
    'share of QoS 1 deliveries whose PUBACK takes over 3 ms; the others need no disk write',
  ),
  tlsShare: real(1, 0, 1, 'share of clients that connect over TLS'),
  tlsOffloadShare: real(0, 0, 1, 'share of TLS connections that end at a load balancer'),
  workerMissShare: real(
    0.1,
    0,
    1,
    'share of TLS clients that return to their node but reach another worker, as with a new address and no ticket',
  ),
  deliveriesPerPublish: real(1, 0, 1_000_000, 'subscribers per message'),
  crossNodeShare: real(
    0.95,
    0,
    1,
    'share of messages with subscribers on other nodes; the default follows from --nodes and --deliveries-per-publish',
  ),
  nodesPerForward: real(
    1,
    1,
    limits.clusterNodesMax - 1,
    'nodes to which each such message is forwarded; the default follows from the same flags',
  ),
  retainedPerClient: real(1, 0, 1_000, 'retained messages per client'),
  retainedUpdatesPerHour: real(1, 0, 1_000_000, 'updates of each retained message per hour'),
  retainedLargeShare: real(0.3, 0, 1, 'share of retained messages that are large'),
  retainedSmallBytes: whole(500, 0, 16_777_216, 'bytes of a small retained message'),
  retainedLargeBytes: whole(10_000, 0, 16_777_216, 'bytes of a large retained message'),
  queueingShare: real(0.1, 0, 1, 'share of sessions with queued messages'),
  queuedMessages: whole(10, 0, 1_000_000, 'queued messages in each such session'),
  durableQueues: whole(1, 1, limits.queuesMax, 'durable queues, counting each consumer group'),
  durablePerSecond: real(
    0,
    0,
    1_000_000_000,
    'messages per second appended to and consumed from all durable queues',
  ),
  durableWaiting: whole(0, 0, 1_000_000_000_000, 'backlog of all durable queues, in messages'),
  batchIntervalMs: real(
    20,
    0.1,
    60_000,
    'batch interval for subscription changes, ms (routing.batchIntervalMs)',
  ),
} as const

/** The part of the workload that `sim compare` does not use. */
export const deviceParameters = {
  nativeTlsShare: real(
    1,
    0,
    1,
    'share of the nodes’ TLS connections on the native engine; 0 without the addon',
  ),
  pingsPerMinute: real(1, 0, 1_000, 'PINGREQ packets per client per minute'),
  willShare: real(1, 0, 1, 'share of clients with a will'),
  publishedWillShare: real(
    1,
    0,
    1,
    'share of connections that end without DISCONNECT, so that their will is published and retained',
  ),
  resubscribeShare: real(1, 0, 1, 'share of clients that subscribe again after resuming a session'),
  retainedReadsPerConnect: real(
    1,
    0,
    1_000_000,
    'retained messages that a client receives when it subscribes again',
  ),
  statusesPerReturn: real(
    1,
    0,
    1_000,
    'retained messages that a client publishes on connecting in the return profile',
  ),
  sharedRetainedIndex: whole(
    1,
    0,
    1,
    '1 if the workers of a node share one retained index (retained.sharedIndexMessagesMin); the default is 0 below 200,000 retained messages',
  ),
  dedicatedIndexWorker: whole(
    0,
    0,
    1,
    '1 if the first worker of a node keeps the shared index and serves no clients (node.dedicatedIndexWorker)',
  ),
  passwordHashUs: real(
    0,
    0,
    10_000_000,
    'µs of CPU per connect for a slow password hash; a cached password and an ACL are always included',
  ),
} as const

export const limitParameters = {
  memoryPerNodeGb: real(16, 0.1, 100_000, 'memory of a node, GB'),
  coresPerNode: real(1, 0.01, 1_024, 'cores per node'),
  networkPerNodeMbit: real(1_000, 0.1, 10_000_000, 'network of a node, Mbit/s each way'),
  diskPerNodeGb: real(500, 0.1, 10_000_000, 'disk of a node, GB'),
  kernelBytesPerConnection: whole(8_192, 0, 16_777_216, 'kernel memory per connection, bytes'),
  etcdQuotaGb: real(8, 0.001, 100_000, 'quota of etcd, GB; at 80 % new persistent sessions are refused'),
  etcdMemoryGb: real(16, 0.1, 100_000, 'memory of an etcd member, GB'),
  claimsPerSecond: real(0, 0, 100_000_000, 'claims per second that etcd sustains; 0 uses the measured value'),
  wastedMax: real(10, 0, 100_000, 'maximum false positive forwards per 100 messages'),
} as const

/** Inputs of the memory model that `sim calibrate` does not measure. Take the sizes from a real cluster (docs/measure/CAPACITY.md). */
export const memoryParameters = {
  offlineShare: real(
    0,
    0,
    1,
    'share of clients that are offline with a persistent session; affects memory only',
  ),
  processMb: real(200, 0, 100_000, 'resident memory of a cluster member without sessions, MB'),
  balancerBytesPerClient: whole(
    32_768,
    0,
    16_777_216,
    'memory of a load balancer per TLS connection that it terminates, bytes',
  ),
  offlineSessionBytes: whole(
    1_600,
    0,
    16_777_216,
    'resident memory per offline session with up to ten subscriptions, bytes',
  ),
  deviceWildcardBytes: whole(
    110,
    0,
    16_777_216,
    'extra memory per wildcard with a connected client’s own id, compared with an exact filter, bytes',
  ),
} as const

export const runParameters = {
  seed: whole(1, 0, 2 ** 32 - 1, 'random seed for wildcards and probes'),
  localSample: real(1, 0.000_1, 1, 'share of one node’s subscriptions to build; sizes are scaled up'),
  memoryMax: real(0, 0, 1_000_000, 'memory the run may use, GB; 0 means 80 % of free memory'),
  benchPeers: whole(
    0,
    0,
    100,
    'predict the CPU use of a benchmark in which one worker exchanges all its messages with this many nodes',
  ),
} as const

export type Workload = ValuesOf<typeof workloadParameters>
export type Limits = ValuesOf<typeof limitParameters>

export type MemoryModel = ValuesOf<typeof memoryParameters>

export interface CapacityPlan {
  /** The workload as requested. */
  readonly asked: Workload
  /** `asked`, with every worker counted as a node. */
  readonly workload: Workload
  readonly devices: ValuesOf<typeof deviceParameters>
  readonly limits: Limits
  readonly memory: MemoryModel
  readonly run: ValuesOf<typeof runParameters>
  /** Additional client counts to evaluate, ascending. */
  readonly sizes: readonly number[]
}

export const defaultSizes = '20000000,50000000,100000000'

/** Parses the flag values in `given`. Throws CONFIG_INVALID listing the invalid values, or else the conflicts between values. */
export function capacityPlan(given: ReadonlyMap<string, string>): CapacityPlan {
  const faults: string[] = []
  const workload = withFittedDefaults(readParameters(workloadParameters, given, faults), given)
  const devices = readParameters(deviceParameters, given, faults)
  const isBelowThreshold =
    !given.has('shared-retained-index') &&
    workload.clients * workload.retainedPerClient < SHARED_INDEX_MESSAGES_MIN
  const bounds = readParameters(limitParameters, given, faults)
  const memory = readParameters(memoryParameters, given, faults)
  const run = readParameters(runParameters, given, faults)
  const sizes = readSizes(given.get('sizes') ?? defaultSizes, faults)
  // Skip the conflict checks if any value is invalid: they would only add noise.
  if (faults.length === 0) faults.push(...contradictions(workload))
  refuse('the workload', faults)
  const others = sizes.filter(size => size !== workload.clients)
  return {
    asked: workload,
    workload: ofMembers(workload),
    devices: isBelowThreshold ? { ...devices, sharedRetainedIndex: 0 } : devices,
    limits: bounds,
    memory,
    run,
    sizes: [...new Set(others)].sort((a, b) => a - b),
  }
}

/**
 * Caps the defaults of `--wildcard-filters` and `--shared-groups` at the workload's number of such subscriptions, but not below 1.
 * A default is left unchanged if its `wildcardShare` or `sharedShare` is 0. The defaults for forwards are those of hashed clients.
 */
export function withFittedDefaults(workload: Workload, given: ReadonlyMap<string, string>): Workload {
  const subscriptions = workload.clients * workload.subscriptionsPerClient
  const fitted = (flag: string, count: number, share: number): number =>
    given.has(flag) || share === 0 ? count : Math.min(count, Math.max(1, Math.round(subscriptions * share)))
  const hashed = hashedForwards(workload)
  return {
    ...workload,
    ...(!given.has('cross-node-share') && { crossNodeShare: hashed.crossNodeShare }),
    ...(!given.has('nodes-per-forward') && { nodesPerForward: hashed.nodesPerForward }),
    wildcardFilters: fitted('wildcard-filters', workload.wildcardFilters, workload.wildcardShare),
    sharedGroups: fitted('shared-groups', workload.sharedGroups, workload.sharedShare),
  }
}

/** Each subscriber of a message is on a random node. */
function hashedForwards({ nodes, deliveriesPerPublish }: Workload) {
  if (nodes === 1 || deliveriesPerPublish <= 1)
    return { crossNodeShare: deliveriesPerPublish * (1 - 1 / nodes), nodesPerForward: 1 }
  const crossNodeShare = 1 - nodes ** -deliveriesPerPublish
  const remoteNodes = expectedDistinctCount(nodes, deliveriesPerPublish) * (1 - 1 / nodes)
  return { crossNodeShare, nodesPerForward: Math.min(nodes - 1, remoteNodes / crossNodeShare) }
}

/** Counts each worker as a node. A message between two workers of one node then counts as crossing nodes. */
export function ofMembers(asked: Workload): Workload {
  const { nodes, workers, crossNodeShare, nodesPerForward, deliveriesPerPublish } = asked
  if (workers === 1) return asked
  const localShare = Math.max(0, Math.min(1, deliveriesPerPublish) - crossNodeShare)
  const subscribersPerNode = deliveriesPerPublish / nodesPerForward
  return {
    ...asked,
    nodes: nodes * workers,
    crossNodeShare: crossNodeShare + localShare * (1 - 1 / workers),
    nodesPerForward:
      nodesPerForward * (subscribersPerNode > 1 ? expectedDistinctCount(workers, subscribersPerNode) : 1),
  }
}

/** Returns how many workers share one index, which the first of them keeps. */
export function workersPerIndex({ asked, devices }: CapacityPlan): number {
  return devices.sharedRetainedIndex === 1 && asked.nodes >= SHARING_MACHINES_MIN ? asked.workers : 1
}

export function hasDedicatedWorker(plan: CapacityPlan): boolean {
  return plan.devices.dedicatedIndexWorker === 1 && workersPerIndex(plan) > 1
}

/** Returns how many workers of a node serve clients. */
export function clientWorkers(plan: CapacityPlan): number {
  return plan.asked.workers - Number(hasDedicatedWorker(plan))
}

/** Parses comma-separated client counts, or `none`. */
function readSizes(text: string, faults: string[]): number[] {
  if (text === 'none') return []
  return text.split(',').map(part => {
    const size = /^\d+$/.test(part) ? Number(part) : NaN
    if (!(size >= 1 && size <= workloadParameters.clients.to))
      faults.push(`--sizes: expected numbers of clients separated by commas, or none, got ${part}`)
    return size
  })
}

/** Returns conflicts between parameters that are individually valid. */
export function contradictions(workload: Workload): string[] {
  const { nodes, workers, clients, subscriptionsPerClient, nodesPerForward } = workload
  const { wildcardShare, wildcardFilters, sharedShare, sharedGroups } = workload
  const faults: string[] = []
  const subscriptions = clients * subscriptionsPerClient
  if (clients < nodes * workers)
    faults.push(`--clients: ${clients} clients leave some of ${nodes} nodes without any`)
  if (nodes * workers > limits.clusterNodesMax)
    faults.push(`--workers: a cluster has at most ${limits.clusterNodesMax} members, not ${nodes * workers}`)
  if (wildcardShare + sharedShare > 1) faults.push('--wildcard-share, --shared-share: their sum exceeds 1')
  if (nodes === 1 && workload.crossNodeShare > 0) faults.push('--cross-node-share: there is no other node')
  if (nodesPerForward > Math.max(1, nodes - 1))
    faults.push(`--nodes-per-forward: there are only ${nodes - 1} other nodes, not ${nodesPerForward}`)
  const kinds = [
    ['wildcard-filters', wildcardFilters, 'wildcard-share', wildcardShare],
    ['shared-groups', sharedGroups, 'shared-share', sharedShare],
  ] as const
  for (const [countFlag, count, shareFlag, share] of kinds) {
    const theirs = Math.round(subscriptions * share)
    if (share > 0 && count === 0) faults.push(`--${countFlag}: 0, though --${shareFlag} is ${share}`)
    else if (share > 0 && count > Math.max(1, theirs))
      faults.push(`--${countFlag}: ${count} exceeds the number of such subscriptions, ${theirs}`)
  }
  return faults
}

/** One node's subscriptions by kind, and its numbers of distinct filters. */
export interface NodeSubscriptions {
  readonly clients: number
  readonly all: number
  readonly exact: number
  readonly exactFilters: number
  /** Wildcard subscriptions that contain a client's own id. */
  readonly device: number
  /** Number of `device` subscriptions per client, rounded up. */
  readonly deviceShapes: number
  /** Distinct filters in the node's Bloom filter: exact ones, plus wildcards after the first `verbatimWildcardsPerShapeMax` per shape. */
  readonly hashedFilters: number
  readonly wildcard: number
  readonly shared: number
}

/** Returns the subscriptions of a node with an equal share of the clients, rounded up. */
export function nodeSubscriptions(workload: Workload): NodeSubscriptions {
  const clients = Math.ceil(workload.clients / workload.nodes)
  const all = clients * workload.subscriptionsPerClient
  const wildcard = Math.round(all * workload.wildcardShare)
  const shared = Math.min(all - wildcard, Math.round(all * workload.sharedShare))
  const device = Math.min(all - wildcard - shared, clients * workload.deviceWildcards)
  const deviceShapes = Math.ceil(device / clients)
  const exact = all - wildcard - shared - device
  const exactFilters = Math.ceil(exact * workload.distinctShare)
  const verbatimMax = limits.verbatimWildcardsPerShapeMax
  const summarized =
    Math.max(0, device - deviceShapes * verbatimMax) +
    Math.max(0, Math.round(expectedDistinctCount(workload.wildcardFilters, wildcard)) - verbatimMax)
  const hashedFilters = exactFilters + summarized
  return { clients, all, wildcard, shared, device, deviceShapes, exact, exactFilters, hashedFilters }
}

/** Estimates the number of distinct filters chosen when each of `subscriptions` picks one of `different` at random. */
export function expectedDistinctCount(different: number, subscriptions: number): number {
  return different === 0
    ? 0
    : different * -Math.expm1(subscriptions * Math.log1p(-1 / Math.max(2, different)))
}
