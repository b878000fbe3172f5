/** Applies the directory's records to authenticated clients, whichever source authenticated them. It outlives reloads. */
import type {
  AccessClient,
  Grant,
  UserFault,
  UserListener,
  UserRegistry,
} from '../../../core/ports/access-policy.ts'
import type { DirectoryEvent, DirectoryReader, UserRecord } from '../../../core/ports/directory.ts'
import { tenantOfName } from '../../../core/directory/tenant-names.ts'
import { DirectoryStamps } from './directory-stamps.ts'
import { DatabaseUser, grantedBySource, LISTED, ListedUser } from './listed-user.ts'
import { RoleIndex } from './role-index.ts'
import { sharedAclOf, type SharedAcl } from './shared-acl.ts'
import type { UserListeners } from './user-listeners.ts'
import type { RowCache } from '../postgres/row-cache.ts'
import type { DirectoryTenants } from '../tenants/directory-tenants.ts'
import { localClient } from '../tenants/tenant-rights.ts'

/** Takes the place of a record that existed at login and is now missing. */
const MISSING: UserRecord = { disabled: true }
/** Takes the place of a row in PostgreSQL that this member has not read yet. */
export const UNREAD: UserRecord = {}
/** The form of the client ids that the broker assigns. A client may reconnect with such an id to resume its session. */
const ASSIGNED_ID = /^auto-[0-9a-f]{24}$/

export class DirectoryUsers implements UserRegistry {
  readonly tenants: DirectoryTenants
  readonly stamps: DirectoryStamps
  roleIndex = new RoleIndex()
  readonly #directory: DirectoryReader
  readonly #roles = new Map<string, SharedAcl>()
  readonly #listeners: UserListeners
  readonly #rows: RowCache | undefined

  constructor(
    directory: DirectoryReader,
    tenants: DirectoryTenants,
    listeners: UserListeners,
    rows: RowCache | undefined,
  ) {
    this.#listeners = listeners
    this.#rows = rows
    this.#directory = directory
    this.tenants = tenants
    this.stamps = new DirectoryStamps(directory, tenants)
    directory.watch(events => this.#onEvents(events))
  }

  mark(username: string | undefined, grant: Grant | undefined): Grant | undefined {
    if (username === undefined || this.#directory.get('users', username) === undefined) return grant
    return { ...grant, rules: grant?.rules === undefined ? LISTED : new ListedUser(grant.rules) }
  }

  faultOf(client: AccessClient, own: Grant['rules']): UserFault | undefined {
    return this.faultIn(this.recordsOf(client, own), client)
  }

  /** The user of an unknown or deleted tenant counts as disabled, and so does a user with a role that its namespace lacks. */
  faultIn(records: readonly UserRecord[], client: AccessClient): UserFault | undefined {
    if (this.stamps.standingOf(client) !== 'current') return 'disabled'
    const tenant = this.tenants.isEnforced ? tenantOfName(client.username) : undefined
    if (tenant !== undefined && !this.tenants.active.has(tenant)) return 'disabled'
    const local = tenant === undefined ? client : localClient(tenant, client)
    if (local === undefined || records.some(({ disabled }) => disabled)) return 'disabled'
    const isUsable = (role: string): boolean =>
      this.role(role) !== undefined && (!this.tenants.isEnforced || tenantOfName(role) === tenant)
    if (!records.every(({ roles = [] }) => roles.every(isUsable))) return 'disabled'
    return records.every(({ clientIds = [] }) => allowsClientId(clientIds, local)) ? undefined : 'client-id'
  }

  isSuperuser(client: AccessClient, own: Grant['rules']): boolean {
    return grantedBySource(own) === 'any' || this.recordsOf(client, own).some(({ superuser }) => superuser)
  }

  watch(listener: UserListener): () => void {
    return this.#listeners.add(listener)
  }

  /** Returns the records that apply to the client. */
  recordsOf({ username }: AccessClient, own: Grant['rules']): readonly UserRecord[] {
    if (username === undefined) return []
    const record = this.#directory.get('users', username) ?? (own instanceof ListedUser ? MISSING : undefined)
    const granted = grantedBySource(own)
    const row = granted instanceof DatabaseUser ? this.#rowOf(username, granted) : undefined
    return [record, row].filter(found => found !== undefined)
  }

  /** Returns undefined if the role is not defined. */
  role(name: string): SharedAcl | undefined {
    if (!this.#roles.has(name)) {
      const record = this.#directory.get('roles', name)
      if (record !== undefined) this.#roles.set(name, sharedAclOf(record.acl))
    }
    return this.#roles.get(name)
  }

  #rowOf(username: string, grant: DatabaseUser): UserRecord {
    const row = this.#rows?.forSession(username, grant)
    if (row === undefined) return UNREAD
    return typeof row.user === 'object' ? row.user : MISSING
  }

  #onEvents(events: readonly DirectoryEvent[]): Promise<void> {
    for (const { kind, name } of events)
      if (kind === 'roles' && this.#roles.delete(name)) this.roleIndex = new RoleIndex()
    const users = events.filter(({ kind }) => kind === 'users')
    return this.#listeners.announce({
      changed: users.length < events.length ? 'all' : users.map(({ name }) => name),
      deleted: users.filter(({ isDeleted }) => isDeleted).map(({ name }) => name),
    })
  }
}

function allowsClientId(patterns: readonly string[], { clientId, username = '' }: AccessClient): boolean {
  if (patterns.length === 0 || ASSIGNED_ID.test(clientId)) return true
  return patterns.some(pattern => {
    const resolved = pattern.split('${username}').join(username)
    return pattern.endsWith('*') ? clientId.startsWith(resolved.slice(0, -1)) : clientId === resolved
  })
}
