/**
 * A radix tree of topics in flat arrays. Each node takes about 35 bytes plus its name, and no string or object.
 *
 * A node is a number, and its name is one or more levels, split where topics diverge. One hash table finds nodes by
 * parent and first level, and siblings form a linked list. Invariants: every branch leads to a topic in use or a pinned node; a topic
 * keeps its number while it is in use, and the numbers of deleted nodes are reused.
 */
import { mix32 } from '../../core/interest-hash.ts'
import { grown } from './columns.ts'
import { hashLevel, levelEnd, TopicNames } from './topic-names.ts'

export const ROOT = 0
export const NONE = -1
const NODES_MIN = 16
/** The longest topic that MQTT allows. */
const TOPIC_BYTES_MAX = 65_535
/** Scratch buffer of `topicOf`, with space for one more slash. */
const path = Buffer.allocUnsafeSlow(TOPIC_BYTES_MAX + 1)

export class TopicTable {
  readonly names = new TopicNames()
  readonly removalListeners = new Set<{ onRemoved(node: number): void }>()
  #parents = new Int32Array(NODES_MIN)
  /** The oldest child of each node. `#nexts` and `#previous` link the children in a ring. */
  #children = new Int32Array(NODES_MIN).fill(NONE)
  #nexts = new Int32Array(NODES_MIN)
  #previous = new Int32Array(NODES_MIN)
  #isUsed = new Uint8Array(NODES_MIN)
  /** The number of cursors at each node that has any. */
  readonly #pins = new Map<number, number>()
  /** Exclusive upper bound of the node numbers: the lowest one that has never been assigned. */
  end = 1
  /** Head of the free list, which is linked through `#nexts`. */
  #free = NONE
  /** The first node in each of the hash table's slots, or 0. The table grows one slot at a time, by linear hashing. */
  #slots = new Int32Array(NODES_MIN)
  #slotCount = 1
  /** Two values per node, side by side to save a cache miss: its hash, and the next node in its slot or 0. */
  #chains = new Int32Array(2 * NODES_MIN)
  /** The latest lookup, because storing one message looks its topic up several times. */
  #lastTopic: string | undefined
  #lastNode: number | undefined
  /** Where the latest lookup left the tree, which is where `add` continues. Offsets are into `#text`. */
  readonly #branch = { parent: ROOT, child: NONE, start: 0, end: 0 }

  /** The bytes of `#lastTopic`. */
  readonly #text = Buffer.allocUnsafeSlow(TOPIC_BYTES_MAX)
  readonly #secret: number
  readonly #multiplier: number

  /** `secret`: 32 random bits, so that clients cannot choose names that collide. */
  constructor(secret: number) {
    this.#secret = secret | 0
    this.#multiplier = mix32(secret ^ 0x9e3779b9) | 1
  }

