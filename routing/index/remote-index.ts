/**
 * Finds the nodes that a topic must be forwarded to. Shared subscriptions, queue partition filters and wildcard filters announced verbatim
 * (see `WildcardSummaries`) are in `RemotePatterns`; all other filters are in one Bloom filter per node.
 *
 * The interest exchange writes this index. Invariants: a node with unknown interest matches every topic (PROTOCOL 1.3); there are no false
 * negatives; a cached result is used only while `AnswerStamps` is unchanged; a match visits at most `limits.wildcardVisitsMax` nodes of the
 * pattern trie.
 */
import { filterOfShape, shapeOf } from '../../core/filter-shape.ts'
import type { NodeId } from '../../core/ids.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { RemoteGroup, RemoteIndex } from '../../core/ports/routing.ts'
import type { BorrowedFilters } from '../../core/ports/shared-filters.ts'
import { hasWildcard } from '../../core/topic.ts'
import { BloomTables } from './bloom-tables.ts'
import { RemoteNode, type AnswerStamps } from './remote-node.ts'
import { RemotePatterns, type RemotePattern } from './remote-patterns.ts'

const NOWHERE: readonly NodeId[] = []
const NO_NODES: readonly RemoteNode[] = []
const NO_GROUPS: readonly RemoteGroup[] = []
/** Match results with more items are not cached, so the cache holds at most `limits.topicCacheItemsMax` items. */
const CACHED_ITEMS_MAX = Math.floor(limits.topicCacheItemsMax / limits.topicCacheEntriesMax)

/** The hash of a wildcard filter that matches a topic (see `filterOfShape`), and the nodes whose Bloom filters to check for that hash. */
interface Probe {
  readonly low: number
  readonly high: number
  readonly nodes: readonly RemoteNode[]
}

const NO_PROBES: readonly Probe[] = []

/** The match result for a topic. It is valid while `exactStamp` and `othersStamp` equal the `AnswerStamps` counters. */
class Answer {
  topic = ''
  low = 0
  high = 0
  exactStamp = -1
  othersStamp = -1
  nodes = NOWHERE
  /** Nodes that match for a reason other than their Bloom filter. */
  others = NO_NODES
  probes = NO_PROBES
  groups: readonly RemoteGroup[] | undefined = NO_GROUPS
  parts: readonly RemoteGroup[] = NO_GROUPS
}

/** The reasons why remote nodes match a topic, for `grapevine explain`. */
export interface RemoteMatch {
  readonly patterns: readonly RemotePattern[]
  /** False if the search was cut short: patterns may be missing, and every node with wildcards matches. */
  readonly isComplete: boolean
  /** Known nodes whose Bloom filter has the topic, or a wildcard filter that matches it. */
  readonly exact: readonly RemoteNode[]
  readonly unknown: readonly RemoteNode[]
}

export class HashedRemoteIndex implements RemoteIndex {
  /** Number of times that computing an `Answer` exceeded `limits.wildcardVisitsMax`, so that every node with wildcard filters matched. */
  cutMatches = 0
  readonly tables = new BloomTables<RemoteNode>()
  /** Set if a sibling may write some of the `tables`. */
  borrowed: BorrowedFilters | undefined
  readonly #hasher: TopicHasher
  readonly #nodes = new Map<NodeId, RemoteNode>()
  readonly #unknown = new Set<RemoteNode>()
  readonly #patterns: RemotePatterns
  readonly #stamps: AnswerStamps = { exact: 0, others: 0 }
  /** A direct-mapped cache of match results, by topic hash. */
  readonly #answers = new Array<Answer | undefined>(limits.topicCacheEntriesMax).fill(undefined)
  /** For each slot of `#answers`, the low word of the topic hash last looked up there. */
  readonly #lows = new Int32Array(limits.topicCacheEntriesMax)
  readonly #highs = new Int32Array(limits.topicCacheEntriesMax)
  /** Holds the result of a topic's first lookup, which is not cached. It is reused, to avoid an allocation. */
  readonly #uncached = new Answer()
  /** The match result of the latest cache hit. It may since have been evicted from `#answers`. */
  #latest: Answer | undefined
  readonly #matched: RemotePattern[] = []
  /** Scratch space for `#plusHolders`. */
  readonly #holders: RemoteNode[] = []
  #matchNumber = 0

  /**
   * `cluster` is the cluster name, which seeds the filter hashes. `secret`: 32 random bits, so that clients cannot
   * choose wildcard filters whose hashes collide.
   */
  constructor(cluster: string, secret = 0) {
    this.#hasher = new TopicHasher(cluster)
    this.#patterns = new RemotePatterns(secret)
  }

  /** Total bytes of the other nodes' Bloom filters, apart from borrowed ones. */
  get tableBytes(): number {
    return this.tables.bytes
  }

  node(nodeId: NodeId): RemoteNode {
    let node = this.#nodes.get(nodeId)
    if (node === undefined) {
      node = new RemoteNode(nodeId, {
        tables: this.tables,
        patterns: this.#patterns,
        stamps: this.#stamps,
        unknown: this.#unknown,
      })
      this.#nodes.set(nodeId, node)
    }
    return node
  }

