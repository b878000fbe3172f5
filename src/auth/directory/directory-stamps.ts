/**
 * Identity stamps, as `DIRECTORY:SEQUENCE:USER:TENANT`. They let any member recognize a deleted user's session without having seen the
 * deletion.
 */
import type { AccessClient, Grant, IdentityStamps, WasOfflineAt } from '../../../core/ports/access-policy.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import type { TenantRegistry } from '../../../core/ports/tenants.ts'
import { tenantOfName } from '../../../core/directory/tenant-names.ts'
import { ListedUser } from './listed-user.ts'

/** The `createdAtMs` of a user's record and of its tenant's. Undefined if there is no such record. */
interface Holders {
  readonly user: number | undefined
  readonly tenant: number | undefined
}

interface Stamp extends Holders {
  /** The directory's sequence number when the stamp was made. */
  readonly sequence: number
}

/** The creation time of a record that release 0.3.0 wrote. */
const UNDATED = 0
const KINDS: readonly (keyof Holders)[] = ['user', 'tenant']

export class DirectoryStamps implements IdentityStamps {
  readonly #directory: DirectoryReader
  readonly #tenants: TenantRegistry

  constructor(directory: DirectoryReader, tenants: TenantRegistry) {
    this.#directory = directory
    this.#tenants = tenants
  }

  update(client: AccessClient, own: Grant['rules'], wasOfflineAt?: WasOfflineAt): string | undefined {
    const stamp = this.#parse(client.stamp)
    const { user, tenant } = this.#holdersOf(client)
    if (stamp !== undefined) {
      const hasNewRecord =
        stamp.user === undefined && user !== undefined && stamp.sequence <= this.#directory.sequence
      return hasNewRecord ? this.#format({ user, tenant: stamp.tenant }) : client.stamp
    }
    const isListed = own instanceof ListedUser
    if (user === undefined && (isListed || tenant === undefined)) return client.stamp
    if (client.stamp !== undefined) return this.#format({ user, tenant })
    // Release 0.3.0 makes no stamps. A record that was created after the client left is not the one that it logged in with.
    const atLogin = (createdAtMs: number | undefined): number | undefined =>
      createdAtMs !== undefined && wasOfflineAt?.(createdAtMs) === true ? UNDATED : createdAtMs
    return this.#format({ user: isListed ? atLogin(user) : user, tenant: atLogin(tenant) })
  }

  standingOf(client: AccessClient, kinds = KINDS): ReturnType<IdentityStamps['standingOf']> {
    const stamp = this.#parse(client.stamp)
    if (stamp === undefined) return 'current'
    const holders = this.#holdersOf(client)
    // An update through release 0.3.0 drops the creation time, so an undated record matches every stamp.
    const differing = kinds.filter(
      kind => stamp[kind] !== undefined && holders[kind] !== stamp[kind] && holders[kind] !== UNDATED,
    )
    if (differing.length === 0) return 'current'
    if (stamp.sequence <= this.#directory.sequence) return 'deleted'
    // The cache is lagging, so a missing record may still arrive.
    return differing.some(kind => holders[kind] !== undefined) ? 'other' : 'current'
  }

  #holdersOf({ username = '' }: AccessClient): Holders {
    const user = this.#directory.get('users', username)
    const tenant = this.#tenants.active.get(tenantOfName(username) ?? '')
    return { user: user && (user.createdAtMs ?? UNDATED), tenant: tenant && (tenant.createdAtMs ?? UNDATED) }
  }

  #format({ user, tenant }: Holders): string {
    return [this.#directory.head?.id, this.#directory.sequence, user, tenant].join(':')
  }

  /** Ignores the stamp of another directory, so that users who are imported again after the loss of etcd keep their sessions. */
  #parse(text = ''): Stamp | undefined {
    const [id, ...fields] = text.split(':')
    if (id !== this.#directory.head?.id) return undefined
    const [sequence = 0, user, tenant] = fields.map(field => (field === '' ? undefined : Number(field)))
    return { sequence, user, tenant }
  }
}
