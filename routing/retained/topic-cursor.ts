import { NodeBits } from './node-bits.ts'
import { filterLevelsOf, type FilterLevels } from './topic-names.ts'
import { NONE, ROOT, type TopicTable } from './topic-table.ts'

/** Tree nodes that one call of `next` visits at most. */
const STEPS_MAX = 16

/**
 * Walks the topics that match a filter, depth first and in insertion order. The table may change between calls: a topic that exists
 * throughout is returned exactly once.
 *
 * The position is a single node, which is pinned so that it stays in the tree if its topic is deleted. A split changes neither the depth
 * of a node nor the order of the walk.
 */
export class TopicCursor<Value> {
  readonly #table: TopicTable
  readonly #filter: FilterLevels
  readonly #valueAt: (node: number) => Value
  #node = ROOT
  /** Number of levels in the topic of `#node`. */
  #depth = 0
  /** True if topics below `#node` may match and have not been visited. */
  #descends = true
  #skipped: NodeBits | undefined

  constructor(table: TopicTable, filter: string, valueAt: (node: number) => Value) {
    this.#table = table
    this.#valueAt = valueAt
    this.#filter = filterLevelsOf(filter)
  }

  get isDone(): boolean {
    return this.#node === ROOT && !this.#descends
  }

  /** Returns the value of the next matching topic; undefined at the end, or if there is none within `STEPS_MAX`. */
  next(): Value | undefined {
    const from = this.#node
    let isFound = false
    for (let steps = 0; steps < STEPS_MAX && !isFound && !this.isDone; steps++) isFound = this.#step()
    this.#table.movePin(from, this.#node)
    if (this.isDone) this.close()
    return isFound ? this.#valueAt(this.#node) : undefined
  }

  skip(topic: string): void {
    const node = this.#table.find(topic)
    if (node === undefined || this.isDone) return
    this.#table.removalListeners.add(this)
    ;(this.#skipped ??= new NodeBits()).add(node)
  }

  /** Stops skipping the node, because another topic may get its number. */
  onRemoved(node: number): void {
    this.#skipped?.delete(node)
  }

  close(): void {
    this.#table.movePin(this.#node, ROOT)
    this.#table.removalListeners.delete(this)
    this.#node = ROOT
    this.#descends = false
  }

  /** Moves to a child, the next sibling or the parent. Returns true on arrival at a matching topic. */
  #step(): boolean {
    const table = this.#table
    const { levels } = this.#filter
    if (this.#descends) {
      const child = table.childOf(this.#node, levels[this.#depth])
      if (child !== NONE) return this.#enter(child)
      this.#descends = false
      if (this.#node === ROOT) return false
    }
    this.#depth -= table.names.levelCountOf(this.#node)
    const sibling = levels[this.#depth] === undefined ? table.siblingOf(this.#node) : NONE
    if (sibling !== NONE) return this.#enter(sibling)
    this.#node = table.parentOf(this.#node)
    return false
  }

  /** Moves to `node`; `#depth` must be that of its parent. Returns true if its topic matches. */
  #enter(node: number): boolean {
    const { names } = this.#table
    const { levels, isOpen } = this.#filter
    // A leading wildcard does not match topics that begin with $ [MQTT-4.7.2-1].
    const isHidden = this.#depth === 0 && levels[0] === undefined && names.isReserved(node)
    const matches = !isHidden && names.matches(node, this.#filter, this.#depth)
    this.#node = node
    this.#depth += names.levelCountOf(node)
    this.#descends = matches && (isOpen || this.#depth < levels.length)
    if (!matches || this.#depth < levels.length || !this.#table.isUsed(node)) return false
    return this.#skipped?.has(node) !== true
  }
}
