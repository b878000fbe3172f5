import type { TenantQuotas, TenantToken } from '../tenants.ts'
import type { RecordEditor, Written } from './record-editor.ts'

/** The periodic exchange that counts the tenants' sessions and completes deletions. */
export interface TenantCensus {
  usageOf(tenant: string): { readonly sessions: number; readonly retained: number }
}

/** A quota of 0 removes the limit. `delete` only marks the tenant; its data is removed in the background. */
export interface TenantEditing extends RecordEditor<TenantQuotas> {
  /** Creates or replaces a token, and returns it as `secret`. */
  putToken(tenant: string, name: string, role: TenantToken['role']): Promise<Written>
  deleteToken(tenant: string, name: string): Promise<Written>
}

export interface TenantControl {
  readonly editor: TenantEditing
  readonly census: TenantCensus
  isEnforced(): boolean
  /** Returns undefined if the text is not a current token of an active tenant. */
  findToken(text: string): (Omit<TenantToken, 'hash'> & { readonly tenant: string }) | undefined
}

export const TENANT_TOKEN_PREFIX = 'gvt_'
