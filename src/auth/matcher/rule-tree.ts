/**
 * An index of rules by topic level, and then by client condition. It finds candidates, which the caller must still match.
 *
 * A node is a plain list until it has more than `LIST_MAX` rules, so the many small ACLs of users and tokens need no maps.
 */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { PLACEHOLDER, valueOf, type AclRule } from './acl-rule.ts'

const LIST_MAX = 4
/** Bounds the recursion. */
const DEPTH_MAX = 64
const PLACEHOLDER_OR_CHARACTER = new RegExp(`${PLACEHOLDER.source}|[^]`, 'g')

/** The values of `AclRule.who` that a client meets. */
export type Conditions = Pick<ReadonlySet<number>, 'has' | 'keys' | 'size'>

export interface RuleQuery {
  readonly levels: readonly string[]
  /** The index of the level from which on every rule is a candidate, or Infinity. */
  readonly openFrom: number
  readonly client: AccessClient
  readonly conditions: Conditions
  /** Subtrees without a rule of one of these kinds are skipped. See `kindsOf`. */
  readonly kinds: number
  /** Called with each candidate, until it returns true. */
  readonly visit: (rule: AclRule) => boolean
}

/** Returns a bit for each action, with separate bits for allowing and denying it. */
export function kindsOf(actions: number, isAllowed: boolean): number {
  return isAllowed ? actions : actions << 16
}

export class RuleTree {
  #kinds = 0
  #list: AclRule[] = []
  #children: Map<string, RuleTree> | undefined
  /** The children's levels that have placeholders, with a dot for each literal character. Many levels share few shapes. */
  #shapes: Set<string> | undefined
  /** The rules whose filter ends here, by `AclRule.who`. */
  #ends: Map<number, AclRule[]> | undefined

  /** Rules that differ only in their actions and position must be added in the order of their positions. */
  add(rule: AclRule, depth = 0): void {
    this.#kinds |= kindsOf(rule.actions, rule.isAllowed)
    if (this.#children === undefined) {
      this.#list.push(rule)
      if (this.#list.length <= LIST_MAX || depth === DEPTH_MAX) return
      this.#children = new Map()
      for (const listed of this.#list.splice(0)) this.add(listed, depth)
      return
    }
    const level = rule.levels[depth]
    if (level === undefined) return this.#addEnd(rule)
    if (level.includes('\0')) (this.#shapes ??= new Set()).add(shapeOf(level))
    const child = this.#children.getOrInsertComputed(level, () => new RuleTree())
    child.add(rule, depth + 1)
  }

  forEach(visit: (rule: AclRule) => void): void {
    this.#list.forEach(visit)
    this.#ends?.forEach(rules => rules.forEach(visit))
    this.#children?.forEach(child => child.forEach(visit))
  }

  /** Visits the candidates for the query's levels from the index `at` on. Returns true if a visit has ended the search. */
  search(query: RuleQuery, at: number): boolean {
    if ((this.#kinds & query.kinds) === 0) return false
    const children = this.#children
    if (children === undefined) {
      for (const rule of this.#list) if (query.conditions.has(rule.who) && query.visit(rule)) return true
      return false
    }
    const { levels, openFrom } = query
    const level = levels[at]
    if ((level === undefined || at >= openFrom) && this.#searchEnds(query)) return true
    if (at >= openFrom) {
      for (const child of children.values()) if (child.search(query, at)) return true
      return false
    }
    if (children.get('#')?.search(query, levels.length)) return true
    if (level === undefined) return false
    if (children.get('+')?.search(query, at + 1)) return true
    if (level !== '+' && level !== '#' && children.get(level)?.search(query, at + 1)) return true
    for (const shape of this.#shapes ?? []) if (this.#searchShape(shape, query, at)) return true
    return false
  }

  #searchShape(shape: string, query: RuleQuery, at: number): boolean {
    const { levels, openFrom, client } = query
    const children = this.#children!
    const valueFor = (placeholder: string): string => valueOf(placeholder, client) ?? ''
    // A value with `/` makes the rule's level span several of the query's.
    const end = at + shape.replace(PLACEHOLDER, valueFor).split('/').length
    if (end > openFrom) {
      for (const [level, child] of children)
        if (shapeOf(level) === shape && child.search(query, openFrom)) return true
      return false
    }
    const text = levels.slice(at, end).join('/')
    let offset = 0
    const level = shape.replace(PLACEHOLDER_OR_CHARACTER, part => {
      if (part === '.') return text.charAt(offset++)
      offset += valueFor(part).length
      return part
    })
    return offset === text.length && children.get(level)?.search(query, end) === true
  }

  #searchEnds({ conditions, visit }: RuleQuery): boolean {
    const ends = this.#ends
    if (ends === undefined) return false
    for (const who of (ends.size < conditions.size ? ends : conditions).keys())
      if (conditions.has(who) && ends.get(who)?.some(visit)) return true
    return false
  }

  /** Leaves out a rule that earlier ones repeat, so that each list stays short. */
  #addEnd(rule: AclRule): void {
    const rules = (this.#ends ??= new Map<number, AclRule[]>()).get(rule.who) ?? []
    const decided = rules.reduce((all, other) => (areAlike(rule, other) ? all | other.actions : all), 0)
    if ((rule.actions & ~decided) !== 0) this.#ends.set(rule.who, [...rules, rule])
  }
}

function shapeOf(level: string): string {
  return level.replace(PLACEHOLDER_OR_CHARACTER, part => (part.length === 1 ? '.' : part))
}

function areAlike(a: AclRule, b: AclRule): boolean {
  return (
    a.isAllowed === b.isAllowed &&
    a.isExact === b.isExact &&
    a.dollarTopics === b.dollarTopics &&
    a.ifUnresolved === b.ifUnresolved &&
    a.origin === b.origin
  )
}
