/**
 * Builds one node's remote index at full size, as when the node joins: each other node's counting Bloom filter is
 * written into the index segment by segment, and the checksums are compared.
 *
 * Uses production structures only. Random draws depend only on the task.
 */
import bloomFilters from 'bloom-filters'
import { bloomBitsFor } from '../../gossip/bloom-sizing.ts'
import { CountingBloom } from '../../gossip/counting-bloom.ts'
import { WildcardSummaries } from '../../gossip/wildcard-summaries.ts'
import type { Pattern } from '../../gossip/wire/pattern-codec.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import type { NodeId } from '../../core/ids.ts'
import { TopicHasher, BLOOM_BITS_MIN, HASH_POSITIONS } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import type { FilterResult, FilterTask, Meter, OnProgress, RemoteResult, RemoteTask } from './build-result.ts'
import {
  alarmTopic,
  deviceFilter,
  exactFilter,
  sharedFilter,
  unsubscribedTopic,
  wildcardFilter,
} from './filter-names.ts'
import { nanosecondsPerCall, probesOf } from './match-timing.ts'

const PROGRESS_STEPS = 1 << 18
/** Per node, only this many filters are generated as text. The rest enter its Bloom filter as random hashes, which is far faster. */
const NAMED_MAX = { exact: 20_000, device: 8_000 }
/** Beyond this total, consecutive nodes share their random hashes. The expected number of false positives is the same. */
const RANDOM_HASHES_MAX = 15_000_000

export function buildRemote(task: RemoteTask, meter: Meter, onProgress: OnProgress): RemoteResult {
  const cluster = clusterName(task.seed)
  const random = new SeededRandom(task.seed)
  const index = new HashedRemoteIndex(cluster)
  const others = task.nodes - 1
  const total = others * task.exactFilters
  const namedCount = Math.min(task.exactFilters, NAMED_MAX.exact)
  const unnamed = task.exactFilters - namedCount + Math.max(0, task.deviceWildcards - NAMED_MAX.device)
  const nodesPerFill = Math.max(1, Math.ceil((others * unnamed) / RANDOM_HASHES_MAX))
  let bloom: CountingBloom | undefined
  const startMs = meter.now()
  let digestsEqual = 0
  let bits = 0
  const announced = new Map<NodeId, readonly Pattern[]>()
  for (let node = 1; node <= others; node++) {
    const base = node * task.exactFilters
    const { hashed, patterns } = wildcardsOf(node, task, random)
    const exact = Array.from({ length: namedCount }, (_, i) => exactFilter(base + i, task.wildcardFilters))
    const filters = [...hashed, ...exact]
    const size = bloomBitsFor(unnamed + filters.length, task.lookups)
    onProgress(base - task.exactFilters, total)
    if (bloom?.bits !== size || (node - 1) % nodesPerFill === 0)
      bloom = randomlyFilled(size, unnamed, random, done =>
        onProgress(base - task.exactFilters + Math.min(done, task.exactFilters), total),
      )
    change(bloom, 'add', filters, cluster)
    bits = Math.max(bits, bloom.bits)
    announced.set(nodeId(node), [...patterns, ...groupsOf(task, random)])
    const interest = index.node(nodeId(node))
    writeAll(interest, bloom)
    if (interest.checksum === bloom.checksum) digestsEqual++
    change(bloom, 'remove', filters, cluster)
  }
  const emptyHeap = meter.heapBytes()
  let patternsOfNodes = 0
  for (const [id, patterns] of announced) {
    for (const { group, filter, members } of patterns) index.node(id).setPattern(group, filter, members)
    patternsOfNodes += index.nodes.get(id)?.patternCount ?? 0
  }
  const patternHeapBytes = Math.max(0, meter.heapBytes() - emptyHeap)
  const buildMs = meter.now() - startMs
  const probes = probesOf(task.exactFilters)
  const hits = Array.from({ length: Math.min(probes, task.exactFilters) }, () => {
    const node = 1 + Math.floor(random.fraction() * others)
    const number = node * task.exactFilters + Math.floor(random.fraction() * namedCount)
    return { node: nodeId(node), topic: exactFilter(number, task.wildcardFilters) }
  })
  const strays = Array.from({ length: probes }, () => unsubscribedTopic(random.uint32(), task.deviceShapes))
  const alarms = Array.from({ length: probes }, () =>
    alarmTopic(Math.floor(random.fraction() * Math.max(1, task.wildcardFilters)), random.uint32()),
  )
  let named = 0
  let missed = 0
  for (const { node, topic } of hits) {
    const nodes = index.match(topic)
    named += nodes.length
    if (!nodes.includes(node)) missed++
  }
  let wasted = 0
  for (const topic of strays) wasted += index.match(topic).length
  const match = (topic: string): unknown => index.match(topic)
  return {
    kind: 'remote',
    exactFilters: task.exactFilters,
    bits,
    tableBytes: index.tableBytes,
    patterns: distinctPatternCount(index),
    patternsOfNodes,
    digestsEqual,
    strays: strays.length,
    wasted,
    hits: hits.length,
    named,
    missed,
    measured: {
      buildMs,
      patternHeapBytes,
      hitNs: nanosecondsPerCall(
        meter,
        hits.map(({ topic }) => topic),
        match,
      ),
      strayNs: nanosecondsPerCall(meter, strays, match),
      wildcardNs: nanosecondsPerCall(meter, alarms, match),
    },
  }
}

