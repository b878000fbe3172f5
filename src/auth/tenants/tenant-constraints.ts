import { DirectoryRefusal, type DirectoryChange, type UserRecord } from '../../../core/ports/directory.ts'
import { localName, namesIn, tenantOfName } from '../../../core/directory/tenant-names.ts'
import type { TenantQuotas } from '../../../core/ports/tenants.ts'

/** Throws a `DirectoryRefusal` unless each written user and role belongs to an active tenant or to the root, and stays within it. */
export function assertWithinTenants(
  existingUsers: () => readonly string[],
  tenants: ReadonlyMap<string, TenantQuotas>,
  changes: readonly (DirectoryChange & { readonly place?: string | undefined })[],
): void {
  const usersByTenant = new Map<string, Set<string>>()
  for (const { kind, name, record, place } of changes) {
    if (kind === 'tenants' || record === undefined) continue
    const tenant = tenantOfName(name)
    const refusal = (reason: DirectoryRefusal['reason'], fault: string): DirectoryRefusal =>
      new DirectoryRefusal(
        reason,
        `${kind.slice(0, -1)} ${JSON.stringify(name)}${place === undefined ? '' : ` in ${place}`}: ${fault}`,
      )
    const foreign = (record as UserRecord).roles?.find(role => tenantOfName(role) !== tenant)
    if (foreign !== undefined)
      throw refusal('invalid', `the role ${JSON.stringify(foreign)} belongs to another namespace`)
    if (tenant === undefined) continue
    const quotas = tenants.get(tenant)
    if (quotas === undefined)
      throw refusal(
        'invalid',
        `there is no tenant ${JSON.stringify(tenant)}; create it with grapevine tenants set`,
      )
    if (localName(tenant, name) === '') throw refusal('invalid', 'the name after the colon is empty')
    if (kind !== 'users' || !quotas.usersMax) continue
    const users = usersByTenant.get(tenant) ?? new Set(namesIn(tenant, existingUsers()))
    if (!users.has(name) && users.size >= quotas.usersMax)
      throw refusal('full', `the tenant may have at most ${quotas.usersMax} users (usersMax)`)
    usersByTenant.set(tenant, users.add(name))
  }
}