  clear(nodeId: NodeId): void {
    this.#nodes.get(nodeId)?.clear()
    this.#nodes.delete(nodeId)
  }

  match(topic: string): readonly NodeId[] {
    if (this.#nodes.size === 0) return NOWHERE
    if (this.borrowed?.hasChanged() === true) this.#stamps.exact++
    return this.#answer(topic, false).nodes
  }

  matchParts(topic: string): readonly RemoteGroup[] {
    return this.#patterns.groupCount === 0 ? NO_GROUPS : this.#answer(topic, true).parts
  }

  matchShared(topic: string): readonly RemoteGroup[] | undefined {
    return this.#patterns.groupCount === 0 ? NO_GROUPS : this.#answer(topic, true).groups
  }

  get unknownNodes(): readonly NodeId[] {
    return this.#unknown.size === 0 ? NOWHERE : Array.from(this.#unknown, ({ nodeId }) => nodeId)
  }

  /** All nodes in the index, including offline nodes whose last interest is retained. */
  get nodes(): ReadonlyMap<NodeId, RemoteNode> {
    return this.#nodes
  }

  /** Known nodes whose Bloom filter has this exact or wildcard filter, false positives included. Bypasses the cache. */
  holdersOfHashed(filter: string): readonly RemoteNode[] {
    this.#hasher.hash(filter)
    const holders = this.#knownHolders(this.#hasher.low, this.#hasher.high)
    return hasWildcard(filter) ? holders.filter(node => node.summarizes(shapeOf(filter))) : holders
  }

  /** Explains the results of `match` and `matchShared` for a topic. Bypasses the cache. */
  reasonsFor(topic: string): RemoteMatch {
    const patterns: RemotePattern[] = []
    const isComplete = this.#patterns.match(topic, patterns, limits.wildcardVisitsMax)
    const summarized = this.#probesFor(topic, patterns).flatMap(({ low, high, nodes }) =>
      this.#knownHolders(low, high).filter(node => nodes.includes(node)),
    )
    const exact = [...new Set([...this.holdersOfHashed(topic), ...summarized])]
    return { patterns, isComplete, exact, unknown: [...this.#unknown] }
  }

  /** See `SharedFilters.hashesOf`. */
  hashesOf(topic: string): readonly number[] {
    const patterns: RemotePattern[] = []
    this.#patterns.match(topic, patterns, limits.wildcardVisitsMax)
    const lows = this.#probesFor(topic, patterns).map(({ low }) => low)
    this.#hasher.hash(topic)
    return [this.#hasher.low, ...lows]
  }

  #knownHolders(low: number, high: number): readonly RemoteNode[] {
    const holders: RemoteNode[] = []
    this.#addHolders(low, high, holders)
    return [...new Set(holders)].filter(node => node.isKnown)
  }

  /** Appends the nodes that may have the hash, some of them twice. */
  #addHolders(low: number, high: number, into: RemoteNode[]): void {
    this.tables.match(low, high, into)
    if (this.borrowed === undefined) return
    for (const nodeId of this.borrowed.pendingHolders(low)) into.push(this.node(nodeId))
  }

  /**
   * `isFollowUp` marks a lookup that normally follows `match` for the same message. Such a lookup reuses `#uncached` if the topic is the
   * same, so that a single message does not get its topic cached.
   */
  #answer(topic: string, isFollowUp: boolean): Answer {
    // Skip hashing if the topic repeats, as it usually does in consecutive messages from a publisher.
    if (this.#latest?.topic === topic) return this.#refresh(this.#latest)
    if (isFollowUp && this.#uncached.topic === topic) return this.#refresh(this.#uncached)
    const hasher = this.#hasher
    hasher.hash(topic)
    const { low, high } = hasher
    const at = slotOf(low)
    if (this.#lows[at] === low && this.#highs[at] === high) {
      const remembered = this.#answers[at]
      if (remembered === undefined) return this.#remember(at, topic, low, high)
      if (remembered.topic === topic) {
        this.#latest = remembered
        return this.#refresh(remembered)
      }
    }
    // Cache a topic only on its second lookup, so that no `Answer` is allocated for a topic that is looked up once.
    this.#lows[at] = low
    this.#highs[at] = high
    this.#answers[at] = undefined
    return this.#fill(this.#uncached, topic, low, high)
  }

  #fill(answer: Answer, topic: string, low: number, high: number): Answer {
    answer.topic = topic
    answer.low = low
    answer.high = high
    this.#find(topic, answer)
    return answer
  }

  #remember(at: number, topic: string, low: number, high: number): Answer {
    const answer = this.#fill(new Answer(), topic, low, high)
    if (topic.length <= limits.cachedTopicLengthMax && !isTooLarge(answer)) this.#answers[at] = answer
    return answer
  }

