/** Finds what still names a user, role or tenant, for the operator who deletes it. */
import type { DirectoryReader, RecordKind } from '../../core/ports/directory.ts'
import type { NameReference } from '../../core/ports/operator/users.ts'
import { isBridge } from '../../core/ports/bridges.ts'
import type { QueueControl, QueueOptions } from '../../core/ports/queues.ts'
import { namesIn, tenantOfClientId, tenantOfName, tenantOfTopic } from '../../core/directory/tenant-names.ts'
import type { BanControl } from '../../core/ports/operator/bans.ts'
import type { RuleControl } from '../../core/ports/rules.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'

interface ReferenceSources {
  readonly broker: {
    readonly mqtt: MqttBroker
    readonly bans: BanControl
    readonly queues: QueueControl
    readonly rules: RuleControl | undefined
  }
  readonly directory: DirectoryReader
  /** The names in `queues.declared`. */
  readonly configuredQueues: readonly string[]
  /** The names of the credential sources whose users cannot be listed. */
  readonly externalSources: readonly string[]
  /** Present with `auth.postgres`. `hasUser` resolves with undefined if the database fails. */
  readonly database: { hasUser(name: string): Promise<boolean | undefined> } | undefined
}

export async function findReferences(
  sources: ReferenceSources,
  kind: RecordKind,
  name: string,
): Promise<NameReference[]> {
  if (kind === 'users') return userReferences(sources, name)
  if (kind === 'tenants')
    return [...tenantGrants(sources, name)]
      .map(blocking)
      .concat([...tenantMentions(sources, name)].map(notice))
  return sources.database === undefined
    ? []
    : [notice('any users in auth.postgres that have this role, which count as disabled without it')]
}

async function userReferences(
  { broker, directory, database, externalSources }: ReferenceSources,
  name: string,
): Promise<NameReference[]> {
  const { logins = [], acl } = broker.mqtt.access.fileNames ?? {}
  const { passwordHash, disabled } = directory.get('users', name) ?? {}
  // A record without a password relies on the other source, so its deletion enables no login.
  const login = passwordHash !== undefined || disabled === true ? blocking : notice
  const references: NameReference[] = []
  for (const [key, users] of logins) if (users.has(name)) references.push(login(`a password in ${key}`))
  const hasRow = database !== undefined && (await database.hasUser(name))
  if (hasRow === true) references.push(login('a password in auth.postgres'))
  if (hasRow === undefined)
    references.push(notice('possibly a password in auth.postgres, which did not respond'))
  for (const source of externalSources.filter(key => key !== 'auth.postgres'))
    references.push(notice(`any login that ${source} accepts, which only a disabled record prevents`))
  if (acl?.hasUser(name) === true) references.push(notice('rules in auth.aclFile'))
  if (broker.bans.bans().some(({ by, value }) => by === 'user' && value === name))
    references.push(notice('a ban'))
  return references
}

/** Yields the cluster's objects outside the tenant that read or write its topics. A wildcard for all tenants does not count. */
function* tenantGrants({ broker, directory }: ReferenceSources, tenant: string): Generator<string> {
  const isInTenant = (topic: string): boolean => tenantOfTopic(topic) === tenant
  for (const queue of broker.queues.declared())
    if (tenantOfName(queue.name) === undefined && localTopicsOf(queue).some(isInTenant))
      yield label(queue.connector === undefined ? 'queue' : 'connector', queue.name)
  for (const rule of broker.rules?.list.rules ?? [])
    if (rule.tenant === tenant) yield label('rule', rule.name)
  for (const kind of ['roles', 'users'] as const)
    for (const name of directory.names(kind))
      if (
        tenantOfName(name) === undefined &&
        allowedTopicsOf(directory.get(kind, name)?.acl).some(isInTenant)
      )
        yield label(kind.slice(0, -1), name)
}

function* tenantMentions(
  { broker, configuredQueues, externalSources }: ReferenceSources,
  tenant: string,
): Generator<string> {
  const { logins = [], acl } = broker.mqtt.access.fileNames ?? {}
  for (const [key, users] of logins)
    if (namesIn(tenant, [...users.keys()]).length > 0) yield `users in ${key}`
  if (acl?.tenants.has(tenant) === true) yield 'rules in auth.aclFile'
  for (const key of externalSources) yield `any of its users that ${key} accepts`
  for (const name of namesIn(tenant, configuredQueues)) yield `${label('queue', name)} in queues.declared`
  for (const { by, value } of broker.bans.bans())
    if (by !== 'address' && (by === 'user' ? tenantOfName(value) : tenantOfClientId(value)) === tenant)
      yield label('ban of', value)
}

function localTopicsOf({ filters, connector }: QueueOptions): readonly string[] {
  if (connector === undefined) return filters
  if (isBridge(connector))
    return [...filters, ...connector.topics.map(({ localPrefix, filter }) => localPrefix + filter)]
  return 'mqttTopic' in connector ? [String(connector.mqttTopic)] : filters
}

function allowedTopicsOf(acl: readonly unknown[] = []): string[] {
  return (acl as { permission: string; topic?: string; topics?: string[] }[])
    .filter(({ permission }) => permission !== 'deny')
    .flatMap(({ topic, topics }) => [topic ?? [], topics ?? []].flat())
    .map(topic => topic.replace(/^eq /, ''))
}

function label(noun: string, name: string): string {
  return `${noun} ${JSON.stringify(name)}`
}

function blocking(description: string): NameReference {
  return { description, blocksDeletion: true }
}

function notice(description: string): NameReference {
  return { description, blocksDeletion: false }
}
