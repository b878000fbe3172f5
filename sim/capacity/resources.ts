/** Compares a workload's use of each cluster resource with its limit and rates it good, warn or bad. */
import { IN_USE_MAX } from '../../coordination/store/store-size.ts'
import type { Constants } from '../constants/constants.ts'
import { rangeText } from '../figures.ts'
import { nodeSubscriptions, workersPerIndex, type CapacityPlan } from './capacity-plan.ts'
import { reconnectProfiles } from './coordination-load.ts'
import { cpuUses } from './node-cpu.ts'
import {
  expectedStructures,
  nodeDisk,
  nodeMemory,
  sumOf,
  type NodeMemory,
  type Structures,
} from './node-load.ts'
import { largestUse, profileLoad, type ProfileLoad } from './profile-load.ts'

/** V8's maximum Map size. The local index keeps non-shared exact filters in a single Map, except those in `PackedSubscriptions`. */
export const MAP_ENTRIES_MAX = 2 ** 24
const WARN_UTILIZATION = 0.7

/** Units whose use is summed over a node's worker processes. */
const PER_WORKER_UNITS: ReadonlySet<Unit> = new Set(['bytes', 'cores', 'bits/s'])

export type Unit = 'bytes' | 'cores' | 'thread' | 'bits/s' | 'per second' | 'filters' | 'per 100'

export interface Resource {
  readonly name: string
  /** Whether the limit applies per node or to the cluster's etcd. */
  readonly scope: 'node' | 'etcd'
  /** For CPU, the upper end of the range. */
  readonly use: number
  readonly limit: number
  readonly unit: Unit
  readonly verdict: 'good' | 'warn' | 'bad'
  readonly note: string
}

/** The estimated resource use of the cluster at one client count. */
export interface Load {
  readonly clients: number
  readonly structures: Structures
  readonly memory: NodeMemory
  readonly disk: Readonly<Record<string, number>>
  readonly profiles: readonly ProfileLoad[]
  readonly resources: readonly Resource[]
}

export function loadOf(plan: CapacityPlan, constants: Constants, built?: Structures): Load {
  const { workload } = plan
  const structures = built ?? expectedStructures(workload)
  const memory = nodeMemory(plan, structures, constants)
  const disk = nodeDisk(workload, constants, workersPerIndex(plan))
  const profiles = reconnectProfiles.map(profile => profileLoad(plan, profile, structures, constants))
  const load = { clients: workload.clients, structures, memory, disk, profiles }
  return { ...load, resources: resourcesOf(plan, constants, load) }
}

/** Returns the session claims per second that etcd sustains: `--claims-per-second` if it is not 0, or else the calibrated rate. */
export function claimsLimit({ limits }: CapacityPlan, { values }: Constants): number {
  return limits.claimsPerSecond || values['etcd.claimsPerSecondBatched'].value
}

/**
 * Returns, by resource name, the approximate client count from which use stays above the limit, or Infinity. It scans
 * upwards before bisecting, because use is not monotonic: false positives drop whenever the Bloom filters double in size.
 */
export function clientsWhenFull(plan: CapacityPlan, constants: Constants): ReadonlyMap<string, number> {
  const usesAt = (clients: number): readonly Resource[] =>
    loadOf({ ...plan, workload: { ...plan.workload, clients } }, constants).resources
  const found = new Map<string, number>()
  let before = plan.workload.nodes
  for (let clients = before; clients <= CLIENTS_MAX; clients *= STEP) {
    for (const [index, { name, use, limit }] of usesAt(clients).entries()) {
      if (use <= limit) found.delete(name)
      if (use <= limit || found.has(name)) continue
      const isBeyond = (candidate: number): boolean => {
        const resource = usesAt(candidate)[index]
        return resource !== undefined && resource.use > resource.limit
      }
      found.set(name, bisected(before, clients, isBeyond))
    }
    before = clients
  }
  for (const { name } of usesAt(before)) if (!found.has(name)) found.set(name, Infinity)
  return found
}

