/**
 * Combines all ACL sources: a denial from any source wins; otherwise some source must allow the topic. A superuser, or a
 * client with no ACL source, is unrestricted.
 *
 * Decisions are cached per client and topic. The cache is never invalidated: a reload, or `reauthorize` after a hook has changed its
 * decisions, creates new rights for every client.
 */
import { limits } from '../../core/limits.ts'
import type {
  AccessClient,
  AccessRules,
  ClientRights,
  Grant,
  PerClientAcl,
} from '../../core/ports/access-policy.ts'
import type { QoS } from '../../core/qos.ts'
import { hasWildcard } from '../../core/topic.ts'
import { ClaimedName } from './claimed-name.ts'
import { ClientAcl } from './client-acl.ts'
import { DELAY_SHIFT, publishAction, RECEIVE, type RuleSource } from './rule-source.ts'

export class ClientRules implements AccessRules {
  readonly #sources: readonly RuleSource[]

  constructor(sources: readonly RuleSource[]) {
    this.#sources = sources
  }

  rightsOf(client: AccessClient, own: Grant['rules']): ClientRights | undefined {
    if (own === 'any') return undefined
    const added = ClaimedName.sourcesOf(own, client.clientId, this.#sources)
    const sources = added.length === 0 ? this.#sources : [...this.#sources, ...added]
    return sources.length === 0 ? undefined : new CachedRights(sources, client)
  }

  claim(name: string, grant: Grant | undefined): Grant | undefined {
    return ClaimedName.addTo(grant, name, this.#sources)
  }

  restoreAcl(text: string): PerClientAcl | undefined {
    return ClaimedName.restore(text)
  }
}

/** Applies `RuleSource.denialsOnly` if one of the sources is a per-client allow list. */
export function effectiveSources(sources: readonly RuleSource[]): readonly RuleSource[] {
  const hasAllowList = sources.some(source => source instanceof ClientAcl && source.isAllowList)
  return hasAllowList ? sources.map(source => source.denialsOnly ?? source) : sources
}

export class CachedRights implements ClientRights {
  readonly #sources: readonly RuleSource[]
  readonly #client: AccessClient
  readonly #reads = new DecisionCache()
  /**
   * One cache of write decisions per combination of QoS and RETAIN, because rules can depend on both. Each is created on first use.
   */
  readonly #writes: DecisionCache[] = []

  constructor(sources: readonly RuleSource[], client: AccessClient) {
    this.#sources = effectiveSources(sources)
    this.#client = client
  }

  mayRead(topic: string): boolean {
    return this.#reads.get(topic) ?? this.#reads.set(topic, this.#decide(RECEIVE, topic))
  }

  mayWrite(topic: string, qos: QoS, isRetained: boolean): boolean {
    const writes = (this.#writes[qos * 2 + Number(isRetained)] ??= new DecisionCache())
    return writes.get(topic) ?? writes.set(topic, this.#decide(publishAction(qos, isRetained), topic))
  }

  mayWriteDelayed(topic: string, qos: QoS, isRetained: boolean): boolean {
    const action = publishAction(qos, isRetained) << DELAY_SHIFT
    return this.#sources.every(source => source.judge(this.#client, action, topic) !== false)
  }

  mayReadSome(filter: string): boolean {
    if (!hasWildcard(filter)) return this.mayRead(filter)
    return this.#sources.some(source => source.mayReadSome(this.#client, filter))
  }

  maySubscribe(filter: string, group?: string): boolean {
    const verdicts = this.#sources.map(source => source.judgeFilter?.(filter, this.#client, group))
    if (verdicts.includes('refused')) return false
    if (!verdicts.includes('if-readable') && !verdicts.includes('if-readable-elsewhere')) return true
    return this.#sources.some(
      (source, index) =>
        verdicts[index] !== 'if-readable-elsewhere' && source.mayReadSome(this.#client, filter),
    )
  }

  mayUnsubscribe(filter: string, group?: string): boolean {
    return this.#sources.every(source => source.mayUnsubscribe?.(filter, this.#client, group) !== false)
  }

  #decide(action: number, topic: string): boolean {
    let isAllowed = false
    for (const source of this.#sources) {
      const answer = source.judge(this.#client, action, topic)
      if (answer === false) return false
      if (answer === true) isAllowed = true
    }
    return isAllowed
  }
}

/** Cache of recent decisions by topic, optimised for clients that use a single topic. */
class DecisionCache {
  #topic: string | undefined
  #decision = false
  #others: Map<string, boolean> | undefined

  get(topic: string): boolean | undefined {
    return topic === this.#topic ? this.#decision : this.#others?.get(topic)
  }

  set(topic: string, decision: boolean): boolean {
    if (topic.length > limits.aclCacheTopicLengthMax) return decision
    if (this.#topic !== undefined) {
      this.#others ??= new Map()
      if (this.#others.size >= limits.aclCacheEntriesMax) this.#others.clear()
      this.#others.set(this.#topic, this.#decision)
    }
    this.#topic = topic
    this.#decision = decision
    return decision
  }
}
