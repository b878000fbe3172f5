/**
 * The per-client ACL of a JWT, an HTTP authentication response or an `authenticate` hook, in the formats that EMQX documents:
 *
 *   [{ "permission": "allow", "action": "publish", "topic": "t/${clientid}", "qos": [0, 1], "retain": false }, …]
 *   { "pub": ["t/${username}"], "sub": ["eq t/#"], "all": ["t/#"] }
 *
 * The first matching rule decides. Read access is checked on delivery. The ACL can refuse a SUBSCRIBE only if the filter overlaps a
 * wildcard `eq` rule or a denial of `$share/…`, if it names a queue, or if `auth.refuseUnreadable` is set. An unresolved placeholder or
 * an unsupported condition widens a deny rule and disables an allow rule.
 */
import { isObject, tryParseJson } from '../../core/json-value.ts'
import type { AccessClient, PerClientAcl } from '../../core/ports/access-policy.ts'
import type { QoS } from '../../core/qos.ts'
import { hasWildcard, topicFilterFault } from '../../core/topic.ts'
import { MOSQUITTO_PLACEHOLDER } from './acl-warnings.ts'
import { CLIENT_ID, compileFailingClosed, publishActions, USERNAME, widened } from './matcher/acl-rule.ts'
import { coversFilter, RuleMatcher } from './matcher/rule-matcher.ts'
import { type FilterVerdict, type RuleSource, READ, SUBSCRIBE } from './rule-source.ts'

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

/** The values that leave the placeholders in a rule, for `RuleMatcher` to resolve for each client. */
export const SHARED_VALUES: ReadonlyMap<string, string> = new Map([
  ['username', USERNAME],
  ['clientid', CLIENT_ID],
])

/** A rule for one topic, as it is stored with a session. `isExact` marks an `eq` rule with wildcards. */
type StoredRule = readonly [
  isAllowed: boolean,
  action: ClientRule['action'],
  filter: string,
  isExact: boolean,
  qos: readonly number[] | null,
  retain: boolean | null,
]

/** Applies a list of rules in this format. */
export class RuleList implements RuleSource {
  readonly rules = new RuleMatcher()
  /** The exact filters of the rules for subscribing, as ordinary filters. */
  readonly #exactFilters: RuleMatcher | undefined

  constructor(rules: readonly StoredRule[]) {
    for (const [position, [isAllowed, action, filter, isExact, qos, retain]] of rules.entries()) {
      const writes = action === 'subscribe' ? 0 : publishActions(qos ?? undefined, retain ?? undefined)
      const spec = { position, isAllowed, filter, actions: writes | (action === 'publish' ? 0 : READ) }
      for (const rule of compileFailingClosed({ ...spec, isExact })) {
        this.rules.add(rule)
        if (rule.isExact) (this.#exactFilters ??= new RuleMatcher()).add({ ...rule, isExact: false })
      }
    }
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    return this.rules.first(action, topic, client)?.isAllowed
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    return this.rules.mayReadSome(filter, client)
  }

  judgeFilter(filter: string, client: AccessClient, group?: string): FilterVerdict {
    if (group !== undefined && this.#deniesShared(`$share/${group}/${filter}`, client)) return 'refused'
    const exact = this.#exactFilters
    if (exact === undefined) return 'accepted'
    const overlapsDenied = exact.hasOverlapping(SUBSCRIBE, false, filter, client)
    const overlapsAllowed = exact.hasOverlapping(SUBSCRIBE, true, filter, client)
    if (!overlapsDenied && !overlapsAllowed) return 'accepted'
    const first = this.rules.first(SUBSCRIBE, filter, client, coversFilter)
    if (first !== undefined) return first.isAllowed ? 'accepted' : 'refused'
    // No applicable rule covers the whole filter. A wildcard filter that overlaps a denied `eq` filter could bypass the denial.
    if (hasWildcard(filter) && overlapsDenied) return 'refused'
    return overlapsAllowed ? 'if-readable' : 'accepted'
  }

  /** True if a denial that begins with `$share/` overlaps the subscription, and no earlier rule with that prefix allows all of it. */
  #deniesShared(subscription: string, client: AccessClient): boolean {
    const covering = this.rules.first(SUBSCRIBE, subscription, client, coversFilter)
    const last = covering?.position ?? Infinity
    return this.rules.hasOverlapping(SUBSCRIBE, false, subscription, client, rule => rule.position <= last)
  }
}

/** Compiles rules that many clients share, such as those of a role. Throws like `ClientAcl.parse`. */
export function compileShared(entries: readonly unknown[]): RuleList {
  return new RuleList(entries.flatMap(entry => parseRule(entry, SHARED_VALUES)))
}

/** One client's rules, whose placeholders are already resolved. */
export class ClientAcl extends RuleList implements PerClientAcl {
  /** True if the ACL has only allow rules. The stored form does not tell whether they came from `{pub, sub, all}` or from a list. */
  readonly isAllowList: boolean
  readonly #text: string

