import type { TopicSet } from '../../core/ports/retained.ts'
import { NodeBits } from './node-bits.ts'
import type { TopicTable } from './topic-table.ts'

/** Names are converted to bits once there are this many, and twice as many as the last conversion left. */
const NAMES_MIN = 1000

/** A `TopicSet` that takes one bit for each topic in the table, and keeps the others by name. No topic is in both forms. */
export class CompactTopicSet implements TopicSet {
  size = 0
  readonly #table: TopicTable
  readonly #names = new Set<string>()
  #bits: NodeBits | undefined
  #namesMax = NAMES_MIN

  constructor(table: TopicTable) {
    this.#table = table
  }

  add(topic: string): void {
    if (this.has(topic)) return
    this.size++
    if (this.#names.add(topic).size >= this.#namesMax) this.#convertNames()
  }

  has(topic: string): boolean {
    return this.#names.has(topic) || this.#bitOf(topic) !== undefined
  }

  delete(topic: string): boolean {
    const node = this.#bitOf(topic)
    if (node !== undefined) this.#bits?.delete(node)
    else if (!this.#names.delete(topic)) return false
    this.size--
    return true
  }

  *[Symbol.iterator](): Generator<string> {
    for (const node of this.#bits ?? []) yield this.#table.topicOf(node)
    yield* this.#names
  }

  clear(): void {
    this.#table.removalListeners.delete(this)
    this.#names.clear()
    this.size = 0
    this.#bits = undefined
    this.#namesMax = NAMES_MIN
  }

  /** Keeps the topic by name, because another one may get its number. */
  onRemoved(node: number): void {
    if (this.#bits?.has(node) !== true) return
    this.#bits.delete(node)
    this.#names.add(this.#table.topicOf(node))
  }

  #bitOf(topic: string): number | undefined {
    const node = this.#bits && this.#table.find(topic)
    return node !== undefined && this.#bits?.has(node) === true ? node : undefined
  }

  #convertNames(): void {
    this.#table.removalListeners.add(this)
    this.#bits ??= new NodeBits()
    for (const topic of this.#names) {
      const node = this.#table.find(topic)
      if (node === undefined) continue
      this.#bits.add(node)
      this.#names.delete(topic)
    }
    this.#namesMax = Math.max(NAMES_MIN, 2 * this.#names.size)
  }
}
