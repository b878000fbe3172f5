/** Finds the first matching rule, for every ACL format. The cost does not depend on the rules for other clients or topics. */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { hasWildcard, levelsMatch } from '../../../core/topic.ts'
import { EVERYONE, levelsFor, type AclRule } from './acl-rule.ts'
import { covers, overlap } from './filter-relations.ts'
import { kindsOf, RuleTree, type Conditions } from './rule-tree.ts'
import { RECEIVE, SUBSCRIBE } from '../rule-source.ts'

export const ONLY_EVERYONE: ReadonlySet<number> = new Set([EVERYONE])

/** `levels` is the rule's filter with the client's values, and `asked` is the topic or filter in question. */
export type RuleTest = (rule: AclRule, levels: readonly string[], asked: readonly string[]) => boolean

/** Accepts a rule only if it matches every topic of the filter in question. */
export const coversFilter: RuleTest = (_rule, levels, asked) => covers(levels, asked)

export class RuleMatcher {
  readonly #tree = new RuleTree()

  add(rule: AclRule): void {
    if (rule.actions !== 0) this.#tree.add(rule)
  }

  forEach(visit: (rule: AclRule) => void): void {
    this.#tree.forEach(visit)
  }

  /**
   * Returns the first rule for the action that matches the topic and passes `test`. A subscription's filter is matched like a topic
   * name, so a `+` in a rule also matches a `#`.
   */
  first(
    action: number,
    topic: string,
    client: AccessClient,
    test?: RuleTest,
    conditions: Conditions = ONLY_EVERYONE,
  ): AclRule | undefined {
    const asked = levelsOf(topic)
    let first: AclRule | undefined
    const visit = (rule: AclRule): boolean => {
      if (rule.position >= (first?.position ?? Infinity) || !applies(rule, action, topic)) return false
      const levels = levelsFor(rule, client, asked[0])
      if (levels !== undefined && levelsMatch(levels, asked) && test?.(rule, levels, asked) !== false)
        first = rule
      return false
    }
    const kinds = kindsOf(action, true) | kindsOf(action, false)
    this.#tree.search({ levels: asked, openFrom: Infinity, client, conditions, kinds, visit }, 0)
    return first
  }

  /** True if a rule with this action and permission shares a topic with the filter, and passes `test`. */
  hasOverlapping(
    action: number,
    isAllowed: boolean,
    filter: string,
    client: AccessClient,
    test?: RuleTest,
  ): boolean {
    const asked = levelsOf(filter)
    const openFrom = hasWildcard(filter) ? asked.findIndex(hasWildcard) : Infinity
    const visit = (rule: AclRule): boolean => {
      if (rule.isAllowed !== isAllowed || !applies(rule, action, filter)) return false
      const levels = levelsFor(rule, client, asked[0])
      return levels !== undefined && overlap(levels, asked) && test?.(rule, levels, asked) !== false
    }
    const kinds = kindsOf(action, isAllowed)
    return this.#tree.search({ levels: asked, openFrom, client, conditions: ONLY_EVERYONE, kinds, visit }, 0)
  }

  /** Returns false only if the rules let a subscription with this filter read no topic. */
  mayReadSome(filter: string, client: AccessClient): boolean {
    const covering = this.first(SUBSCRIBE, filter, client, coversFilter)
    if (covering?.isAllowed === true) return true
    const isOverruled = ({ position }: AclRule, levels: readonly string[]): boolean =>
      position > (covering?.position ?? Infinity) ||
      this.first(
        SUBSCRIBE,
        levels.join('/'),
        client,
        (rule, wide) => !rule.isAllowed && !rule.isExact && rule.position < position && covers(wide, levels),
      ) !== undefined
    return this.hasOverlapping(SUBSCRIBE, true, filter, client, (rule, levels) => !isOverruled(rule, levels))
  }
}

function applies({ actions, isExact, levels }: AclRule, action: number, topic: string): boolean {
  return (actions & action) !== 0 && (!isExact || action === RECEIVE || levels.join('/') === topic)
}

let lastTopic = ''
let lastLevels: readonly string[] = ['']

/** Splits a topic only once for all of a client's roles, and for all receivers of a message. */
function levelsOf(topic: string): readonly string[] {
  if (topic !== lastTopic) lastLevels = topic.split('/')
  lastTopic = topic
  return lastLevels
}