/** Measures the false positive rate of a production-sized Bloom filter with the task's number of entries. */
export function buildFilter(task: FilterTask, meter: Meter, onProgress: OnProgress): FilterResult {
  const cluster = clusterName(task.seed)
  const startMs = meter.now()
  const random = new SeededRandom(task.seed)
  const bloom = randomlyFilled(
    bloomBitsFor(task.exactFilters, task.lookups),
    task.exactFilters,
    random,
    done => onProgress(done, task.exactFilters),
  )
  const index = new HashedRemoteIndex(cluster)
  writeAll(index.node(nodeId(1)), bloom)
  const strays = probesOf(task.exactFilters)
  let wasted = 0
  for (let i = 0; i < strays; i++) wasted += index.match(unsubscribedTopic(random.uint32())).length
  const measured = { buildMs: meter.now() - startMs }
  return {
    kind: 'filter',
    exactFilters: task.exactFilters,
    bits: bloom.bits,
    strays,
    wasted,
    referenceRate: referenceRate(task.exactFilters / 2 ** bloom.bits),
    measured,
  }
}

/**
 * Returns the false positive rate of a classic Bloom filter with the same load. The rate does not depend on the size, so a small one
 * serves.
 */
function referenceRate(entriesPerPosition: number): number {
  const reference = new bloomFilters.BloomFilter(2 ** BLOOM_BITS_MIN, HASH_POSITIONS)
  for (let i = 0; i < entriesPerPosition * reference.size; i++) reference.add(`device/${i}`)
  return (reference.length / reference.size) ** HASH_POSITIONS
}

/** Returns a cluster name that includes the seed. Topic hashes are keyed by the name, so they vary with the seed. */
export function clusterName(seed: number): string {
  return `capacity-${seed}`
}

function nodeId(node: number): NodeId {
  return `node-${node}`
}

function change(
  bloom: CountingBloom,
  how: 'add' | 'remove',
  filters: readonly string[],
  cluster: string,
): void {
  const hasher = new TopicHasher(cluster)
  for (const filter of filters) {
    hasher.hash(filter)
    bloom[how](hasher.low, hasher.high)
  }
}

function randomlyFilled(
  bits: number,
  count: number,
  random: SeededRandom,
  onProgress: (done: number) => void,
): CountingBloom {
  const bloom = new CountingBloom(bits)
  for (let i = 0; i < count; i++) {
    bloom.add(random.uint32() | 0, random.uint32() | 0)
    if (i % PROGRESS_STEPS === 0) onProgress(i)
  }
  return bloom
}

function writeAll(interest: RemoteNodeInterest, bloom: CountingBloom): void {
  interest.begin(bloom.bits)
  for (let i = 0; i < bloom.checksums.length; i++) interest.writeSegment(i, bloom.segment(i))
  interest.setKnown(true)
}

/**
 * Generates the node's wildcard filters and splits them as production does. `hashed` go into its Bloom filter. `patterns` are
 * announced as text: the other filters, and the changes to the summaries of the hashed ones.
 */
function wildcardsOf(
  node: number,
  task: RemoteTask,
  random: SeededRandom,
): { readonly hashed: readonly string[]; readonly patterns: readonly Pattern[] } {
  const hashed: string[] = []
  const patterns: Pattern[] = []
  const summaries = new WildcardSummaries(limits.verbatimWildcardsPerShapeMax, summary =>
    patterns.push(summary),
  )
  const add = (filter: string): void => {
    if (summaries.add(filter)) hashed.push(filter)
    else patterns.push({ group: '', filter, members: 1 })
  }
  const common = new Set<number>()
  for (let i = 0; i < task.wildcardSubscriptions; i++)
    common.add(Math.floor(random.fraction() * task.wildcardFilters))
  for (const number of common) add(wildcardFilter(number))
  for (let i = 0; i < Math.min(task.deviceWildcards, NAMED_MAX.device); i++)
    add(deviceFilter(node * task.deviceWildcards + Math.floor(i / task.deviceShapes), i % task.deviceShapes))
  return { hashed, patterns }
}

/** Assigns each of the node's shared subscriptions to a random group, and returns the groups with their member counts. */
function groupsOf(task: RemoteTask, random: SeededRandom): Pattern[] {
  const members = new Map<number, number>()
  for (let i = 0; i < task.sharedSubscriptions; i++) {
    const number = Math.floor(random.fraction() * task.sharedGroups)
    members.set(number, (members.get(number) ?? 0) + 1)
  }
  return Array.from(members, ([number, count]) => ({ ...sharedFilter(number), members: count }))
}

function distinctPatternCount(index: HashedRemoteIndex): number {
  const seen = new Set<string>()
  for (const node of index.nodes.values())
    for (const { group, filter } of node.subscriptions()) seen.add(`${group}/${filter}`)
  return seen.size
}
