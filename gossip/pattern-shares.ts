/** Counts this node's patterns by tenant, so that no tenant subscribes beyond its share of `limits.interestPatternsMax`. */
import { limits } from '../core/limits.ts'
import { exceedsShare } from '../core/ports/tenants.ts'
import { filterOfOffline } from '../core/shared-members.ts'
import { TenantCounter } from '../core/directory/tenant-counter.ts'
import { tenantOfTopic } from '../core/directory/tenant-names.ts'

export class PatternShares {
  readonly #byTenant = new TenantCounter()
  #total = 0

  /** `change` is 1 for an added pattern, and -1 for a removed one. */
  count(group: string, filter: string, change: number): void {
    if (change === 0 || filterOfOffline(filter) !== undefined) return
    const cost = change * costOf(group)
    this.#total += cost
    this.#byTenant.add(tenantOfTopic(filter), cost)
  }

  hasRoomFor(tenant: string, group: string): boolean {
    const cost = costOf(group)
    return !exceedsShare(this.#byTenant.of(tenant) + cost, this.#total + cost, limits.interestPatternsMax)
  }
}

/** A group takes a second pattern while all its members are offline. That cannot be refused, so it is counted in advance. */
function costOf(group: string): number {
  return group === '' ? 1 : 2
}
