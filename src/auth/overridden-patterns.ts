/**
 * Finds a `pattern deny` that denies nothing. In Mosquitto's format a user's `topic` lines take precedence over patterns, so such a
 * denial has an effect only where a pattern or another ACL grants access.
 */
import type { AclWarnings } from './acl-warnings.ts'
import { CLIENT_ID, compileRule, USERNAME, type AclRule } from './matcher/acl-rule.ts'
import { covers, intersection } from './matcher/filter-relations.ts'
import { RuleMatcher, type RuleTest } from './matcher/rule-matcher.ts'
import { SUBSCRIBE } from './rule-source.ts'

interface Line {
  readonly number: number
  readonly filter: string
  readonly permission: string
  readonly isPattern: boolean
  readonly user: string | undefined
}

const ANY_CLIENT = { clientId: CLIENT_ID, username: USERNAME }

/**
 * Reports a denial that narrows no pattern, and was therefore meant to narrow a user's wider grant. A grant that lies within the denial
 * is a deliberate exception, as with `pattern deny #`. Call only if the file is the node's only ACL.
 */
export function checkPatternDenials(lines: readonly Line[], warnings: AclWarnings): void {
  const idle = idleDenials(lines.filter(({ isPattern }) => isPattern))
  const topicLines = lines.filter(({ isPattern }) => !isPattern)
  for (const [username, own] of Map.groupBy(topicLines, ({ user }) => user)) {
    if (username === undefined && warnings.context.hasAnonymous === false) continue
    const ownDenials = own.filter(isDenial).map(({ filter }) => filter.split('/'))
    for (const grant of own.filter(line => !isDenial(line))) {
      const reportIfOpen: RuleTest = ({ position }, denied, granted) => {
        const open = intersection(denied, granted)
        if (covers(denied, granted) || ownDenials.some(denial => covers(denial, open))) return false
        warnings.addIneffective(
          position,
          false,
          `the grant in line ${grant.number} takes precedence over patterns; add a topic deny line beside that grant, or remove the pattern`,
        )
        return true
      }
      if (idle.hasOverlapping(SUBSCRIBE, false, grant.filter, { ...ANY_CLIENT, username }, reportIfOpen))
        return
    }
  }
}

/** Returns the denials that overlap no granted pattern. Each has its line number as its position. */
function idleDenials(patterns: readonly Line[]): RuleMatcher {
  const grants = new RuleMatcher()
  for (const line of patterns) if (!isDenial(line)) grants.add(ruleOf(line, forAllClients(line.filter)))
  const idle = new RuleMatcher()
  for (const line of patterns.filter(isDenial)) {
    if (grants.hasOverlapping(SUBSCRIBE, true, forAllClients(line.filter), ANY_CLIENT)) continue
    const filter = line.filter.replace(/(?<![^/])%c(?![^/])/g, '+')
    idle.add(ruleOf(line, filter.replaceAll('%c', CLIENT_ID).replaceAll('%u', USERNAME)))
  }
  return idle
}

/** Replaces each level that has a placeholder with `+`. */
function forAllClients(filter: string): string {
  return filter
    .split('/')
    .map(level => (/%[cu]/.test(level) ? '+' : level))
    .join('/')
}

/** Only the topics are compared, so one action stands for all. */
function ruleOf(line: Line, filter: string): AclRule {
  return compileRule({ position: line.number, isAllowed: !isDenial(line), actions: SUBSCRIBE, filter })
}

function isDenial({ permission }: Line): boolean {
  return permission === 'deny'
}
