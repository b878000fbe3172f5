/**
 * Builds one node's local index for `task.clients` clients, with its sessions' subscription maps and its counting Bloom filter. The
 * index and the filter are production structures.
 *
 * Clients are stubs here. The constant `node.bytesPerIdleClient` covers the memory of a connected client with one subscription.
 */
import { bloomBitsFor } from '../../gossip/bloom-sizing.ts'
import { CountingBloom } from '../../gossip/counting-bloom.ts'
import { WildcardSummaries } from '../../gossip/wildcard-summaries.ts'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'
import { hasWildcard } from '../../core/topic.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import type { LocalResult, LocalTask, Meter, OnProgress } from './build-result.ts'
import {
  alarmTopic,
  clientName,
  deviceFilter,
  exactFilter,
  sharedFilter,
  unsubscribedTopic,
  wildcardFilter,
} from './filter-names.ts'
import { nanosecondsPerCall, probesOf } from './match-timing.ts'
import { clusterName } from './remote-build.ts'

const PROGRESS_CLIENTS = 1 << 14

/** A session as routing sees it. The `Map` replaces a real session's `ShortMap` of subscriptions. */
class Receiver implements LocalDelivery {
  readonly clientId: string
  readonly isConnected = true
  readonly canTakeShared = true
  readonly subscriptions = new Map<string, LocalSubscription>()

  constructor(clientId: string) {
    this.clientId = clientId
  }

  hasRoomFor(): boolean {
    return true
  }

  deliver(): void {}
}

export function buildLocal(task: LocalTask, meter: Meter, onProgress: OnProgress): LocalResult {
  const random = new SeededRandom(task.seed)
  const index = new TrieLocalIndex()
  const emptyHeap = meter.heapBytes()
  const startMs = meter.now()
  const clients: Receiver[] = []
  let exact = 0
  for (let client = 0; client < task.clients; client++) {
    const receiver = new Receiver(clientName(client))
    clients.push(receiver)
    const deviceFilters = Array.from({ length: task.deviceWildcards }, (_, shape) =>
      deviceFilter(client, shape),
    )
    for (let i = 0; i < task.subscriptionsPerClient; i++) {
      const subscription = draw(task, random, receiver, exact, deviceFilters)
      if (subscription.group === undefined && !hasWildcard(subscription.filter)) exact++
      index.add(subscription)
      receiver.subscriptions.set(`${subscription.group ?? ''}/${subscription.filter}`, subscription)
    }
    if (client % PROGRESS_CLIENTS === 0) onProgress(client, task.clients)
  }
  const heapBytes = Math.max(0, meter.heapBytes() - emptyHeap)
  const bloom = countingBloomOf(index, task)
  const buildMs = meter.now() - startMs
  const exactFilters = index.filterCount - index.groupCount - index.wildcardFilterCount
  const probes = probesOf(exactFilters)
  const hits = Array.from({ length: Math.min(probes, exactFilters) }, () =>
    exactFilter(Math.floor(random.fraction() * exactFilters), task.wildcardFilters),
  )
  const strays = Array.from({ length: probes }, () => unsubscribedTopic(random.uint32()))
  const alarms = Array.from({ length: probes }, () =>
    alarmTopic(Math.floor(random.fraction() * Math.max(1, task.wildcardFilters)), random.uint32()),
  )
  let missed = 0
  for (const topic of hits) if (index.match(topic).length === 0) missed++
  const match = (topic: string): unknown => index.match(topic)
  return {
    kind: 'local',
    clients: clients.length,
    subscriptions: index.subscriptionCount,
    exactFilters,
    filters: index.filterCount,
    bits: bloom.bits,
    // Four count bits and one presence bit per position.
    bloomBytes: (2 ** bloom.bits * 5) / 8,
    hits: hits.length,
    missed,
    measured: {
      buildMs,
      heapBytes,
      hitNs: nanosecondsPerCall(meter, hits, match),
      strayNs: nanosecondsPerCall(meter, strays, match),
      wildcardNs: nanosecondsPerCall(meter, alarms, match),
    },
  }
}

/** Returns the target number of distinct non-wildcard filters. */
function distinctFilterCount({
  clients,
  subscriptionsPerClient,
  distinctShare,
  deviceWildcards,
  wildcardShare,
  sharedShare,
}: LocalTask): number {
  const exact = clients * (subscriptionsPerClient * (1 - wildcardShare - sharedShare) - deviceWildcards)
  return Math.max(1, Math.ceil(exact * distinctShare))
}

/**
 * Draws a random subscription. Unless it is shared or a common wildcard, its filter is popped from `deviceFilters`, or is an exact
 * filter once that array is empty. `exact` is the number of exact subscriptions drawn so far.
 */
function draw(
  task: LocalTask,
  random: SeededRandom,
  subscriber: LocalDelivery,
  exact: number,
  deviceFilters: string[],
): LocalSubscription {
  const options = {
    subscriber,
    qos: 1,
    noLocal: false,
    retainAsPublished: false,
    subscriptionIdentifiers: NO_IDENTIFIERS,
  } as const
  const kind = random.fraction()
  if (kind < task.wildcardShare) {
    const filter = wildcardFilter(Math.floor(random.fraction() * task.wildcardFilters))
    return { ...options, filter, group: undefined }
  }
  if (kind < task.wildcardShare + task.sharedShare)
    return { ...options, ...sharedFilter(Math.floor(random.fraction() * task.sharedGroups)) }
  const filter = deviceFilters.pop() ?? exactFilter(exact % distinctFilterCount(task), task.wildcardFilters)
  return { ...options, filter, group: undefined }
}

const NO_IDENTIFIERS: readonly number[] = []

function countingBloomOf(index: TrieLocalIndex, { seed, lookups }: LocalTask): CountingBloom {
  const hasher = new TopicHasher(clusterName(seed))
  const bloom = new CountingBloom(bloomBitsFor(index.filterCount, lookups))
  const summaries = new WildcardSummaries(limits.verbatimWildcardsPerShapeMax, () => undefined)
  for (const filter of index.filters()) {
    if (hasWildcard(filter) && !summaries.add(filter)) continue
    hasher.hash(filter)
    bloom.add(hasher.low, hasher.high)
  }
  return bloom
}