/** Returns the most retained updates per second that the CPU and the network sustain beside the rest of the sticky workload. */
export function retainedRateMax(plan: CapacityPlan, constants: Constants): number {
  const isBeyond = (perSecond: number): boolean => {
    const retainedUpdatesPerHour = (3600 * perSecond) / plan.workload.clients
    const workload = { ...plan.workload, retainedPerClient: 1, retainedUpdatesPerHour }
    return loadOf({ ...plan, workload }, constants).resources.some(
      ({ name, use, limit }) => use > limit && /^((processor|main thread) \(sticky|network)/.test(name),
    )
  }
  return isBeyond(1) ? 0 : bisected(1, 1e9, isBeyond)
}

const CLIENTS_MAX = 1e12
const STEP = 1.1

/** Finds the threshold between `low` (within the limit) and `high` (over it), to 0.1 %. */
function bisected(low: number, high: number, isBeyond: (clients: number) => boolean): number {
  while (high / low > 1.001) {
    const middle = Math.sqrt(low * high)
    if (isBeyond(middle)) high = middle
    else low = middle
  }
  return Math.round(high)
}

function resourcesOf(plan: CapacityPlan, constants: Constants, load: Omit<Load, 'resources'>): Resource[] {
  const { workload, limits } = plan
  const { structures, profiles } = load
  const [usual] = profiles
  const found: Resource[] = []
  const add = (
    name: string,
    scope: Resource['scope'],
    unit: Unit,
    use: number,
    limit: number,
    note: string,
  ): void => {
    // Estimates are per worker, so multiply them by the node's worker count.
    const whole = scope === 'node' && PER_WORKER_UNITS.has(unit) ? use * workload.workers : use
    const verdict = whole <= limit * WARN_UTILIZATION ? 'good' : whole <= limit ? 'warn' : 'bad'
    found.push({ name, scope, unit, use: whole, limit, verdict, note })
  }
  const { retained, ...rest } = load.memory
  const memoryMax = limits.memoryPerNodeGb * 1e9
  add(
    'memory without retained messages',
    'node',
    'bytes',
    sumOf(rest),
    memoryMax,
    'clients, sessions, routing, failover',
  )
  add(
    'memory of retained messages',
    'node',
    'bytes',
    retained,
    memoryMax,
    'every node indexes all of them; payloads are on disk',
  )
  add('memory', 'node', 'bytes', sumOf(load.memory), memoryMax, 'both together')
  for (const { profile, processor, cores } of profiles) {
    const note = `${rangeText(cores, workload.workers)}; largest share: ${cpuUses[largestUse(processor)]}`
    add(`processor (${profile})`, 'node', 'cores', cores.high, limits.coresPerNode, note)
  }
  for (const { profile, mainThread } of profiles)
    add(
      `main thread (${profile})`,
      'node',
      'thread',
      mainThread.high,
      1,
      `${rangeText(mainThread)} on the busiest worker`,
    )
  const compaction = Math.max(...profiles.map(({ compactionThread }) => compactionThread.high))
  add('compaction thread', 'node', 'thread', compaction, 1, 'retained updates in the busiest profile')
  const networkMax = limits.networkPerNodeMbit * 1e6
  add(
    'network in',
    'node',
    'bits/s',
    (usual?.traffic.bytesIn ?? 0) * 8,
    networkMax,
    'clients, forwards, durable queues, gossip, replication',
  )
  add(
    'network out',
    'node',
    'bits/s',
    (usual?.traffic.bytesOut ?? 0) * 8,
    networkMax,
    'deliveries, forwards, durable queues, gossip, replication',
  )
  add('disk', 'node', 'bytes', sumOf(load.disk), limits.diskPerNodeGb * 1e9, 'sessions, queues, retained')
  const { exactFilters } = nodeSubscriptions(workload)
  add('filters in one index', 'node', 'filters', exactFilters, MAP_ENTRIES_MAX, 'maximum size of a V8 Map')
  const wasted = structures.wastedPerMessage * 100
  add(
    'wasted forwards',
    'node',
    'per 100',
    wasted,
    limits.wastedMax,
    'per 100 messages; bloom filters of 2^26 positions at most',
  )
  const quota = limits.etcdQuotaGb * 1e9 * IN_USE_MAX
  const claimsMax = claimsLimit(plan, constants)
  for (const { profile, coordination } of profiles) {
    const { databaseBytes, claimsPerSecond, releasesPerSecond } = coordination
    const writes = claimsPerSecond + releasesPerSecond
    add(`etcd claims (${profile})`, 'etcd', 'per second', writes, claimsMax, 'claims and releases')
    add(
      `etcd size (${profile})`,
      'etcd',
      'bytes',
      databaseBytes,
      quota,
      '80 % of the quota, above which new sessions are refused',
    )
  }
  add(
    'etcd memory',
    'etcd',
    'bytes',
    profiles[0]?.coordination.memoryBytes ?? 0,
    limits.etcdMemoryGb * 1e9,
    'per etcd member',
  )
  return found
}

/** Returns a resource's name as reports print it. `Resource.name` is an id in the JSON output and cannot change. */
export function resourceTitle(name: string): string {
  return name.replace(/^processor/, 'CPU')
}