  #refresh(answer: Answer): Answer {
    if (answer.othersStamp !== this.#stamps.others) this.#find(answer.topic, answer)
    else if (answer.exactStamp !== this.#stamps.exact) this.#findExact(answer)
    else return answer
    const at = slotOf(answer.low)
    if (this.#answers[at] === answer && isTooLarge(answer)) this.#answers[at] = undefined
    return answer
  }

  /** Fills `answer` from `#patterns` and the nodes with unknown interest, then from the Bloom filters. */
  #find(topic: string, answer: Answer): void {
    answer.othersStamp = this.#stamps.others
    answer.others = NO_NODES
    answer.probes = NO_PROBES
    answer.groups = NO_GROUPS
    answer.parts = NO_GROUPS
    if (this.#unknown.size > 0 || this.#patterns.size > 0) this.#findOthers(topic, answer)
    this.#findExact(answer)
  }

  #findOthers(topic: string, answer: Answer): void {
    const matched = this.#matched
    const isComplete = this.#patterns.match(topic, matched, limits.wildcardVisitsMax)
    if (matched.length === 0 && this.#unknown.size === 0 && isComplete) return
    const number = ++this.#matchNumber
    const found: RemoteNode[] = []
    const groups: RemoteGroup[] = []
    const parts: RemoteGroup[] = []
    for (const node of this.#unknown) found.push(mark(node, number))
    for (const pattern of matched) {
      for (const node of pattern.nodes) if (node.foundBy !== number) found.push(mark(node, number))
      for (const group of pattern.groups.values()) groups.push(group)
      for (const part of pattern.parts.values()) parts.push(part)
    }
    answer.probes = this.#probesFor(topic, matched)
    matched.length = 0
    if (!isComplete) {
      this.cutMatches++
      // After an incomplete search `matchShared` and `matchParts` list no groups, so include their nodes in `match`.
      for (const { members } of [...groups, ...parts])
        for (const nodeId of members.keys()) {
          const node = this.#nodes.get(nodeId)
          if (node !== undefined && node.foundBy !== number) found.push(mark(node, number))
        }
      for (const node of this.#nodes.values()) {
        if (node.wildcards > 0 && node.foundBy !== number) found.push(mark(node, number))
      }
    }
    answer.others = found
    answer.groups = isComplete ? groups : undefined
    answer.parts = isComplete ? parts : NO_GROUPS
  }

  #probesFor(topic: string, matched: readonly RemotePattern[]): readonly Probe[] {
    let probes: Probe[] | undefined
    for (const { summaries } of matched) {
      if (summaries === undefined) continue
      for (const [shape, nodes] of summaries) {
        const filter = filterOfShape(shape, topic)
        if (filter === undefined) continue
        this.#hasher.hash(filter)
        ;(probes ??= []).push({ low: this.#hasher.low, high: this.#hasher.high, nodes })
      }
    }
    return probes ?? NO_PROBES
  }

  /** Sets `answer.nodes` to `answer.others`, which includes the unknown nodes, plus the Bloom filter matches. */
  #findExact(answer: Answer): void {
    answer.exactStamp = this.#stamps.exact
    const { others, probes } = answer
    const number = ++this.#matchNumber
    let nodes = NOWHERE
    for (let i = 0; i < others.length; i++) nodes = plus(nodes, mark(others[i] as RemoteNode, number))
    nodes = this.#plusHolders(nodes, answer.low, answer.high, undefined)
    for (let i = 0; i < probes.length; i++) {
      const probe = probes[i] as Probe
      nodes = this.#plusHolders(nodes, probe.low, probe.high, probe.nodes)
    }
    answer.nodes = nodes
  }

  /** Adds the nodes that have the hash and were not yet found by the current match. `among` restricts the candidates. */
  #plusHolders(
    found: readonly NodeId[],
    low: number,
    high: number,
    among: readonly RemoteNode[] | undefined,
  ): readonly NodeId[] {
    const holders = this.#holders
    const number = this.#matchNumber
    this.#addHolders(low, high, holders)
    let nodes = found
    for (let node = holders.pop(); node !== undefined; node = holders.pop())
      if (node.foundBy !== number && among?.includes(node) !== false) nodes = plus(nodes, mark(node, number))
    return nodes
  }
}

function slotOf(low: number): number {
  return (low >>> 0) % limits.topicCacheEntriesMax
}

function isTooLarge({ nodes, probes, parts, groups }: Answer): boolean {
  return nodes.length + probes.length + parts.length + (groups?.length ?? 0) > CACHED_ITEMS_MAX
}

/** Adds a node to a match result. Results of zero or one node are shared arrays; longer ones grow in place. */
function plus(nodes: readonly NodeId[], node: RemoteNode): readonly NodeId[] {
  if (nodes.length === 0) return node.alone
  const extended = nodes.length === 1 ? [...nodes] : (nodes as NodeId[])
  extended.push(node.nodeId)
  return extended
}

function mark(node: RemoteNode, number: number): RemoteNode {
  node.foundBy = number
  return node
}
