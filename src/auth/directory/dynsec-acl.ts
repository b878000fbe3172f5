/**
 * Rules with the semantics of Mosquitto's dynamic security plugin, which ordinary rules cannot express: the first match across all of a
 * user's roles decides, and a subscription's filter is authorized separately from the messages that it receives.
 */
import type { DynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { hasWildcard, topicFilterFault } from '../../../core/topic.ts'
import { SHARED_VALUES } from '../client-acl.ts'
import { BOTH_PLACEHOLDERS, compileRule, levelsFor, type AclRule } from '../matcher/acl-rule.ts'
import { coversFilter, RuleMatcher, type RuleTest } from '../matcher/rule-matcher.ts'
import { RoleList, type RoleIndex } from './role-index.ts'
import {
  type FilterVerdict,
  type RuleSource,
  PUBLISH,
  RECEIVE,
  SUBSCRIBE,
  UNSUBSCRIBE,
} from '../rule-source.ts'

const PLACEHOLDERS = ['${username}', '${clientid}']
const ACTIONS: Readonly<Record<DynsecRule['action'], number>> = {
  publishClientSend: PUBLISH,
  publishClientReceive: RECEIVE,
  subscribeLiteral: SUBSCRIBE,
  subscribePattern: SUBSCRIBE,
  unsubscribeLiteral: UNSUBSCRIBE,
  unsubscribePattern: UNSUBSCRIBE,
}
/** The action of the rules that describe which topics the subscriptions of their `origin` can receive. */
const REACH = UNSUBSCRIBE << 1

export function dynsecRuleFault(rule: DynsecRule): string | undefined {
  const { permission, action, topic = '#', ...others }: Partial<Record<keyof DynsecRule, unknown>> = rule
  const fault = (what: string): string => `a ${String(action)} rule ${what}: ${JSON.stringify(rule)}`
  if (permission !== 'allow' && permission !== 'deny') return fault('has no permission allow or deny')
  if (typeof topic !== 'string' || Object.keys(others).length > 0) return fault('takes only one topic')
  if (
    topic.split('/').some(level => level.includes('${') && (isLiteral(rule) || !PLACEHOLDERS.includes(level)))
  )
    return fault('may have ${username} and ${clientid} only as whole levels of a pattern')
  const filterFault = topicFilterFault(topic, Infinity)
  return filterFault && fault(`has a topic that ${filterFault}`)
}

/** Compiles the rules of one role. A placeholder whose value is not one plain level matches nothing. */
export function compileDynsec(rules: readonly DynsecRule[]): RuleMatcher {
  const matcher = new RuleMatcher()
  for (const [position, rule] of rules.entries()) {
    const { topic = '#' } = rule
    const isExact = isLiteral(rule) && rule.topic !== undefined
    const spec = {
      position,
      isAllowed: rule.permission === 'allow',
      actions: ACTIONS[rule.action],
      filter:
        topic === '+/#' && !isExact
          ? '#'
          : topic.replace(/\$\{(\w+)\}/g, (text, name: string) => SHARED_VALUES.get(name) ?? text),
      dollarTopics: rule.topic === undefined ? 'foreign' : 'none',
      singleLevel: BOTH_PLACEHOLDERS,
    } as const
    const origin = compileRule({ ...spec, isExact })
    matcher.add(origin)
    if (!spec.isAllowed || spec.actions !== SUBSCRIBE) continue
    const reach = /^\$share\/([^/]*\/)?#$/.test(topic)
      ? ({ filter: '#', dollarTopics: 'foreign' } as const)
      : { filter: spec.filter.replace(/^\$share\/[^/]*\//, '') }
    matcher.add(compileRule({ ...spec, ...reach, actions: REACH, origin }))
  }
  return matcher
}

export class DynsecAcl implements RuleSource {
  readonly #roles: RoleList<{ readonly rules: RuleMatcher; readonly rank: number }>

  /** `roles` has the highest priority first. */
  constructor(roles: readonly RuleMatcher[], index: RoleIndex) {
    this.#roles = new RoleList(
      roles.map((rules, rank) => ({ rules, rank })),
      index,
    )
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    const isAllowed = this.#decide(action, topic, client)
    if (action !== RECEIVE || isAllowed === false) return isAllowed
    // Reading needs a subscribe rule too, so that removing a role also revokes the messages that are already queued.
    return this.mayReadSome(client, topic) || undefined
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    const roles = hasWildcard(filter) ? this.#roles.all : this.#roles.matching(REACH, filter, client)
    return roles.some(({ rules, rank }) =>
      rules.hasOverlapping(
        REACH,
        true,
        filter,
        client,
        ({ origin }) => origin !== undefined && this.#isInEffect(origin, rank, client),
      ),
    )
  }

  judgeFilter(filter: string, client: AccessClient, group?: string): FilterVerdict {
    const isAllowed = this.#decide(SUBSCRIBE, asSent(filter, group), client)
    if (isAllowed === undefined) return 'if-readable-elsewhere'
    return isAllowed ? 'accepted' : 'refused'
  }

  mayUnsubscribe(filter: string, client: AccessClient, group?: string): boolean {
    return this.#decide(UNSUBSCRIBE, asSent(filter, group), client) !== false
  }

  #decide(action: number, filter: string, client: AccessClient): boolean | undefined {
    for (const { rules } of this.#roles.matching(action, filter, client)) {
      const rule = rules.first(action, filter, client, coversFilter)
      if (rule !== undefined) return rule.isAllowed
    }
    return undefined
  }

  /** False if an earlier denial decides every filter that this rule, of the role with `ownRank`, would allow. */
  #isInEffect(rule: AclRule, ownRank: number, client: AccessClient): boolean {
    const filter = levelsFor(rule, client)?.join('/')
    if (filter === undefined) return false
    const overrides: RuleTest = (denial, ...filters) =>
      !denial.isAllowed &&
      (rule.isExact || !denial.isExact) &&
      (rule.dollarTopics === 'none' || denial.dollarTopics !== 'none') &&
      coversFilter(denial, ...filters)
    return this.#roles.matching(SUBSCRIBE, filter, client).every(({ rules, rank }) => {
      const denial = rank > ownRank ? undefined : rules.first(SUBSCRIBE, filter, client, overrides)
      return denial === undefined || (rank === ownRank && denial.position > rule.position)
    })
  }
}

function asSent(filter: string, group: string | undefined): string {
  return group === undefined ? filter : `$share/${group}/${filter}`
}

function isLiteral({ action }: DynsecRule): boolean {
  return action.endsWith('Literal')
}
