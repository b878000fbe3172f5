/**
 * The ACLs of a node with `auth.directory`: roles and users' own rules join the other sources, and whatever none of them allows is denied.
 */
import type {
  AccessClient,
  AccessRules,
  ClientRights,
  Grant,
  PerClientAcl,
} from '../../../core/ports/access-policy.ts'
import { fullName, tenantOfName } from '../../../core/directory/tenant-names.ts'
import { ClaimedName } from '../claimed-name.ts'
import { CachedRights } from '../client-rules.ts'
import { UNREAD, type DirectoryUsers } from './directory-users.ts'
import { grantedBySource, restoreGrant } from './listed-user.ts'
import { sharedAclOf, sourcesOf } from './shared-acl.ts'
import { rootRights, tenantRights } from '../tenants/tenant-rights.ts'
import type { RuleSource } from '../rule-source.ts'

const NO_RIGHTS: ClientRights = {
  mayWrite: () => false,
  mayRead: () => false,
  mayReadSome: () => false,
  // The session keeps its subscriptions, in case the user is enabled again.
  maySubscribe: () => true,
}

/**
 * For an offline session whose row has not arrived. Its will was authorized when it was stored, and its client cannot connect without the
 * row.
 */
const UNVERIFIED: ClientRights = {
  isUnverified: true,
  mayWrite: () => true,
  mayRead: () => true,
  mayReadSome: () => true,
  maySubscribe: () => true,
}

export class DirectoryRules implements AccessRules {
  readonly users: DirectoryUsers
  readonly #sources: readonly RuleSource[]

  /** `sources` apply to all clients: the ACL file and the `authorize` hook. */
  constructor(users: DirectoryUsers, sources: readonly RuleSource[]) {
    this.users = users
    this.#sources = sources
  }

  get tenants(): AccessRules['tenants'] {
    return this.users.tenants.isEnforced ? this.users.tenants : undefined
  }

  rightsOf(client: AccessClient, own: Grant['rules']): ClientRights | undefined {
    const records = this.users.recordsOf(client, own)
    if (this.users.faultIn(records, client) !== undefined) return NO_RIGHTS
    if (records.includes(UNREAD)) return UNVERIFIED
    const granted = grantedBySource(own)
    const { isEnforced } = this.users.tenants
    const tenant = isEnforced ? tenantOfName(client.username) : undefined
    if (granted === 'any' || records.some(({ superuser }) => superuser))
      return tenant === undefined ? undefined : tenantRights(tenant, client, 'any', [])
    const roles = records
      .flatMap(record => record.roles ?? [])
      .map(name => (isEnforced && tenantOfName(name) !== tenant ? undefined : this.users.role(name)))
    // A missing role may have had denials.
    if (roles.includes(undefined)) return NO_RIGHTS
    const common = client.username === undefined ? 'anonymous' : 'authenticated'
    const acls = [
      ...records.map(({ acl }) => acl && sharedAclOf(acl)),
      ...roles,
      this.users.role(tenant === undefined ? common : fullName(tenant, common)),
    ].filter(acl => acl !== undefined)
    const sources = sourcesOf(acls, this.users.roleIndex).concat(
      ClaimedName.sourcesOf(granted, client.clientId, this.#sources),
    )
    if (tenant !== undefined) return tenantRights(tenant, client, sources, this.#sources)
    const all = [...this.#sources, ...sources]
    return isEnforced ? rootRights(client, all) : new CachedRights(all, client)
  }

  claim(name: string, grant: Grant | undefined): Grant | undefined {
    return ClaimedName.addTo(grant, name, this.#sources)
  }

  restoreAcl(text: string): PerClientAcl | undefined {
    return restoreGrant(text)
  }
}
