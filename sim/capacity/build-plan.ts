import type { Constants } from '../constants/constants.ts'
import type { ThreadPlan } from './build-in-threads.ts'
import type { BuildTask } from './build-result.ts'
import { nodeSubscriptions, type CapacityPlan } from './capacity-plan.ts'
import { expectedStructures, probesPerMessage } from './node-load.ts'
import { MAP_ENTRIES_MAX } from './resources.ts'

/** Heap size relative to live data, allowing for garbage and for the collector's working space. */
const HEAP_SLACK = 1.6
/** Fixed overhead of each thread, and of the process. */
const BASE_BYTES = 120e6
/** Memory for the test topics that are matched against a built index, and for the match results. */
const PROBE_BYTES = 200e6
/** Bytes per position of a counting Bloom filter: four count bits and one presence bit. */
const COUNTING_SHARE = 5 / 8

export interface BuildPlan {
  readonly threads: readonly ThreadPlan[]
  /** Estimated peak memory of the whole process. */
  readonly bytes: number
}

/** Splits the structures to build between two threads, and estimates the memory needed. */
export function buildPlan(plan: CapacityPlan, constants: Constants): BuildPlan {
  const { workload, run } = plan
  const { nodes, wildcardFilters, sharedGroups, subscriptionsPerClient } = workload
  const { clients, exactFilters, device, deviceShapes, wildcard, shared, all } = nodeSubscriptions(workload)
  const { seed } = run
  const expected = expectedStructures(workload)
  const lookups = probesPerMessage(workload)
  const remote: BuildTask = {
    kind: 'remote',
    seed,
    lookups,
    nodes,
    exactFilters,
    wildcardFilters,
    sharedGroups,
    wildcardSubscriptions: wildcard,
    sharedSubscriptions: shared,
    deviceWildcards: device,
    deviceShapes,
  }
  const { distinctShare, deviceWildcards, wildcardShare, sharedShare } = workload
  // Build only a sample of the clients if requested, or if their exact filters would exceed 99 % of a Map's maximum size.
  const sample = Math.min(run.localSample, (0.99 * MAP_ENTRIES_MAX) / Math.max(1, exactFilters))
  const sampled = Math.max(1, Math.round(clients * sample))
  const local: BuildTask = {
    kind: 'local',
    seed,
    lookups,
    clients: sampled,
    subscriptionsPerClient,
    distinctShare,
    deviceWildcards,
    wildcardShare,
    sharedShare,
    wildcardFilters,
    sharedGroups,
  }
  const filters = plan.sizes.map((size): BuildTask => {
    const { hashedFilters: theirs } = nodeSubscriptions({ ...workload, clients: size })
    return {
      kind: 'filter',
      seed,
      lookups: probesPerMessage({ ...workload, clients: size }),
      exactFilters: theirs,
    }
  })
  const { values } = constants
  const patternHeap =
    expected.patterns * values['node.bytesPerRemotePattern'].value +
    expected.patternsOfNodes * values['node.bytesPerRemotePatternNode'].value
  const subscriptionHeap =
    all * values['node.bytesPerSubscription'].value + device * plan.memory.deviceWildcardBytes
  const localHeap = subscriptionHeap * sample + sampled * 400
  const heaps = [patternHeap * HEAP_SLACK + PROBE_BYTES, localHeap * HEAP_SLACK + PROBE_BYTES] as const
  const widest = Math.max(
    0,
    ...plan.sizes.map(size => expectedStructures({ ...workload, clients: size }).bits),
  )
  const tables = [
    expected.tableBytes + 2 ** expected.bits * COUNTING_SHARE,
    widest === 0 ? expected.ownBloomBytes : 2 ** widest * (4 + COUNTING_SHARE),
  ]
  const bytes = heaps[0] + heaps[1] + tables.reduce((sum, table) => sum + table, 0) + 3 * BASE_BYTES
  const megabytes = (heap: number): number => Math.ceil((2 * heap) / 1e6) + 256
  return {
    threads: [
      { tasks: nodes === 1 ? [] : [remote], heapMegabytesMax: megabytes(heaps[0]) },
      { tasks: [local, ...filters], heapMegabytesMax: megabytes(heaps[1]) },
    ],
    bytes,
  }
}
