import { directoryFull, directoryLimits, DirectoryRefusal, type RecordKind } from '../ports/directory.ts'
import { exceedsShare, TENANT_SHARE } from '../ports/tenants.ts'

type Resource = RecordKind | 'bytes'
type Amounts = Record<Resource, number>

const NONE: Readonly<Amounts> = { users: 0, roles: 0, tenants: 0, deletedTenants: 0, bytes: 0 }
const LIMITS: Readonly<Amounts> = { ...directoryLimits.records, bytes: directoryLimits.totalBytes }

/** The records and bytes in the directory, or those that a write adds, in total and by tenant. */
export class DirectoryUsage {
  readonly total = { ...NONE }
  readonly #byTenant = new Map<string, Amounts>()

  /** Counts the change of one record. A size of 0 means that the record does not exist. */
  change(kind: RecordKind, tenant: string | undefined, bytesBefore: number, bytesAfter: number): void {
    const own = this.#byTenant.get(tenant ?? '') ?? { ...NONE }
    for (const amounts of [this.total, own]) {
      amounts[kind] += Math.sign(bytesAfter) - Math.sign(bytesBefore)
      amounts.bytes += bytesAfter - bytesBefore
    }
    if (!tenant) return
    if (Object.values(own).some(Boolean)) this.#byTenant.set(tenant, own)
    else this.#byTenant.delete(tenant)
  }

  /** Throws a `DirectoryRefusal` if something grows beyond its limit, or beyond a tenant's share of that. */
  assertRoomFor(added: DirectoryUsage): void {
    for (const [resource, limit] of Object.entries(LIMITS) as [Resource, number][]) {
      const total = this.total[resource] + added.total[resource]
      const label = resource === 'bytes' ? `${limit / 2 ** 20} MiB` : `${limit} ${resource}`
      if (added.total[resource] > 0 && total > limit) throw directoryFull(label)
      for (const [tenant, growth] of added.#byTenant) {
        const own = (this.#byTenant.get(tenant) ?? NONE)[resource] + growth[resource]
        if (growth[resource] > 0 && exceedsShare(own, total, limit))
          throw new DirectoryRefusal(
            'full',
            `the tenant ${tenant} has reached its share of the directory's ${label}, which is ${TENANT_SHARE * 100} % of what the others leave free; delete some of its records`,
          )
      }
    }
  }
}
