/**
 * Maps between the names that a tenant uses (local names) and the names that the broker routes and stores (full names).
 *
 * Invariant: each mapping is one-to-one, and no full name of one tenant is a full name of another or matches one of its filters.
 */
import type { ClientId } from '../ids.ts'
import { isReservedTopic } from '../topic.ts'

export const TENANT_PREFIX = '$tenant/'

const NAME = /^[a-z0-9-]{1,32}$/
const QUEUE = /^\$(?:queue|stream)\//
const OWNER = /^\$(?:tenant\/([^/$]*)|(?:queue|stream)\/([^/:]*):)/
const SHARED = /^\$share\/[^/]*\/(?=.)/s

export function isTenantName(text: string): boolean {
  return NAME.test(text)
}

/** Returns the tenant of a user, role or queue, or undefined for the root namespace. */
export function tenantOfName(name: string | undefined): string | undefined {
  const colon = name?.indexOf(':') ?? -1
  return colon === -1 ? undefined : name?.slice(0, colon)
}

export function fullName(tenant: string, name: string): string {
  return `${tenant}:${name}`
}

/** Like all `local…` functions, returns undefined for a name outside the tenant. */
export function localName(tenant: string, name: string): string | undefined {
  return withoutPrefix(fullName(tenant, ''), name)
}

export function namesIn(tenant: string, names: readonly string[]): string[] {
  const prefix = fullName(tenant, '')
  return names.filter(name => name.startsWith(prefix))
}

export function tenantOfClientId(clientId: ClientId): string | undefined {
  return clientId.startsWith(TENANT_PREFIX) ? clientId.split('/', 2)[1] : undefined
}

export function fullClientId(tenant: string, clientId: ClientId): ClientId {
  return `${TENANT_PREFIX}${tenant}/${clientId}`
}

export function localClientId(tenant: string, clientId: ClientId): ClientId | undefined {
  return withoutPrefix(fullClientId(tenant, ''), clientId)
}

export function tenantOfTopic(topic: string): string | undefined {
  const match = topic.startsWith('$') ? OWNER.exec(topic) : null
  return match?.[1] ?? match?.[2]
}

/** Maps a topic, or a filter without `$share`. */
export function fullTopic(tenant: string, topic: string): string {
  if (!topic.startsWith('$')) return `${TENANT_PREFIX}${tenant}/${topic}`
  const queue = QUEUE.exec(topic)?.[0]
  return queue === undefined
    ? dollarPrefix(tenant) + topic
    : queue + fullName(tenant, topic.slice(queue.length))
}

/**
 * Returns the prefix of a tenant's topics that begin with `$`. They have a tree of their own, so that `#` does not match them
 * [MQTT-4.7.2-1].
 */
export function dollarPrefix(tenant: string): string {
  return `${TENANT_PREFIX}${tenant}$/`
}

export function localTopic(tenant: string, topic: string): string | undefined {
  const local = topic.startsWith(TENANT_PREFIX)
    ? topic.slice(topic.indexOf('/', TENANT_PREFIX.length) + 1)
    : topic.replace(`/${tenant}:`, '/')
  return local !== '' && fullTopic(tenant, local) === topic ? local : undefined
}

/** Maps a filter as it is subscribed. A shared subscription without a filter stays as it is, and so stays invalid. */
export function fullFilter(tenant: string, text: string): string {
  const share = SHARED.exec(text)?.[0]
  if (share !== undefined) return share + fullTopic(tenant, text.slice(share.length))
  return text === '$share' || text.startsWith('$share/') ? text : fullTopic(tenant, text)
}

export function localFilter(tenant: string, text: string): string | undefined {
  const share = SHARED.exec(text)?.[0] ?? ''
  const filter = localTopic(tenant, text.slice(share.length))
  return filter && share + filter
}

/** True for a full topic in the tenant's `$SYS`, and for one that no local topic maps to, such as the bare prefix. */
export function isReservedInTenant(tenant: string, topic: string): boolean {
  const local = localTopic(tenant, topic)
  return local === undefined || isReservedTopic(local)
}

function withoutPrefix(prefix: string, text: string): string | undefined {
  return text.startsWith(prefix) ? text.slice(prefix.length) : undefined
}
