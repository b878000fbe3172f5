/**
 * The known interest of one other node: its Bloom filter and its patterns (see `RemotePatterns`). This is the remote index's writing side.
 *
 * A change that affects matching increments an `AnswerStamps` counter.
 */
import { shapeOfSummary } from '../../core/filter-shape.ts'
import type { NodeId } from '../../core/ids.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { isPartitionRoute } from '../../core/queues/queue-partitions.ts'
import { filterOfOffline, offlineFilter } from '../../core/shared-members.ts'
import { hasWildcard } from '../../core/topic.ts'
import { BloomColumn } from './bloom-column.ts'
import type { BloomTables } from './bloom-tables.ts'
import { exactTableFigures, type ExactTable } from './exact-table-figures.ts'

/** Counters that increase whenever cached match results may have become stale. */
export interface AnswerStamps {
  /** Increases when any node's Bloom filter changes. */
  exact: number
  /** Increases when a node's interest becomes known or unknown, or it adds or removes a pattern other than an offline member count. */
  others: number
}

export interface NodePattern {
  readonly group: string
  readonly filter: string
  readonly members: number
}

export interface RemoteNodeComponents {
  readonly tables: BloomTables<RemoteNode>
  readonly patterns: { set(node: RemoteNode, group: string, filter: string, members: number): void }
  readonly stamps: AnswerStamps
  readonly unknown: Set<RemoteNode>
}

