/**
 * The known interest of one other node: its Bloom filter and its patterns (see `RemotePatterns`). This is the remote index's writing side.
 *
 * A change that affects matching increments an `AnswerStamps` counter. Invariant: `checksums` describe the Bloom positions that are set.
 */
import { shapeOfSummary } from '../../core/filter-shape.ts'
import type { NodeId } from '../../core/ids.ts'
import {
  bitmapChecksum,
  HASH_POSITIONS,
  positionChecksum,
  positionsOf,
  SEGMENT_BITS,
  SEGMENT_WORDS,
} from '../../core/interest-hash.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { isPartitionRoute } from '../../core/queues/queue-partitions.ts'
import { filterOfOffline, offlineFilter } from '../../core/shared-members.ts'
import { hasWildcard } from '../../core/topic.ts'
import { BloomTable } from './bloom-table.ts'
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
  /** One `BloomTable` per Bloom filter size in use. `RemoteNode` adds and removes the tables. */
  readonly tables: BloomTable<RemoteNode>[]
  readonly patterns: { set(node: RemoteNode, group: string, filter: string, members: number): void }
  readonly stamps: AnswerStamps
  readonly unknown: Set<RemoteNode>
}

const ALL_POSITIONS = 2 ** HASH_POSITIONS - 1

export class RemoteNode implements RemoteNodeInterest {
  readonly nodeId: NodeId
  /** A preallocated match result that contains only this node. */
  readonly alone: readonly NodeId[]
  checksums: Uint32Array = new Uint32Array(0)
  checksum = 0
  readonly #components: RemoteNodeComponents
  readonly #patterns = new Map<string, NodePattern & { members: number }>()
  /** The last known groups, from `clearPatterns` until the interest is known again. Otherwise each unknown node would deliver. */
  #formerGroups: readonly NodePattern[] | undefined
  /** The table that has this node's Bloom filter in `#column`; undefined until `begin`. */
  #table: BloomTable<RemoteNode> | undefined
  #column = 0
  /** Segments not written since `begin`. They count as empty, but may still hold the data of the column's previous owner. */
  #unwritten = new Set<number>()
  /** Scratch space for one filter's positions. */
  readonly #positions = new Uint32Array(HASH_POSITIONS)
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
    if (this.#table === undefined || !this.isKnown) return undefined
    return exactTableFigures(this.#table.bits, index => this.segment(index))
  }

  setKnown(known: boolean): void {
    if (this.#isCleared) throw new Error(`the interest of ${this.nodeId} was cleared`)
    if (known) this.#completeTable()
    if (known) this.#indexFormerGroups(false)
    const { unknown, stamps } = this.#components
    if (known) unknown.delete(this)
    else unknown.add(this)
    stamps.others++
    stamps.exact++
  }

  begin(bits: number): void {
    this.#releaseColumn()
    const { tables } = this.#components
    let table = tables.find(other => other.bits === bits)
    if (table === undefined) tables.push((table = new BloomTable(bits)))
    this.#table = table
    this.#column = table.allocate(this)
    this.checksums = new Uint32Array(2 ** (bits - SEGMENT_BITS))
    this.checksum = 0
    this.#unwritten = new Set(this.checksums.keys())
    this.setKnown(false)
  }

  writeSegment(index: number, words: Uint32Array): void {
    this.#requireTable().writeSegment(this.#column, index, words)
    this.#unwritten.delete(index)
    const checksum = bitmapChecksum(words, index << SEGMENT_BITS)
    this.checksum = (this.checksum - (this.checksums[index] as number) + checksum) >>> 0
    this.checksums[index] = checksum
    this.#components.stamps.exact++
  }

  segment(index: number): Uint32Array {
    return this.#completeTable().readSegment(this.#column, index)
  }

  addExact(low: number, high: number): void {
    this.#setPositions(low, high, ALL_POSITIONS, true)
  }

  removeExact(low: number, high: number, fallen: number): void {
    this.#setPositions(low, high, fallen, false)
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
    this.#releaseColumn()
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

  /** Sets or clears the i-th position of the hash if bit i of `selected` is set. */
  #setPositions(low: number, high: number, selected: number, isSet: boolean): void {
    const table = this.#completeTable()
    positionsOf(low, high, (1 << table.bits) - 1, this.#positions)
    for (let i = 0; i < HASH_POSITIONS; i++) {
      const position = this.#positions[i] as number
      if (((selected >>> i) & 1) === 0 || !table.setPosition(this.#column, position, isSet)) continue
      const change = isSet ? positionChecksum(position) : -positionChecksum(position)
      const segment = position >>> SEGMENT_BITS
      this.checksums[segment] = (this.checksums[segment] as number) + change
      this.checksum = (this.checksum + change) >>> 0
      this.#components.stamps.exact++
    }
  }

  #requireTable(): BloomTable<RemoteNode> {
    if (this.#table === undefined) throw new Error(`${this.nodeId} has no Bloom filter`)
    return this.#table
  }

  /** Zeroes this node's unwritten segments and returns the table. A transfer that resumes after an interruption omits empty segments. */
  #completeTable(): BloomTable<RemoteNode> {
    if (this.#unwritten.size > 0)
      for (const index of this.#unwritten) this.writeSegment(index, new Uint32Array(SEGMENT_WORDS))
    return this.#requireTable()
  }

  #releaseColumn(): void {
    const { tables } = this.#components
    this.#table?.release(this.#column)
    if (this.#table?.isEmpty === true) tables.splice(tables.indexOf(this.#table), 1)
    this.#table = undefined
  }
}
