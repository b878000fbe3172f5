/** The routes and request fields that a tenant token may use, and the mapping of their names. Whatever is not listed here is refused. */
import {
  fullClientId,
  fullFilter,
  fullName,
  fullTopic,
  localClientId,
  localFilter,
  localName,
  localTopic,
} from '../../../core/directory/tenant-names.ts'

export type Fields = Readonly<Record<string, unknown>>

/** Returns undefined for a name outside the tenant. */
type Mapper = (tenant: string, text: string) => string | undefined

export interface Scope {
  /** The fields of the path, query and body that hold names, with their mappings to full names. */
  readonly names: Readonly<Record<string, Mapper>>
  /** The fields that pass unchanged. */
  readonly others: readonly string[]
  /** Query fields that are always sent, because they confine a listing. */
  readonly defaults?: Fields
  /** The fields of the response that hold names, at any depth, with their mappings to local names. */
  readonly response: Readonly<Record<string, Mapper>>
}

const record: Scope = {
  names: { name: fullName, roles: fullName, prefix: fullName, next: fullName },
  others: ['limit', 'revision', 'force', 'password', 'generate', 'acl', 'clientIds', 'superuser', 'disabled'],
  response: { name: localName, roles: localName, next: localName },
}

const session: Scope = {
  names: { clientId: fullClientId, prefix: fullClientId, user: fullName, filter: fullFilter },
  others: ['all', 'address', 'connected', 'limited', 'limit', 'next', 'dryRun'],
  response: {
    clientId: localClientId,
    username: localName,
    topic: localTopic,
    filter: localFilter,
    adminUrl: () => undefined,
  },
}

const message: Scope = {
  names: { topic: fullTopic, filter: fullTopic },
  others: ['payload', 'encoding', 'qos', 'retain', 'text', 'limit', 'next', 'dryRun'],
  response: { topic: localTopic, filter: localTopic },
}

const listing = (scope: Scope): Scope => ({ ...scope, defaults: { prefix: '' } })

const SCOPES = new Map<string, Scope>([
  ...['GET', 'PUT', 'PATCH', 'DELETE'].flatMap(method =>
    ['users', 'roles'].map(kind => [`${method} /api/v1/${kind}/:name`, record] as const),
  ),
  ['GET /api/v1/users', listing(record)],
  ['GET /api/v1/roles', listing(record)],
  ['GET /api/v1/sessions', listing(session)],
  ['GET /api/v1/sessions/:clientId', session],
  ['GET /api/v1/session', session],
  ['DELETE /api/v1/session', session],
  ['DELETE /api/v1/session/subscriptions', session],
  ['POST /api/v1/publish', message],
  ['GET /api/v1/retained', { ...message, defaults: { filter: '#' } }],
  ['GET /api/v1/retained/message', message],
  ['DELETE /api/v1/retained', message],
  [
    'GET /api/v1/queues',
    { names: {}, others: [], response: { name: localName, deadLetters: localName, clientId: localClientId } },
  ],
  ['GET /api/v1/whoami', { names: {}, others: [], response: {} }],
])

const KICK_ROUTE = 'POST /api/v1/kick'
/** By the request's `by`. An address is not confined to a tenant. */
const KICK_SCOPES = new Map<unknown, Scope>([
  ['client', { names: { value: fullClientId }, others: ['by'], response: { value: localClientId } }],
  ['user', { names: { value: fullName }, others: ['by'], response: { value: localName } }],
])

/** Response fields that hold a client's or the tenant's own data, whose keys are not the API's. */
const OPAQUE = ['acl', 'userProperties']
/** The fields that identify an item of a list. */
const IDENTIFYING = ['name', 'clientId', 'topic']

/** `route` is the method and the route's URL pattern. */
export function isTenantRoute(route: string): boolean {
  return route === KICK_ROUTE || SCOPES.has(route)
}

export function scopeOf(route: string, body: Fields | undefined): Scope | undefined {
  return route === KICK_ROUTE ? KICK_SCOPES.get(body?.['by']) : SCOPES.get(route)
}

/** Maps the fields of a validated request. */
export function withFullNames(tenant: string, { names }: Scope, fields: Fields): Fields {
  return Object.fromEntries(
    Object.entries(fields).map(([key, value]) => {
      const map = (text: unknown): unknown => names[key]?.(tenant, String(text)) ?? text
      return [key, Array.isArray(value) ? value.map(map) : map(value)]
    }),
  )
}

/** Maps a response. A list loses its items from outside the tenant, and any other such name becomes null. */
export function withLocalNames(tenant: string, scope: Scope, value: unknown, key = ''): unknown {
  if (typeof value === 'string')
    return Object.hasOwn(scope.response, key) ? (scope.response[key]?.(tenant, value) ?? null) : value
  if (typeof value !== 'object' || value === null || OPAQUE.includes(key)) return value
  if (!Array.isArray(value))
    return Object.fromEntries(
      Object.entries(value).map(([field, inner]) => [field, withLocalNames(tenant, scope, inner, field)]),
    )
  const isForeign = (item: Fields | null): boolean =>
    IDENTIFYING.some(
      field =>
        typeof item?.[field] === 'string' && withLocalNames(tenant, scope, item[field], field) === null,
    )
  return (value as (Fields | null)[])
    .filter(item => !isForeign(item))
    .map(item => withLocalNames(tenant, scope, item, key))
}
