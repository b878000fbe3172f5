import { isDynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { compileShared, type RuleList } from '../client-acl.ts'
import type { RuleMatcher } from '../matcher/rule-matcher.ts'
import { compileDynsec, DynsecAcl } from './dynsec-acl.ts'
import { RoleIndex, RoleList } from './role-index.ts'
import type { FilterVerdict, RuleSource } from '../rule-source.ts'

/** The ACL of a role or user. Placeholders are resolved for each decision, so that sessions share the rules instead of copying them. */
export interface SharedAcl {
  /** Undefined if a rule is invalid, which denies everything. */
  readonly ordinary: RuleList | undefined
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
export function sourcesOf(acls: readonly SharedAcl[], index = new RoleIndex()): readonly RuleSource[] {
  const ordinary = acls.flatMap(acl => acl.ordinary ?? [])
  if (ordinary.length < acls.length) return [DENY_ALL]
  const sources = ordinary.length <= 1 ? ordinary : [new CombinedAcls(new RoleList(ordinary, index))]
  const lists = acls.flatMap(({ dynsec }) => dynsec ?? [])
  return lists.length === 0 ? sources : [...sources, new DynsecAcl(lists, index)]
}

/** Decides as separate sources would: a denial from any ACL wins. */
class CombinedAcls implements RuleSource {
  readonly #acls: RoleList<RuleList>

  constructor(acls: RoleList<RuleList>) {
    this.#acls = acls
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    let isAllowed: boolean | undefined
    for (const { rules } of this.#acls.matching(action, topic, client)) {
      isAllowed = rules.first(action, topic, client)?.isAllowed ?? isAllowed
      if (isAllowed === false) break
    }
    return isAllowed
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    return this.#acls.all.some(acl => acl.mayReadSome(client, filter))
  }

  judgeFilter(filter: string, client: AccessClient, group?: string): FilterVerdict {
    const verdicts = this.#acls.all.map(acl => acl.judgeFilter(filter, client, group))
    return verdicts.includes('refused')
      ? 'refused'
      : (verdicts.find(verdict => verdict !== 'accepted') ?? 'accepted')
  }
}

function compile(entries: readonly unknown[]): SharedAcl {
  const dynsecRules = entries.filter(isDynsecRule)
  try {
    const ordinary = compileShared(entries.filter(entry => !isDynsecRule(entry)))
    return { ordinary, dynsec: dynsecRules.length === 0 ? undefined : compileDynsec(dynsecRules) }
  } catch {
    return { ordinary: undefined }
  }
}
