import { tryParseJson } from '../../../core/json-value.ts'
import { asBuffer } from '../wire/utf8.ts'

const ENTRIES_MAX = 1000
/** A longer filter is shortened to `prefix/#`. */
const FILTER_LENGTH_MAX = 200

interface Branch {
  readonly children: Map<string, Branch>
  isFilter: boolean
  /** Number of filters that end here or below. */
  size: number
}

/**
 * A bounded set of topic filters. Beyond `ENTRIES_MAX` it collapses its largest branches to `prefix/#`.
 *
 * Invariant: it matches every topic that an added filter matches. Topics that begin with `$` always match, because their filters
 * are not stored: collapsing to `#` would not cover them.
 */
export class InterestSummary {
  readonly #root = newBranch()

  /** Returns undefined unless `payload` is a JSON array of strings, as `encode` produces. */
  static decode(payload: Uint8Array): InterestSummary | undefined {
    const filters = tryParseJson(asBuffer(payload).toString())
    if (!Array.isArray(filters) || filters.some(filter => typeof filter !== 'string')) return undefined
    const summary = new InterestSummary()
    for (const filter of filters as string[]) summary.add(filter)
    return summary
  }

  /** Returns true if the summary changed. */
  add(filter: string): boolean {
    if (filter.startsWith('$')) return false
    const cutAt =
      filter.length > FILTER_LENGTH_MAX ? filter.lastIndexOf('/', FILTER_LENGTH_MAX - 2) : undefined
    const levels = (cutAt === undefined ? filter : `${filter.slice(0, cutAt + 1)}#`).split('/')
    const path = [this.#root]
    let branch = this.#root
    for (const level of levels) {
      if (branch.children.has('#')) return false
      if (level === '#') {
        collapse(path)
        break
      }
      if (!branch.children.has(level)) branch.children.set(level, newBranch())
      path.push((branch = branch.children.get(level) as Branch))
    }
    if (levels.at(-1) !== '#') {
      if (branch.isFilter || branch.children.has('#')) return false
      branch.isFilter = true
      for (const one of path) one.size++
    }
    if (this.#root.size > ENTRIES_MAX) collapse(this.#largestPath())
    return true
  }

  matches(topic: string): boolean {
    return topic.startsWith('$') || matchesBelow(this.#root, topic.split('/'), 0)
  }

  filters(): string[] {
    return [...filtersBelow(this.#root, '')]
  }

  /** Returns the filters as a sorted JSON array, so that summaries can be compared by their encoding. */
  encode(): string {
    return JSON.stringify(this.filters().sort())
  }

  /** Returns the path that follows each branch's largest child, for as long as that child has several filters. */
  #largestPath(): Branch[] {
    const path = [this.#root]
    for (;;) {
      let largest: Branch | undefined
      for (const child of (path.at(-1) as Branch).children.values())
        if (child.size > (largest?.size ?? 1)) largest = child
      if (largest === undefined) return path
      path.push(largest)
    }
  }
}

function newBranch(): Branch {
  return { children: new Map(), isFilter: false, size: 0 }
}

/** Replaces everything at and below the path's last branch with `#`. */
function collapse(path: readonly Branch[]): void {
  const branch = path.at(-1) as Branch
  const growth = 1 - branch.size
  for (const one of path) one.size += growth
  branch.isFilter = false
  branch.children.clear()
  branch.children.set('#', { children: new Map(), isFilter: true, size: 1 })
}

function matchesBelow({ children, isFilter }: Branch, levels: readonly string[], depth: number): boolean {
  if (children.has('#')) return true
  const level = levels[depth]
  if (level === undefined) return isFilter
  const exact = children.get(level)
  if (exact !== undefined && matchesBelow(exact, levels, depth + 1)) return true
  const any = children.get('+')
  return any !== undefined && matchesBelow(any, levels, depth + 1)
}

function* filtersBelow(branch: Branch, prefix: string): Iterable<string> {
  for (const [level, child] of branch.children) {
    if (child.isFilter) yield prefix + level
    yield* filtersBelow(child, `${prefix}${level}/`)
  }
}
