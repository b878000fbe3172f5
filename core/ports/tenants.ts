/** Tenants are separate namespaces for topics and client ids; core/directory/tenant-names.ts defines the mapping. */

/** An absent quota means no limit. */
export interface TenantQuotas {
  readonly sessionsMax?: number | undefined
  readonly usersMax?: number | undefined
  readonly retainedMax?: number | undefined
  /** Replaces `limits.publishesPerSecond` for each client. */
  readonly publishesPerSecond?: number | undefined
}

/** The part of a shared limit that a tenant may use, out of what the other tenants and the root namespace leave free. */
export const TENANT_SHARE = 0.8

/** `own` is the tenant's usage, and `total` that of all namespaces, which includes it. */
export function exceedsShare(own: number, total: number, limit: number): boolean {
  return own > TENANT_SHARE * (limit - (total - own))
}

export interface TenantToken {
  readonly name: string
  readonly role: 'viewer' | 'operator'
  /** SHA-256 of the token, in base64. */
  readonly hash: string
}

export interface TenantRecord extends TenantQuotas {
  /** See `StoredRecord`. */
  readonly createdAtMs?: number | undefined
  readonly tokens?: readonly TenantToken[] | undefined
  /** Set from the deletion until no node has any of the tenant's data. The record keeps the name reserved meanwhile. */
  readonly deleting?: boolean | undefined
}

/** This member's view of the tenants. Reads make no store request. */
export interface TenantRegistry {
  /** The tenants by name, without those that are being deleted. */
  readonly active: ReadonlyMap<string, TenantRecord>
  readonly deleting: ReadonlySet<string>
}

export type TenantCounts = readonly (readonly [tenant: string, count: number])[]

/** A member's part in the leader's census of tenants. */
export interface TenantReport {
  readonly sessions: TenantCounts
  /** The tenants that this member knows are being deleted, and of which it has no session or retained message left. */
  readonly purged: readonly string[]
}
