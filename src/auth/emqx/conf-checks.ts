/** Finds the rules of an `acl.conf` whose effect depends on other rules, or on the node's other settings. */
import { hasWildcard, isReservedTopic } from '../../../core/topic.ts'
import type { AclWarnings, LineNotes } from '../acl-warnings.ts'
import { EVERYONE, USERNAME, type AclRule } from '../matcher/acl-rule.ts'
import type { RuleMatcher } from '../matcher/rule-matcher.ts'
import { isShadowed, SHADOWED } from '../matcher/shadowing.ts'
import { PUBLISH, RECEIVE } from '../rule-source.ts'

export class ConfChecks {
  readonly #differences: LineNotes
  readonly #warnings: AclWarnings
  /** The line of the first rule that denies deliveries, by the first level of its filter. */
  readonly #readDenials = new Map<string, number>()

  constructor(differences: LineNotes, warnings: AclWarnings) {
    this.#differences = differences
    this.#warnings = warnings
  }

  /** `earlier` has the rules before this one. */
  check(line: number, rule: AclRule, earlier: RuleMatcher): void {
    const note = (difference: string): void => this.#differences.add(line, difference)
    if (rule.isAllowed) this.#checkAllow(rule, note)
    else this.#checkDeny(rule, note)
    this.#checkDeliveries(line, rule)
    if (rule.actions === 0)
      this.#warnings.addIneffective(
        line,
        rule.isAllowed,
        'the rule matches no operation; remove its eq or its qos',
      )
    else if (isShadowed(rule, earlier)) this.#warnings.addIneffective(line, rule.isAllowed, SHADOWED)
  }

  /** Call for the first `{allow, all}` or `{deny, all}`, or else with the last line of the file. */
  checkEnd(line: number, isAllowed: boolean | undefined): void {
    if (isAllowed === undefined)
      this.#differences.add(
        line,
        'whatever no rule matches is denied, as with authorization.no_match = deny; end the file with {deny, all} or {allow, all}',
      )
    if (isAllowed !== true && this.#warnings.context.hasAuthorizationService === true)
      this.#differences.add(
        line,
        'whatever no rule allows is denied even if the service of auth.http.authorize allows it; to leave the decision to the service, end the file with {allow, all}',
      )
  }

  #checkAllow({ levels, actions, who }: AclRule, note: (difference: string) => void): void {
    const { hasClientAcls, hasRoles, hasAuthorizationService } = this.#warnings.context
    if (hasRoles === true && who === EVERYONE && levels[0] === '#')
      note(
        "the rule also allows the topics that a client's roles do not mention; if roles must limit clients, replace it with {deny, all}",
      )
    if (hasClientAcls === true)
      note(
        'the rule grants nothing to a client whose own ACL, from its token or the authentication service, has only allow rules; add the topics to that ACL',
      )
    if (hasAuthorizationService === true)
      note(
        'the service of auth.http.authorize must allow these topics too, and its "ignore" denies them; make the service allow them',
      )
    if ((actions & PUBLISH) !== 0 && isReservedTopic(levels.join('/')))
      note('no client can publish below $SYS; limit the rule to subscribe')
  }

  #checkDeny({ levels, actions }: AclRule, note: (difference: string) => void): void {
    const { hasClientAcls, hasRoles, hasAuthorizationService, hasAnonymous } = this.#warnings.context
    if (hasClientAcls === true || hasRoles === true)
      note(
        "the rule overrides what a role, a token or the authentication service allows; to deny only what a client's own ACL leaves open, remove it and end the file with {deny, all}",
      )
    if (hasAuthorizationService === true)
      note(
        'the rule overrides what the service of auth.http.authorize allows; if the service is to decide, remove the rule',
      )
    if (hasAnonymous === true && levels.some(level => level.includes(USERNAME)))
      note(
        'for a client without a verified user name, the rule denies everything from the level of ${username} down; allow its topics in an earlier rule',
      )
    if ((actions & PUBLISH) !== 0 && levels[0] === '$delayed')
      note(
        'the rule denies delayed publishing, although EMQX may check only the topic after $delayed/N/; remove it to allow delays',
      )
  }

  /** Compares only first levels, and reports each denial once, so that loading takes linear time. */
  #checkDeliveries(line: number, { isAllowed, actions, levels }: AclRule): void {
    const [root = ''] = levels
    if ((actions & RECEIVE) === 0) return
    if (!isAllowed) {
      if (root !== '#' && !this.#readDenials.has(root)) this.#readDenials.set(root, line)
      return
    }
    if (!levels.some(hasWildcard)) return
    for (const first of hasWildcard(root) ? this.#readDenials.keys() : [root, '+']) {
      const denial = this.#readDenials.get(first)
      if (denial === undefined || (first !== root && first.startsWith('$'))) continue
      this.#readDenials.delete(first)
      this.#differences.add(
        denial,
        'the denied topics are also withheld from a wider subscription that a later rule allows; remove the rule if such subscribers need them',
      )
    }
  }
}
