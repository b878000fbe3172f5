/** The rule into which every ACL format is compiled. */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { hasWildcard } from '../../../core/topic.ts'
import { DELAY_SHIFT, PUBLISH, RECEIVE } from '../rule-source.ts'

/** The placeholders of a compiled filter. No topic contains U+0000, so they cannot be confused with literal text. */
export const USERNAME = '\0u'
export const CLIENT_ID = '\0c'
export const PLACEHOLDER = /\0[uc]/g

/** The `AclRule.who` of a rule for all clients. */
export const EVERYONE = 0

/** Other brokers have no such topics, so only a rule that names them allows them. */
export const BROKER_ROOTS = ['$queue', '$stream', '$tenant']

export interface AclRule {
  /** Of the rules that match, the one with the lowest position decides. */
  readonly position: number
  readonly isAllowed: boolean
  readonly actions: number
  /** The number of the condition that the client must meet. */
  readonly who: number
  readonly levels: readonly string[]
  /** True if the filter has wildcards, but applies only to a subscription with exactly this text. */
  readonly isExact: boolean
  /** The topics with `$` that a leading wildcard matches. `foreign` are those outside `BROKER_ROOTS`. */
  readonly dollarTopics: 'none' | 'foreign' | 'all'
  /** The placeholders whose value may not contain `/`. Undefined if the filter has no placeholder. */
  readonly singleLevel: readonly string[] | undefined
  /** If set, the rule applies only to clients that have no value for this placeholder. */
  readonly ifUnresolved: string | undefined
  /** The rule from which this one is derived. */
  readonly origin: AclRule | undefined
}

export type RuleSpec = Pick<AclRule, 'position' | 'isAllowed' | 'actions'> &
  Partial<Omit<AclRule, 'levels'>> & { readonly filter: string }

export function compileRule(spec: RuleSpec): AclRule {
  const { position, isAllowed, filter, who = EVERYONE, dollarTopics = 'none', ifUnresolved, origin } = spec
  const levels = filter.split('/')
  const isExact = spec.isExact === true && hasWildcard(filter)
  let { actions } = spec
  // No topic name equals an exact filter, but the messages of an allowed subscription must be deliverable.
  if (isExact) actions &= isAllowed ? ~PUBLISH : ~(PUBLISH | RECEIVE)
  if (levels[0] === '$delayed' || (isAllowed && dollarTopics !== 'none'))
    actions |= (actions & PUBLISH) << DELAY_SHIFT
  const singleLevel = filter.includes('\0') ? (spec.singleLevel ?? []) : undefined
  return {
    position,
    isAllowed,
    actions,
    who,
    levels,
    isExact,
    dollarTopics,
    singleLevel,
    ifUnresolved,
    origin,
  }
}

/**
 * Compiles a rule whose placeholders fail closed. An allow rule needs values of one level, so that the user a/b gets no access to a
 * subtree of the user a. For a client without a value, a deny rule covers everything from that level down.
 */
export function compileFailingClosed(spec: RuleSpec): AclRule[] {
  if (spec.isAllowed) return [compileRule({ ...spec, singleLevel: BOTH_PLACEHOLDERS })]
  const fallbacks = Array.from(spec.filter.matchAll(PLACEHOLDER), ({ 0: ifUnresolved, index }) =>
    compileRule({ ...spec, filter: widened(spec.filter.slice(0, index)), ifUnresolved }),
  )
  return [compileRule(spec), ...fallbacks]
}

export const BOTH_PLACEHOLDERS = [USERNAME, CLIENT_ID]

/** Replaces the last, unfinished level of a filter by `#`. */
export function widened(start: string): string {
  return `${start.slice(0, start.lastIndexOf('/') + 1)}#`
}

/** Returns the actions that publish at one of these QoS levels, and with this RETAIN flag if it is given. */
export function publishActions(levels: readonly number[] = [0, 1, 2], retain?: boolean): number {
  const flags = retain === undefined ? 0b11 : 1 << Number(retain)
  return levels.reduce((actions, qos) => actions | (flags << (qos * 2)), 0)
}

/** Returns undefined if the value is missing, empty or has a wildcard, which would widen a rule to other clients' topics. */
export function valueOf(placeholder: string, client: AccessClient): string | undefined {
  const value = placeholder === USERNAME ? client.username : client.clientId
  return value === undefined || value === '' || hasWildcard(value) ? undefined : value
}

/**
 * Returns the rule's filter for one client, to be compared with a topic whose first level is `root`. Returns undefined if a placeholder
 * keeps the rule from applying.
 */
export function levelsFor(rule: AclRule, client: AccessClient, root = ''): readonly string[] | undefined {
  const { ifUnresolved, singleLevel, dollarTopics } = rule
  if (ifUnresolved !== undefined && valueOf(ifUnresolved, client) !== undefined) return undefined
  const levels = singleLevel === undefined ? rule.levels : substitute(rule, singleLevel, client)
  if (levels === undefined || dollarTopics === 'none' || !root.startsWith('$')) return levels
  if (dollarTopics === 'foreign' && BROKER_ROOTS.includes(root)) return levels
  if (levels[0] === '#') return [root, '#']
  return levels[0] === '+' ? levels.with(0, root) : levels
}

function substitute(
  { levels, isAllowed }: AclRule,
  singleLevel: readonly string[],
  client: AccessClient,
): string[] | undefined {
  const template = levels.join('/')
  for (const [placeholder] of template.matchAll(PLACEHOLDER)) {
    const value = valueOf(placeholder, client)
    if (value === undefined || (value.includes('/') && singleLevel.includes(placeholder))) return undefined
  }
  const filter = template.replace(PLACEHOLDER, placeholder => valueOf(placeholder, client) ?? '')
  // The client id `$queue` must not turn `${clientid}/#` into access to all queues.
  return isAllowed && filter.startsWith('$') && !template.startsWith('$') ? undefined : filter.split('/')
}
