import { isDynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { RuleSource } from '../../../core/ports/access-policy.ts'
import { compileShared } from '../client-acl.ts'
import type { RuleMatcher } from '../matcher/rule-matcher.ts'
import { compileDynsec, DynsecAcl } from './dynsec-acl.ts'

/** The ACL of a role or user. Placeholders are resolved for each decision, so that sessions share the rules instead of copying them. */
export interface SharedAcl {
  readonly ordinary: RuleSource
  readonly dynsec?: RuleMatcher | undefined
}

const DENY_ALL: RuleSource = { judge: () => false, mayReadSome: () => false, judgeFilter: () => 'refused' }
const RECENT_MAX = 256
/** By JSON text, because the directory parses a user's record again for each login. */
const recent = new Map<string, SharedAcl>()

export function sharedAclOf(entries: readonly unknown[]): SharedAcl {
  const text = JSON.stringify(entries)
  const acl = recent.get(text) ?? compile(entries)
  if (recent.size === RECENT_MAX) recent.clear()
  recent.set(text, acl)
  return acl
}

/** Returns the sources for a client with these ACLs, whose dynsec rules form one list in this order. */
export function sourcesOf(acls: readonly SharedAcl[]): readonly RuleSource[] {
  const sources = acls.map(({ ordinary }) => ordinary)
  const lists = acls.flatMap(({ dynsec }) => dynsec ?? [])
  return lists.length === 0 ? sources : [...sources, new DynsecAcl(lists)]
}

/** An invalid rule denies everything. */
function compile(entries: readonly unknown[]): SharedAcl {
  const dynsecRules = entries.filter(isDynsecRule)
  try {
    const ordinary = compileShared(entries.filter(entry => !isDynsecRule(entry)))
    return { ordinary, dynsec: dynsecRules.length === 0 ? undefined : compileDynsec(dynsecRules) }
  } catch {
    return { ordinary: DENY_ALL }
  }
}
