/** Finds the rules that never decide, in the formats where the first match wins. */
import { hasWildcard } from '../../../core/topic.ts'
import { READ, SUBSCRIBE } from '../rule-source.ts'
import { CLIENT_ID, EVERYONE, USERNAME, type AclRule } from './acl-rule.ts'
import { covers } from './filter-relations.ts'
import type { RuleMatcher, RuleTest } from './rule-matcher.ts'

export const SHADOWED = 'an earlier rule decides the opposite for a topic of this rule; move this rule up'

/** Each placeholder resolves to itself, so that `a/${clientid}/#` covers `a/${clientid}/b`. */
const ANY_CLIENT = { clientId: CLIENT_ID, username: USERNAME }

/** True if earlier rules, for the same clients or for all, take every decision from the rule and have the other permission. */
export function isShadowed(rule: AclRule, earlier: RuleMatcher): boolean {
  const { levels, who, isAllowed, isExact } = rule
  const coversDollarTopics = rule.dollarTopics !== 'none' && hasWildcard(levels[0] ?? '') && !isExact
  if (coversDollarTopics && isAllowed) return false
  const isDecided = (actions: number): boolean => {
    const isWider: RuleTest = (other, wide) =>
      (isExact || !other.isExact) && (actions & ~other.actions) === 0 && covers(wide, levels)
    const action = (actions & SUBSCRIBE) === 0 ? actions : SUBSCRIBE
    const first = earlier.first(action, levels.join('/'), ANY_CLIENT, isWider, new Set([EVERYONE, who]))
    // A denial of `#` after a grant of `#` to the same clients is the usual way to close the topics with `$`.
    return first?.isAllowed === !isAllowed && !(coversDollarTopics && levels[0] === '#' && first.who === who)
  }
  return [rule.actions & READ, rule.actions & ~READ].filter(actions => actions !== 0).every(isDecided)
}