export class RemoteNode implements RemoteNodeInterest {
  readonly nodeId: NodeId
  /** A preallocated match result that contains only this node. */
  readonly alone: readonly NodeId[]
  readonly bloom = new BloomColumn(() => this.#components.stamps.exact++)
  readonly #components: RemoteNodeComponents
  readonly #patterns = new Map<string, NodePattern & { members: number }>()
  /** The last known groups, from `clearPatterns` until the interest is known again. Otherwise each unknown node would deliver. */
  #formerGroups: readonly NodePattern[] | undefined
  #isCleared = false
  /** Number of patterns that only announce a shared subscription's count of offline members. */
  #offlineGroups = 0
  /** The shapes (`shapeOf`) of the wildcard filters that are in the node's Bloom filter, keyed like `#patterns`. */
  readonly #summaries = new Map<string, string>()
  wildcards = 0
  /** Serial number of the last match that found this node, so that one match does not list it twice. */
  foundBy = 0

  constructor(nodeId: NodeId, components: RemoteNodeComponents) {
    this.nodeId = nodeId
    this.alone = [nodeId]
    this.#components = components
    components.unknown.add(this)
    components.stamps.others++
  }

  /** False while the node's interest is unknown here; it then matches every topic. */
  get isKnown(): boolean {
    return !this.#components.unknown.has(this)
  }

  /** Number of shared subscriptions, queue partition filters, and wildcard filters that are not in the Bloom filter. */
  get patternCount(): number {
    return this.#patterns.size - this.#offlineGroups - this.#summaries.size
  }

  /** Yields the shared subscriptions, queue partition filters, and wildcard filters not in the Bloom filter, with their member counts. */
  *subscriptions(): Iterable<NodePattern> {
    for (const { group, filter } of this.#patterns.values()) {
      if ((filterOfOffline(filter) ?? shapeOfSummary(group)) !== undefined) continue
      yield { group, filter, members: this.membersOf(group, filter) }
    }
  }

  /** All patterns as announced. `group` is empty for ordinary subscriptions. */
  get patterns(): Iterable<NodePattern> {
    return this.#patterns.values()
  }

  /** Returns the group's announced number of connected members or, if none is connected, of all its members. */
  membersOf(group: string, filter: string): number {
    const offline =
      this.#offlineGroups > 0 ? this.#patterns.get(`${group}/${offlineFilter(filter)}`) : undefined
    return (offline ?? this.#patterns.get(`${group}/${filter}`))?.members ?? 0
  }

  /** True if the node announces that wildcard filters of that shape (see `shapeOf`) are in its Bloom filter. */
  summarizes(shape: string): boolean {
    return [...this.#summaries.values()].includes(shape)
  }

  /** Statistics of the Bloom filter; undefined while the node is unknown. */
  get table(): ExactTable | undefined {
    const { table } = this.bloom
    if (table === undefined || !this.isKnown) return undefined
    return exactTableFigures(table.bits, index => this.segment(index))
  }

  setKnown(known: boolean): void {
    if (this.#isCleared) throw new Error(`the interest of ${this.nodeId} was cleared`)
    if (known) this.bloom.complete()
    if (known) this.#indexFormerGroups(false)
    const { unknown, stamps } = this.#components
    if (known) unknown.delete(this)
    else unknown.add(this)
    stamps.others++
    stamps.exact++
  }

  get checksums(): Uint32Array {
    return this.bloom.checksums
  }

  get checksum(): number {
    return this.bloom.checksum
  }

  begin(bits: number): void {
    this.bloom.release()
    this.bloom.begin(this.#components.tables.reserve(bits, this))
    this.setKnown(false)
  }

  /** See `SharedFilters.unshare`. */
  unshare(): void {
    const { table } = this.bloom
    if (table === undefined || table.kind === 'private') return
    this.bloom.moveTo(this.#components.tables.reserve(table.bits, this))
  }

  writeSegment(index: number, words: Uint32Array): void {
    this.bloom.writeSegment(index, words)
  }

  segment(index: number): Uint32Array {
    return this.bloom.segment(index)
  }

  addExact(low: number, high: number): void {
    this.bloom.addExact(low, high)
  }

  removeExact(low: number, high: number, fallen: number): void {
    this.bloom.removeExact(low, high, fallen)
  }

  setPattern(group: string, filter: string, members: number): number {
    const key = `${group}/${filter}` // a group name contains no slash
    const held = this.#patterns.get(key)
    const before = held?.members ?? 0
    if (before === members) return before
    if (held === undefined) this.#patterns.set(key, { group, filter, members })
    else if (members > 0) held.members = members
    else this.#patterns.delete(key)
    const more = (members > 0 ? 1 : 0) - (before > 0 ? 1 : 0)
    if (hasWildcard(filter)) this.wildcards += more
    const isOffline = filterOfOffline(filter) !== undefined
    if (isOffline) this.#offlineGroups += more
    const shape = shapeOfSummary(group)
    if (shape !== undefined && members > 0) this.#summaries.set(key, shape)
    else this.#summaries.delete(key)
    this.#components.patterns.set(this, group, filter, members)
    // Cached match results reference the group objects, so a changed member count does not invalidate them.
    if (more !== 0 && !isOffline) this.#components.stamps.others++
    return before
  }

  clearPatterns(): void {
    const groups = [...this.subscriptions()].filter(({ group }) => group !== '' && !isPartitionRoute(group))
    this.#formerGroups ??= groups
    for (const { group, filter } of this.#patterns.values()) {
      this.#components.patterns.set(this, group, filter, 0)
    }
    this.#patterns.clear()
    this.#summaries.clear()
    this.#indexFormerGroups(true)
    this.wildcards = this.#offlineGroups = 0
    this.#components.stamps.others++
  }

  /** Removes the node from the index. It must not be written to afterwards. */
  clear(): void {
    this.clearPatterns()
    this.#indexFormerGroups(false)
    this.bloom.release()
    this.#isCleared = true
    this.#components.unknown.delete(this)
    this.#components.stamps.exact++
  }

  /** Indexes one member per former group, as offline so that it attracts no QoS 0 messages. Unless `areKept`, removes and forgets them. */
  #indexFormerGroups(areKept: boolean): void {
    for (const { group, filter } of this.#formerGroups ?? [])
      for (const announced of [filter, offlineFilter(filter)]) {
        const members = areKept ? 1 : (this.#patterns.get(`${group}/${announced}`)?.members ?? 0)
        this.#components.patterns.set(this, group, announced, members)
      }
    if (!areKept) this.#formerGroups = undefined
  }
}