  private constructor(rules: readonly StoredRule[]) {
    super(rules)
    this.isAllowList = rules.every(([isAllowed]) => isAllowed)
    this.#text = JSON.stringify(rules)
  }

  /** Throws an Error that describes the first invalid rule. */
  static parse(acl: unknown, client: AccessClient, attributes: ClientAttributes = {}): ClientAcl {
    const values = new Map(Object.entries(attributes).map(([name, value]) => [`client_attrs.${name}`, value]))
    values.set('clientid', client.clientId)
    if (client.username !== undefined) values.set('username', client.username)
    return new ClientAcl(entriesOf(acl).flatMap(entry => parseRule(entry, values)))
  }

  /** Reads the result of `serialize`. Returns undefined if the text is invalid. */
  static restore(text: string): ClientAcl | undefined {
    const stored = tryParseJson(text)
    return Array.isArray(stored) && stored.every(isStoredRule) ? new ClientAcl(stored) : undefined
  }

  serialize(): string {
    return this.#text
  }

  equals(other: PerClientAcl): boolean {
    return other instanceof ClientAcl && this.#text === other.#text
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
function parseRule(entry: unknown, values: ReadonlyMap<string, string>): StoredRule[] {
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
  return (isAllowed ? topics : topics.flatMap(deniedTopics)).flatMap((topic): StoredRule[] => {
    const isLiteral = topic.startsWith('eq ')
    const filter = isLiteral ? topic.slice(3) : resolvePlaceholders(topic, values, isAllowed)
    if (filter === undefined) return []
    const filterFault = topicFilterFault(
      values === SHARED_VALUES ? topic.slice(isLiteral ? 3 : 0) : filter,
      Infinity,
    )
    if (filterFault !== undefined) throw fault(`has a topic that ${filterFault}`)
    return [[isAllowed, action, filter, isLiteral && hasWildcard(filter), qos ?? null, retain ?? null]]
  })
}

/**
 * Returns a denial's topic, and also its intended form if it has a placeholder that would be literal text: `%u`, `%c`, or any within `eq`.
 * Refusing such a token or row instead would lock its client out.
 */
function deniedTopics(topic: string): string[] {
  const intended = topic
    .replace(/^eq /, '')
    .replace(new RegExp(MOSQUITTO_PLACEHOLDER, 'g'), mark => (mark === '%u' ? '${username}' : '${clientid}'))
  return intended !== topic && intended.includes('${') ? [topic, intended] : [topic]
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
 * rule gets `#` at that level. An allow rule also yields undefined for a user name or client id with `/`, and if the client id begins the
 * topic with `$`.
 */
export function resolvePlaceholders(
  topic: string,
  values: ReadonlyMap<string, string>,
  isAllowed: boolean,
): string | undefined {
  let filter = ''
  // Splitting at a capture group puts the placeholder names at the odd indexes.
  for (const [index, part] of topic.split(/\$\{([^{}]*)\}/).entries()) {
    if (index % 2 === 0) {
      filter += part
      continue
    }
    const value = values.get(part) ?? ''
    // The name a/b must not get access to a subtree of the name a, nor the client `$queue` to all queues.
    const isTooWide =
      (SHARED_VALUES.has(part) && value.includes('/')) ||
      (part === 'clientid' && filter === '' && value.startsWith('$'))
    if (value === '' || hasWildcard(value) || (isAllowed && isTooWide))
      return isAllowed ? undefined : widened(filter)
    filter += value
  }
  return filter
}

export function isAbsent(value: unknown): value is undefined | null {
  return value === undefined || value === null
}
