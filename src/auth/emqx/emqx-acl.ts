/**
 * Applies the rules of an `acl.conf`: the first match decides. As in EMQX, a subscription needs one rule that covers its whole filter.
 * Unlike in EMQX, each delivery is checked too.
 */
import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import type { Access, AccessClient, FilterVerdict, RuleSource } from '../../../core/ports/access-policy.ts'
import type { QoS } from '../../../core/qos.ts'
import { levelsMatch } from '../../../core/topic.ts'
import { resolvePlaceholders } from '../client-acl.ts'
import { BROKER_ROOTS } from '../directory/dynsec-acl.ts'
import { covers, overlap } from '../filter-relations.ts'

export interface ClientCondition {
  readonly matches: (client: AccessClient) => boolean
  /** Set if only one user name or client id can match. */
  readonly key?: `${'username' | 'clientId'} ${string}`
}

/** `exact` is `{eq, FILTER}`, and `template` has placeholders. `any` is the filter `#`, extended to topics that begin with `$`. */
export interface TopicCondition {
  readonly type: 'filter' | 'exact' | 'template' | 'any'
  readonly filter: string
}

export interface EmqxRule {
  readonly isAllowed: boolean
  readonly who: ClientCondition
  readonly appliesToSubscribe: boolean
  readonly appliesToPublish: (qos: QoS, isRetained: boolean) => boolean
  readonly topics: readonly TopicCondition[]
}

interface Candidate {
  readonly isAllowed: boolean
  readonly levels: readonly string[]
  readonly exactFilter: string | undefined
}

export class EmqxAcl implements RuleSource {
  /** The tenants whose topics the rules name. */
  readonly tenants: ReadonlySet<string>
  /** EMQX denies whatever a token's `{pub, sub, all}` omits, so the file must not grant such a client more. */
  readonly denialsOnly: RuleSource = {
    judge: (...request) => (this.judge(...request) === false ? false : undefined),
    judgeFilter: (filter, client) =>
      this.judgeFilter(filter, client) === 'refused' ? 'refused' : 'if-readable-elsewhere',
    mayReadSome: () => false,
  }
  readonly #rules: readonly EmqxRule[]
  readonly #users: ReadonlySet<string>
  /** Positions in `#rules` by `ClientCondition.key`, because a file may have a rule for each of thousands of devices. */
  readonly #positions: ReadonlyMap<string | undefined, readonly number[]>
  /** Cached, so that regular expressions run once per client instead of once per topic. */
  readonly #rulesByClient = new WeakMap<AccessClient, readonly EmqxRule[]>()

  /** `users` are the user names that the rules mention. */
  constructor(rules: readonly EmqxRule[], users: ReadonlySet<string>) {
    this.#rules = rules
    this.#users = users
    this.#positions = Map.groupBy(rules.keys(), position => rules[position]?.who.key)
    this.tenants = new Set(
      rules.flatMap(({ topics }) => topics.flatMap(({ filter }) => tenantOfTopic(filter) ?? [])),
    )
  }

  get isEmpty(): boolean {
    return this.#rules.length === 0
  }

  hasUser(name: string): boolean {
    return this.#users.has(name)
  }

  judge(
    client: AccessClient,
    access: Access,
    topic: string,
    qos: QoS,
    isRetained: boolean,
  ): boolean | undefined {
    const levels = topic.split('/')
    const applies =
      access === 'read' ? isForSubscribe : (rule: EmqxRule) => rule.appliesToPublish(qos, isRetained)
    return this.#decide(client, levels, applies, candidate => {
      const { exactFilter } = candidate
      if (!levelsMatch(candidate.levels, levels)) return false
      if (exactFilter === undefined || exactFilter === topic) return true
      // The messages of an allowed `{eq, "a/#"}` must be deliverable. A denied one forbids only that subscription.
      return access === 'read' && candidate.isAllowed && this.judgeFilter(exactFilter, client) === 'accepted'
    })
  }

  judgeFilter(filter: string, client: AccessClient): FilterVerdict {
    const levels = filter.split('/')
    // EMQX matches the filter like a topic name, so a `+` in the rule also covers a `#`.
    const isAllowed = this.#decide(client, levels, isForSubscribe, candidate =>
      candidate.exactFilter === undefined
        ? levelsMatch(candidate.levels, levels)
        : candidate.exactFilter === filter,
    )
    if (isAllowed === undefined) return 'if-readable-elsewhere'
    return isAllowed ? 'accepted' : 'refused'
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    const levels = filter.split('/')
    const isAllowed = this.#decide(client, levels, isForSubscribe, candidate =>
      candidate.isAllowed
        ? overlap(candidate.levels, levels)
        : candidate.exactFilter === undefined && covers(candidate.levels, levels),
    )
    return isAllowed === true
  }

  /** Returns the permission of the client's first filter that `matches` the topic or filter with these levels. */
  #decide(
    client: AccessClient,
    [root = '']: readonly string[],
    applies: (rule: EmqxRule) => boolean,
    matches: (candidate: Candidate) => boolean,
  ): boolean | undefined {
    for (const { isAllowed, topics } of this.#rulesOf(client).filter(applies)) {
      for (const topic of topics) {
        const filter = topic.type === 'template' ? resolve(topic.filter, client, isAllowed) : topic.filter
        if (filter === undefined) continue
        const levels = filter.split('/')
        // In EMQX 5.8.0 and earlier a leading wildcard matches `$` too, and a denial may rely on that.
        if (root.startsWith('$') && (!isAllowed || (topic.type === 'any' && !BROKER_ROOTS.includes(root)))) {
          if (levels[0] === '#') levels.unshift(root)
          else if (levels[0] === '+') levels[0] = root
        }
        if (matches({ isAllowed, levels, exactFilter: topic.type === 'exact' ? filter : undefined }))
          return isAllowed
      }
    }
    return undefined
  }

  #rulesOf(client: AccessClient): readonly EmqxRule[] {
    const known = this.#rulesByClient.get(client)
    if (known !== undefined) return known
    const keys = [undefined, `username ${client.username ?? ''}`, `clientId ${client.clientId}`]
    const positions = keys.flatMap(key => this.#positions.get(key) ?? []).sort((a, b) => a - b)
    const rules = positions.map(at => this.#rules[at] as EmqxRule).filter(({ who }) => who.matches(client))
    this.#rulesByClient.set(client, rules)
    return rules
  }
}

function isForSubscribe(rule: EmqxRule): boolean {
  return rule.appliesToSubscribe
}

/** Returns undefined if the filter does not apply to the client. */
function resolve(
  template: string,
  { clientId, username = '' }: AccessClient,
  isAllowed: boolean,
): string | undefined {
  const values = new Map(Object.entries({ clientid: clientId, username }))
  const filter = resolvePlaceholders(template, values, isAllowed, ['clientid', 'username'])
  // The client id `$queue` must not turn `${clientid}/#` into access to all queues.
  return isAllowed && template.startsWith('${') && filter?.startsWith('$') === true ? undefined : filter
}
