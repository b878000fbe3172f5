/**
 * Applies the rules of an `acl.conf`: the first match decides. As in EMQX, a subscription needs one rule that covers its whole filter.
 * Unlike in EMQX, each delivery is checked too.
 */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { RuleMatcher, type RuleTest } from '../matcher/rule-matcher.ts'
import { ClientConditions } from './client-conditions.ts'
import { type FilterVerdict, type RuleSource, SUBSCRIBE } from '../rule-source.ts'

/** `loadAclConf` fills the public fields. */
export class EmqxAcl implements RuleSource {
  readonly rules = new RuleMatcher()
  readonly conditions = new ClientConditions()
  /** The user names that the rules mention. */
  readonly users = new Set<string>()
  /** The tenants whose topics the rules name. */
  readonly tenants = new Set<string>()
  isEmpty = true
  /** EMQX denies whatever a token's `{pub, sub, all}` omits, so the file must not grant such a client more. */
  readonly denialsOnly: RuleSource = {
    judge: (...request) => (this.judge(...request) === false ? false : undefined),
    judgeFilter: (filter, client) =>
      this.judgeFilter(filter, client) === 'refused' ? 'refused' : 'if-readable-elsewhere',
    mayReadSome: () => false,
  }
  readonly forClaimedNames: RuleSource = this

  hasUser(name: string): boolean {
    return this.users.has(name)
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    // An allowed `{eq, "a/#"}` delivers messages only if no earlier rule refuses that subscription.
    const isInEffect: RuleTest = ({ isExact, levels }) =>
      !isExact || this.mayReadSome(client, levels.join('/'))
    return this.#decide(action, topic, client, isInEffect)
  }

  judgeFilter(filter: string, client: AccessClient): FilterVerdict {
    const isAllowed = this.#decide(SUBSCRIBE, filter, client)
    if (isAllowed === undefined) return 'if-readable-elsewhere'
    return isAllowed ? 'accepted' : 'refused'
  }

  /** A rule that covers only a part of the filter allows no such subscription. */
  mayReadSome(client: AccessClient, filter: string): boolean {
    return this.#decide(SUBSCRIBE, filter, client) === true
  }

  #decide(action: number, topic: string, client: AccessClient, test?: RuleTest): boolean | undefined {
    return this.rules.first(action, topic, client, test, this.conditions.metBy(client))?.isAllowed
  }
}
