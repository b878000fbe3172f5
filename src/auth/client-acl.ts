/**
 * The per-client ACL of a JWT, an HTTP authentication response or an `authenticate` hook, in the formats that EMQX documents:
 *
 *   [{ "permission": "allow", "action": "publish", "topic": "t/${clientid}", "qos": [0, 1], "retain": false }, …]
 *   { "pub": ["t/${username}"], "sub": ["eq t/#"], "all": ["t/#"] }
 *
 * The first matching rule decides. Read access is checked on delivery. The ACL can refuse a SUBSCRIBE only if the filter overlaps a
 * wildcard `eq` rule or names a queue, or if `auth.refuseUnreadable` is set. An unresolved placeholder or an unsupported condition
 * widens a deny rule and disables an allow rule.
 */
import { isDeepStrictEqual } from 'node:util'
import type {
  Access,
  AccessClient,
  FilterVerdict,
  PerClientAcl,
  RuleSource,
} from '../../core/ports/access-policy.ts'
import type { QoS } from '../../core/qos.ts'
import { hasWildcard, levelsMatch, topicFilterFault } from '../../core/topic.ts'
import { covers, overlap } from './filter-relations.ts'

/** Values for placeholders such as `${client_attrs.site}`. */
export type ClientAttributes = Readonly<Record<string, string>>

export interface ClientRule {
  readonly permission: 'allow' | 'deny'
  readonly action: 'publish' | 'subscribe' | 'all'
  /** A topic filter that may contain `${clientid}` and `${username}`. The prefix `eq ` makes wildcards and placeholders literal. */
  readonly topic: string
  /** On publish, the rule applies only at these QoS levels. Has no effect on read access. */
  readonly qos?: readonly QoS[]
  readonly retain?: boolean
}

interface AclRule {
  readonly isAllowed: boolean
  readonly action: ClientRule['action']
  readonly levels: readonly string[]
  /** Set for an `eq` rule with wildcards, which applies to a SUBSCRIBE for exactly this filter. */
  readonly exactFilter: string | undefined
  /** The QoS levels at which the rule applies to a publish; undefined matches any level. */
  readonly qos: readonly number[] | undefined
  readonly retain: boolean | undefined
}

/** An `AclRule` as it is stored with a session. Placeholders are already resolved. */
type StoredRule = readonly [
  isAllowed: boolean,
  action: ClientRule['action'],
  filter: string,
  isExact: boolean,
  qos: readonly number[] | null,
  retain: boolean | null,
]

export class ClientAcl implements PerClientAcl, RuleSource {
  readonly #rules: readonly AclRule[]

  private constructor(rules: readonly AclRule[]) {
    this.#rules = rules
  }

  /** Throws an Error that describes the first invalid rule. */
  static parse(acl: unknown, client: AccessClient, attributes: ClientAttributes = {}): ClientAcl {
    const values = new Map(Object.entries(attributes).map(([name, value]) => [`client_attrs.${name}`, value]))
    values.set('clientid', client.clientId)
    if (client.username !== undefined) values.set('username', client.username)
    return new ClientAcl(entriesOf(acl).flatMap(entry => parseRule(entry, values)))
  }

  /** Like `parse`, for rules that many clients share. Those without placeholders are parsed only once. */
  static template(entries: readonly unknown[]): (client: AccessClient) => ClientAcl {
    const fixed = entries.map(entry =>
      JSON.stringify(entry).includes('${') ? undefined : parseRule(entry, new Map()),
    )
    return ({ clientId, username = '' }) => {
      const values = new Map<string, string>().set('clientid', clientId).set('username', username)
      return new ClientAcl(
        entries.flatMap((entry, index) => fixed[index] ?? parseRule(entry, values, ['username', 'clientid'])),
      )
    }
  }

  /** Reads the result of `serialize`. Returns undefined if the text is invalid. */
  static restore(text: string): ClientAcl | undefined {
    let stored: unknown
    try {
      stored = JSON.parse(text)
    } catch {
      return undefined
    }
    if (!Array.isArray(stored) || !stored.every(isStoredRule)) return undefined
    return new ClientAcl(
      stored.map(([isAllowed, action, filter, isExact, qos, retain]) => ({
        isAllowed,
        action,
        levels: filter.split('/'),
        exactFilter: isExact ? filter : undefined,
        qos: qos ?? undefined,
        retain: retain ?? undefined,
      })),
    )
  }

