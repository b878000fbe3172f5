/** Keeps each client inside its namespace. The resulting rights take full names, like all others. */
import type { AccessClient, ClientRights } from '../../../core/ports/access-policy.ts'
import {
  dollarPrefix,
  localClientId,
  localName,
  localTopic,
  TENANT_PREFIX,
  tenantOfTopic,
} from '../../../core/directory/tenant-names.ts'
import { HookRules } from '../access-hooks.ts'
import { CachedRights, effectiveSources } from '../client-rules.ts'
import { DELAY, type FilterVerdict, type RuleSource } from '../rule-source.ts'

/** Returns the client as its tenant's ACLs see it, or undefined if its client id lies outside the tenant. */
export function localClient(
  tenant: string,
  { clientId, username = '' }: AccessClient,
): AccessClient | undefined {
  const local = localClientId(tenant, clientId)
  return local === undefined ? undefined : { clientId: local, username: localName(tenant, username) }
}

/** `own` is `any` for a superuser. Of the node's `shared` sources, only the `authorize` hook applies, and it sees the full names. */
export function tenantRights(
  tenant: string,
  client: AccessClient,
  own: readonly RuleSource[] | 'any',
  shared: readonly RuleSource[],
): ClientRights {
  const sources =
    own === 'any'
      ? [new InTenant(tenant, ALLOW_ALL)]
      : [...[ABSTAIN, ...own].map(source => new InTenant(tenant, source)), ...shared.filter(isHook)]
  return new CachedRights(sources, client)
}

/** Returns the rights of a client in the root namespace that is not a superuser. */
export function rootRights(client: AccessClient, sources: readonly RuleSource[]): ClientRights {
  return new CachedRights([new TenantGate(effectiveSources(sources)), ...sources], client)
}

const ALLOW_ALL: RuleSource = { judge: () => true, mayReadSome: () => true }
/** Confines a client that has no ACL, for which the hook would otherwise decide alone. */
const ABSTAIN: RuleSource = { judge: () => undefined, mayReadSome: () => false }

/** Shows an ACL the tenant's local names, and denies everything outside the tenant. */
class InTenant implements RuleSource {
  readonly #tenant: string
  readonly #source: RuleSource

  constructor(tenant: string, source: RuleSource) {
    this.#tenant = tenant
    this.#source = source
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    const local = this.#localize(client, topic)
    return local !== undefined && this.#source.judge(local.client, action, local.topic)
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    const local = this.#localize(client, filter)
    return local !== undefined && this.#source.mayReadSome(local.client, local.topic)
  }

  judgeFilter(filter: string, client: AccessClient, group?: string): FilterVerdict {
    const local = this.#localize(client, filter)
    return local === undefined
      ? 'refused'
      : (this.#source.judgeFilter?.(local.topic, local.client, group) ?? 'accepted')
  }

  mayUnsubscribe(filter: string, client: AccessClient, group?: string): boolean {
    const local = this.#localize(client, filter)
    return local === undefined || this.#source.mayUnsubscribe?.(local.topic, local.client, group) !== false
  }

  #localize(full: AccessClient, fullTopic: string): { client: AccessClient; topic: string } | undefined {
    const client = localClient(this.#tenant, full)
    const topic = localTopic(this.#tenant, fullTopic)
    return client === undefined || topic === undefined ? undefined : { client, topic }
  }
}

/** Denies a tenant's topic unless a rule that begins with `$tenant/` allows it. */
class TenantGate implements RuleSource {
  readonly #sources: readonly RuleSource[]

  constructor(sources: readonly RuleSource[]) {
    this.#sources = sources
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    const tenant = tenantOfTopic(topic)
    if (tenant === undefined || (action & DELAY) !== 0) return undefined
    // With such a name, a rule that begins with a placeholder could match.
    if (client.clientId.startsWith('$') || client.username?.startsWith('$') === true) return false
    // A tenant's queue is judged under the tenant's prefix, so that a rule for `$queue/#` does not cover it.
    const judged = topic.startsWith(TENANT_PREFIX)
      ? topic
      : dollarPrefix(tenant) + (localTopic(tenant, topic) ?? '')
    const verdicts = this.#sources
      .filter(source => !isHook(source))
      .map(source => source.judge(client, action, judged))
    return verdicts.includes(true) && !verdicts.includes(false)
  }

  mayReadSome(): boolean {
    return false
  }
}

function isHook(source: RuleSource): boolean {
  return source instanceof HookRules
}