  /** Enlarges the hash table for about this many topics, which is much cheaper while it is empty. */
  reserve(count: number): void {
    while (this.#slotCount < count) this.#addSlot()
  }

  /** Marks the topic as in use and returns its node. */
  add(topic: string): number {
    const known = this.find(topic)
    if (known !== undefined) return known
    const { child, end } = this.#branch
    let { parent: node, start } = this.#branch
    if (child !== NONE) {
      const shared = this.names.sharedLength(child, this.#text, start, end)
      node = this.#split(child, shared)
      start += shared + 1
    }
    if (start <= end) node = this.#addChild(node, this.#text, start, end)
    this.#isUsed[node] = 1
    this.#lastNode = node
    return node
  }

  find(topic: string): number | undefined {
    if (topic !== this.#lastTopic) this.#lastNode = this.#lookUp(topic)
    this.#lastTopic = topic
    return this.#lastNode
  }

  #lookUp(topic: string): number | undefined {
    const bytes = this.#text
    const branch = this.#branch
    branch.parent = ROOT
    branch.start = 0
    branch.end = bytes.write(topic)
    while (branch.start <= branch.end) {
      const { parent, start, end } = branch
      const child = (branch.child = this.#find(parent, bytes, start, levelEnd(bytes, start, end)))
      if (child === NONE) return undefined
      const shared = this.names.sharedLength(child, bytes, start, end)
      if (shared !== this.names.lengthOf(child)) return undefined
      branch.parent = child
      branch.start += shared + 1
    }
    branch.child = NONE
    return this.isUsed(branch.parent) ? branch.parent : undefined
  }

  /** Marks the node's topic as unused and prunes empty branches. */
  remove(node: number): void {
    // Split names are not merged, because devices that come and go would split them again.
    this.#isUsed[node] = 0
    for (const listener of this.removalListeners) listener.onRemoved(node)
    this.#prune(node)
  }

  topicOf(node: number): string {
    let start = path.length
    for (let at = node; at !== ROOT; at = this.parentOf(at)) start = this.names.prepend(at, path, start)
    return path.toString('utf8', start + 1)
  }

  isUsed(node: number): boolean {
    return this.#isUsed[node] === 1
  }

  parentOf(node: number): number {
    return this.#parents[node] as number
  }

  /** Returns the child whose name begins with `level`, or without a level the oldest child; `NONE` if there is none. */
  childOf(node: number, level: Buffer | undefined): number {
    return level === undefined ? (this.#children[node] as number) : this.#find(node, level, 0, level.length)
  }

  /** Returns the next younger sibling, or `NONE`. */
  siblingOf(node: number): number {
    const next = this.#nexts[node] as number
    return next === this.#children[this.parentOf(node)] ? NONE : next
  }

  /** Pins `to`, so that it is not pruned, and releases one pin of `from`. `ROOT` needs no pin. */
  movePin(from: number, to: number): void {
    if (to !== ROOT) this.#pins.set(to, (this.#pins.get(to) ?? 0) + 1)
    const count = this.#pins.get(from) ?? 0
    if (count > 1) this.#pins.set(from, count - 1)
    else if (this.#pins.delete(from)) this.#prune(from)
  }

  #prune(leaf: number): void {
    this.#lastTopic = undefined
    let node = leaf
    while (node !== ROOT && !this.isUsed(node) && this.#children[node] === NONE && !this.#pins.has(node)) {
      this.#unlink(node)
      this.names.delete(node)
      this.#nexts[node] = this.#free
      this.#free = node
      node = this.parentOf(node)
    }
  }

  #find(parent: number, bytes: Buffer, start: number, end: number): number {
    const hash = this.#hash(parent, bytes, start, end) | 0
    for (
      let node = this.#slots[this.#slotOf(hash)] as number;
      node !== 0;
      node = this.#chains[2 * node + 1] as number
    ) {
      if (this.#chains[2 * node] !== hash || this.#parents[node] !== parent) continue
      if (this.names.beginsWith(node, bytes, start, end)) return node
    }
    return NONE
  }

  /** Splits a node's name. Returns a new parent that has the first `length` bytes and takes the node's place. */
  #split(node: number, length: number): number {
    const upper = this.#newNode()
    this.names.split(node, upper, length)
    this.#link(upper, this.parentOf(node), node)
    this.#unlink(node)
    this.#link(node, upper, NONE)
    return upper
  }

  #addChild(parent: number, bytes: Buffer, start: number, end: number): number {
    const node = this.#newNode()
    const oldest = this.#children[parent] as number
    this.names.set(node, bytes, start, end)
    this.#link(node, parent, oldest === NONE ? NONE : (this.#previous[oldest] as number))
    return node
  }

  #newNode(): number {
    const free = this.#free
    if (free !== NONE) {
      this.#free = this.#nexts[free] as number
      return free
    }
    const node = this.end++
    if (node === this.#parents.length) this.#grow()
    this.#children[node] = NONE
    this.reserve(this.end)
    return node
  }

  /** The new slot takes its nodes from the slot whose number differs only in the highest bit. */
  #addSlot(): void {
    const slot = this.#slotCount++
    if (slot === this.#slots.length) this.#slots = grown(this.#slots, this.#slotCount)
    this.#rehash(slot ^ (1 << (31 - Math.clz32(slot))))
  }

  /** Inserts a named node after its sibling `previous`, which is `NONE` for an only child. */
  #link(node: number, parent: number, previous: number): void {
    this.#parents[node] = parent
    if (previous === NONE) {
      this.#children[parent] = node
      this.#join(node, node)
    } else {
      this.#join(node, this.#nexts[previous] as number)
      this.#join(previous, node)
    }
    this.#chains[2 * node] = this.#hashOfNode(node)
    this.#enter(node)
  }

  #unlink(node: number): void {
    const parent = this.parentOf(node)
    if (this.#children[parent] === node) this.#children[parent] = this.siblingOf(node)
    this.#join(this.#previous[node] as number, this.#nexts[node] as number)
    this.#rehash(this.#slotOf(this.#chains[2 * node] as number), node)
  }

  #join(previous: number, next: number): void {
    this.#nexts[previous] = next
    this.#previous[next] = previous
  }

  #enter(node: number): void {
    const slot = this.#slotOf(this.#chains[2 * node] as number)
    this.#chains[2 * node + 1] = this.#slots[slot] as number
    this.#slots[slot] = node
  }

  /** Empties a slot and enters its nodes again, except `removed`. */
  #rehash(slot: number, removed = NONE): void {
    let node = this.#slots[slot] as number
    this.#slots[slot] = 0
    while (node !== 0) {
      const next = this.#chains[2 * node + 1] as number
      if (node !== removed) this.#enter(node)
      node = next
    }
  }

  #slotOf(hash: number): number {
    const mask = -1 >>> Math.clz32(this.#slotCount)
    return (hash & mask) < this.#slotCount ? hash & mask : hash & (mask >>> 1)
  }

  #hashOfNode(node: number): number {
    return mix32(this.names.hashOf(node, this.#seedBelow(this.#parents[node] as number), this.#multiplier))
  }

  #hash(parent: number, bytes: Buffer, start: number, end: number): number {
    return mix32(hashLevel(bytes, start, end, this.#seedBelow(parent), this.#multiplier))
  }

  #seedBelow(parent: number): number {
    return this.#secret ^ Math.imul(parent, 0x9e3779b1)
  }

  #grow(): void {
    this.#parents = grown(this.#parents, this.end)
    this.#children = grown(this.#children, this.end)
    this.#nexts = grown(this.#nexts, this.end)
    this.#previous = grown(this.#previous, this.end)
    this.#isUsed = grown(this.#isUsed, this.end)
    this.#chains = grown(this.#chains, 2 * this.#parents.length)
  }
}
