/** Counts the use of a resource, such as sessions or bytes, by tenant. */
export class TenantCounter {
  /** Has no entry with a count of 0. */
  readonly counts = new Map<string, number>()

  of(tenant: string): number {
    return this.counts.get(tenant) ?? 0
  }

  /** Ignores the root namespace. */
  add(tenant: string | undefined, change: number): void {
    if (tenant !== undefined) this.set(tenant, this.of(tenant) + change)
  }

  set(tenant: string, count: number): void {
    if (count === 0) this.counts.delete(tenant)
    else this.counts.set(tenant, count)
  }
}
