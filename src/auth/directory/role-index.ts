/** Finds the roles that have a rule for a topic, so that the cost of a check does not grow with a client's other roles. */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { RuleMatcher } from '../matcher/rule-matcher.ts'

/** A client's first ACLs are always asked. They include the users' own, which would fill the index. */
const UNINDEXED_COUNT = 4

interface Role {
  readonly rules: RuleMatcher
}

/**
 * Has the rules of each role that a client has needed, with the role's id as their `who`. It only grows, so replace it when a role changes.
 */
export class RoleIndex {
  readonly rules = new RuleMatcher()
  readonly #ids = new Map<RuleMatcher, number>()

  idOf({ rules }: Role): number {
    const known = this.#ids.get(rules)
    if (known !== undefined) return known
    const who = this.#ids.size + 1
    this.#ids.set(rules, who)
    rules.forEach(rule => this.rules.add({ ...rule, who }))
    return who
  }
}

/** The roles of one client, in order. */
export class RoleList<Item extends Role> {
  readonly all: readonly Item[]
  readonly #index: RoleIndex
  /** The positions of the indexed roles in `all`, by id. */
  readonly #positions: Map<number, number> | undefined

  constructor(all: readonly Item[], index: RoleIndex) {
    this.all = all
    this.#index = index
    // Backwards, so that a repeated role keeps its first position.
    for (let position = all.length - 1; position >= UNINDEXED_COUNT; position--)
      (this.#positions ??= new Map()).set(index.idOf(all[position]!), position)
  }

  /** Returns, in order, at least those roles in which `RuleMatcher.first` finds a rule. */
  matching(action: number, topic: string, client: AccessClient): readonly Item[] {
    const positions = this.#positions
    if (positions === undefined) return this.all
    const found = new Set<number>()
    this.#index.rules.first(
      action,
      topic,
      client,
      ({ who }) => {
        found.add(positions.get(who)!)
        return false
      },
      positions,
    )
    const indexed = [...found].sort((a, b) => a - b).map(position => this.all[position]!)
    return [...this.all.slice(0, UNINDEXED_COUNT), ...indexed]
  }
}