  /** True if the ACL has only allow rules. The stored form does not tell whether they came from `{pub, sub, all}` or from a list. */
  get isAllowList(): boolean {
    return this.#rules.every(({ isAllowed }) => isAllowed)
  }

  serialize(): string {
    const stored = this.#rules.map(
      ({ isAllowed, action, levels, exactFilter, qos = null, retain = null }): StoredRule => [
        isAllowed,
        action,
        levels.join('/'),
        exactFilter !== undefined,
        qos,
        retain,
      ],
    )
    return JSON.stringify(stored)
  }

  judge(
    _client: AccessClient,
    access: Access,
    topic: string,
    qos: QoS,
    isRetained: boolean,
  ): boolean | undefined {
    const levels = topic.split('/')
    return this.#rules.find(
      rule =>
        (access === 'read' ? appliesToDelivery(rule) : appliesToPublish(rule, qos, isRetained)) &&
        levelsMatch(rule.levels, levels),
    )?.isAllowed
  }

  mayReadSome(_client: AccessClient, filter: string): boolean {
    const levels = filter.split('/')
    const denials: AclRule[] = []
    for (const rule of this.#rules) {
      if (!appliesToFilter(rule, filter)) continue
      if (!rule.isAllowed) {
        if (covers(rule.levels, levels)) return false
        denials.push(rule)
      } else if (
        overlap(rule.levels, levels) &&
        !denials.some(denial => covers(denial.levels, rule.levels))
      ) {
        return true
      }
    }
    return false
  }

  judgeFilter(filter: string): FilterVerdict {
    const levels = filter.split('/')
    const exact = this.#rules.filter(
      rule => rule.exactFilter !== undefined && rule.action !== 'publish' && overlap(rule.levels, levels),
    )
    if (exact.length === 0) return 'accepted'
    const first = this.#rules.find(rule => appliesToFilter(rule, filter) && covers(rule.levels, levels))
    if (first !== undefined) return first.isAllowed ? 'accepted' : 'refused'
    // No applicable rule covers the whole filter. A wildcard filter that overlaps a denied `eq` filter could bypass the denial.
    if (hasWildcard(filter) && exact.some(rule => !rule.isAllowed)) return 'refused'
    return exact.some(rule => rule.isAllowed) ? 'if-readable' : 'accepted'
  }

  equals(other: PerClientAcl): boolean {
    return other instanceof ClientAcl && isDeepStrictEqual(this.#rules, other.#rules)
  }
}

function isStoredRule(value: unknown): value is StoredRule {
  if (!Array.isArray(value) || value.length !== 6) return false
  const [isAllowed, action, filter, isExact, qos, retain] = value as unknown[]
  return (
    typeof isAllowed === 'boolean' &&
    (action === 'publish' || action === 'subscribe' || action === 'all') &&
    typeof filter === 'string' &&
    typeof isExact === 'boolean' &&
    (qos === null || Array.isArray(qos)) &&
    (retain === null || typeof retain === 'boolean')
  )
}

/** True if the rule governs read access. A denying `eq` rule with wildcards does not: `judgeFilter` enforces it. */
function appliesToDelivery({ action, isAllowed, exactFilter }: AclRule): boolean {
  return action !== 'publish' && (isAllowed || exactFilter === undefined)
}

function appliesToFilter({ action, exactFilter }: AclRule, filter: string): boolean {
  return action !== 'publish' && (exactFilter === undefined || exactFilter === filter)
}

function appliesToPublish(rule: AclRule, qos: QoS, isRetained: boolean): boolean {
  return (
    rule.action !== 'subscribe' &&
    rule.exactFilter === undefined && // topic names have no wildcards
    (rule.qos === undefined || rule.qos.includes(qos)) &&
    (rule.retain === undefined || rule.retain === isRetained)
  )
}

function entriesOf(acl: unknown): readonly unknown[] {
  if (Array.isArray(acl)) return acl
  if (!isObject(acl)) throw new Error('acl is neither a list of rules nor an object with pub, sub and all')
  return Object.entries(acl).flatMap(([action, topics]) => {
    if (!['pub', 'sub', 'all'].includes(action) || (topics !== null && !Array.isArray(topics)))
      throw new Error(`acl.${action} is not one of the lists pub, sub and all`)
    return { permission: 'allow', action, topics: topics ?? [] }
  })
}

