/**
 * Maps wildcard topic filters to values and matches them against topic names (MQTT 5 section 4.7).
 *
 * The trie has one node per level and is walked iteratively, so that a topic with thousands of levels cannot overflow
 * the stack. Invariant: a match visits each trie node at most once, so its work is bounded by the size of the trie.
 */
import { ChildTable, type NamedNode } from './child-table.ts'

interface TrieNode<V> extends NamedNode {
  children: number
  plus: TrieNode<V> | undefined
  /** Value of the filter that ends here. */
  value: V | undefined
  /** Value of the filter that ends here with `/#`. */
  hash: V | undefined
}

function emptyNode<V>(name: string): TrieNode<V> {
  return { number: 0, name, children: 0, plus: undefined, value: undefined, hash: undefined }
}

function isEmpty(node: TrieNode<unknown>): boolean {
  return node.value === undefined && node.hash === undefined && node.plus === undefined && node.children === 0
}

export class TopicTrie<V extends object> {
  size = 0
  #root = emptyNode<V>('')
  readonly #table: ChildTable<TrieNode<V>>
  /** Scratch space for `match`: the branches still to visit. */
  readonly #branches: TrieNode<V>[] = []
  readonly #branchLevels: number[] = []
  /** Scratch space for `match`: the offset of each level in the topic. */
  readonly #starts: number[] = []
  readonly #hashes: number[] = []

  /** `secret` is a random 32-bit hash seed, so that clients cannot choose filters that collide. */
  constructor(secret: number) {
    this.#table = new ChildTable(secret)
  }

  /** Returns the value stored under exactly this filter, without wildcard matching. */
  get(filter: string): V | undefined {
    let node: TrieNode<V> | undefined = this.#root
    for (const level of filter.split('/')) {
      if (level === '#') return node.hash
      node = this.#childOf(node, level)
      if (node === undefined) return undefined
    }
    return node.value
  }

  /** Sets the value of a valid filter. */
  set(filter: string, value: V): void {
    let node = this.#root
    for (const level of filter.split('/')) {
      if (level === '#') {
        if (node.hash === undefined) this.size++
        node.hash = value
        return
      }
      node = this.#childOf(node, level) ?? this.#addChild(node, level)
    }
    if (node.value === undefined) this.size++
    node.value = value
  }

  /** Removes a filter and prunes empty branches. Returns false if it was absent. */
  delete(filter: string): boolean {
    const levels = filter.split('/')
    const path: TrieNode<V>[] = [this.#root]
    for (const level of levels) {
      if (level === '#') break
      const next = this.#childOf(path[path.length - 1] as TrieNode<V>, level)
      if (next === undefined) return false
      path.push(next)
    }
    const last = path[path.length - 1] as TrieNode<V>
    if (levels[levels.length - 1] === '#') {
      if (last.hash === undefined) return false
      last.hash = undefined
    } else {
      if (last.value === undefined) return false
      last.value = undefined
    }
    this.size--
    for (let i = path.length - 1; i > 0 && isEmpty(path[i] as TrieNode<V>); i--) {
      const parent = path[i - 1] as TrieNode<V>
      const level = levels[i - 1] as string
      this.#table.delete(parent, this.#table.hashLevel(level, 0), path[i] as TrieNode<V>)
      if (level === '+') parent.plus = undefined
      else parent.children--
    }
    return true
  }

  /**
   * Appends the values of all filters that match the topic to `into`, in no particular order. Returns false if it
   * stopped after `visitsMax` nodes, in which case matches may be missing.
   */
  match(topic: string, into: V[], visitsMax = Infinity): boolean {
    if (this.size === 0) return true
    const branches = this.#branches
    const branchLevels = this.#branchLevels
    const starts = this.#starts
    const hashes = this.#hashes
    let levels = 0 // number of topic levels hashed so far
    starts[0] = 0
    // Wildcards in the first level do not match topics that begin with $ [MQTT-4.7.2-1].
    const isReserved = topic.charCodeAt(0) === 0x24
    let visits = 0
    let depth = 0
    for (let node: TrieNode<V> | undefined = this.#root; node !== undefined;) {
      if (++visits > visitsMax) {
        branches.length = branchLevels.length = 0
        return false
      }
      const takesWildcards = depth > 0 || !isReserved
      if (node.hash !== undefined && takesWildcards) into.push(node.hash)
      let next: TrieNode<V> | undefined
      if ((starts[depth] as number) > topic.length) {
        if (node.value !== undefined) into.push(node.value)
      } else {
        if (depth === levels && (node.children > 0 || node.plus !== undefined)) {
          hashes[depth] = this.#table.hashLevel(topic, starts[depth] as number)
          starts[++levels] = this.#table.levelEnd + 1
        }
        if (node.children > 0) {
          const from = starts[depth] as number
          next = this.#table.find(
            node,
            hashes[depth] as number,
            topic,
            from,
            (starts[depth + 1] as number) - 1,
          )
        }
        if (node.plus !== undefined && takesWildcards) {
          if (next === undefined) {
            next = node.plus
          } else {
            branches.push(node.plus)
            branchLevels.push(depth + 1)
          }
        }
      }
      depth++
      if (next === undefined) {
        next = branches.pop()
        if (next !== undefined) depth = branchLevels.pop() as number
      }
      node = next
    }
    return true
  }

  #childOf(node: TrieNode<V>, level: string): TrieNode<V> | undefined {
    if (level === '+') return node.plus
    if (node.children === 0) return undefined
    return this.#table.find(node, this.#table.hashLevel(level, 0), level, 0, level.length)
  }

  #addChild(node: TrieNode<V>, level: string): TrieNode<V> {
    const child = emptyNode<V>(level)
    // A `+` child is added to the table only so that the table assigns its `number`; lookups use `plus`.
    this.#table.add(node, this.#table.hashLevel(level, 0), child)
    if (level === '+') node.plus = child
    else node.children++
    return child
  }
}