const ACTIONS = new Map<unknown, ClientRule['action']>([
  ['publish', 'publish'],
  ['pub', 'publish'],
  ['subscribe', 'subscribe'],
  ['sub', 'subscribe'],
  ['all', 'all'],
])

/** Fields with which EMQX limits a rule to some clients. They disable an allow rule and are ignored in a deny rule. */
const UNSUPPORTED_CONDITIONS = 'clientid_re username_re ipaddr zone zone_re listener listener_re'.split(' ')

/** Returns one rule for each of the entry's topics, leaving out allow rules that cannot be evaluated. */
function parseRule(
  entry: unknown,
  values: ReadonlyMap<string, string>,
  singleLevel = ['username'],
): AclRule[] {
  const fields = isObject(entry) ? entry : {}
  const fault = (what: string): Error => new Error(`an ACL rule ${what}: ${JSON.stringify(entry)}`)
  const { permission } = fields
  if (permission !== 'allow' && permission !== 'deny') throw fault('has no permission allow or deny')
  const isAllowed = permission === 'allow'
  const action = ACTIONS.get(fields['action'])
  if (action === undefined) throw fault('has no action publish, subscribe or all')
  const lists = [fields['topic'], fields['topics']].filter(list => !isAbsent(list))
  const topics: unknown[] = lists.flat()
  if (lists.length === 0 || !topics.every(topic => typeof topic === 'string')) throw fault('has no topic')
  const retain =
    isAbsent(fields['retain']) || fields['retain'] === 'all' ? undefined : flagOf(fields['retain'])
  if (retain === null) throw fault('has a retain that is not a boolean')
  const listed = isAbsent(fields['qos']) ? undefined : qosLevelsOf(fields['qos'])
  if (listed?.includes(-1) === true) throw fault('has a qos other than 0, 1 and 2')
  // An empty list may mean "not set", and must not disable a deny rule.
  const qos = !isAllowed && listed?.length === 0 ? undefined : listed
  if (isAllowed && UNSUPPORTED_CONDITIONS.some(name => !isAbsent(fields[name]))) return []
  return topics.flatMap(topic => {
    const isLiteral = topic.startsWith('eq ')
    const filter = isLiteral ? topic.slice(3) : resolvePlaceholders(topic, values, isAllowed, singleLevel)
    if (filter === undefined) return []
    const filterFault = topicFilterFault(filter, Infinity)
    if (filterFault !== undefined) throw fault(`has a topic that ${filterFault}`)
    const exactFilter = isLiteral && hasWildcard(filter) ? filter : undefined
    return { isAllowed, action, levels: filter.split('/'), exactFilter, qos, retain }
  })
}

/** Accepts `1`, `"1"`, `"0,1"` and lists of levels; an invalid level becomes -1. */
function qosLevelsOf(qos: unknown): number[] {
  const levels: unknown[] = typeof qos === 'string' ? qos.split(',') : [qos].flat()
  return levels.map(level => [0, 1, 2].findIndex(valid => level === valid || level === String(valid)))
}

/** Parses a boolean given as true or false, 1 or 0, or one of these as a string. Returns null for any other value. */
export function flagOf(value: unknown): boolean | null {
  if (value === true || value === 'true' || value === 1 || value === '1') return true
  return value === false || value === 'false' || value === 0 || value === '0' ? false : null
}

/**
 * Replaces each `${…}`. If a value is missing, empty or contains a wildcard, an allow rule yields undefined and a deny
 * rule gets `#` at that level. A `/` in one of the `singleLevel` placeholders also makes an allow rule yield undefined.
 */
export function resolvePlaceholders(
  topic: string,
  values: ReadonlyMap<string, string>,
  isAllowed: boolean,
  singleLevel: readonly string[],
): string | undefined {
  let filter = ''
  // Splitting at a capture group puts the placeholder names at the odd indexes.
  for (const [index, part] of topic.split(/\$\{([^{}]*)\}/).entries()) {
    if (index % 2 === 0) {
      filter += part
      continue
    }
    const value = values.get(part) ?? ''
    // The user a/b must not get access to a subtree of the user a.
    if (
      value === '' ||
      hasWildcard(value) ||
      (isAllowed && singleLevel.includes(part) && value.includes('/'))
    )
      return isAllowed ? undefined : `${filter.slice(0, filter.lastIndexOf('/') + 1)}#`
    filter += value
  }
  return filter
}

export function isAbsent(value: unknown): value is undefined | null {
  return value === undefined || value === null
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}
