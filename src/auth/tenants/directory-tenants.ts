import { hash, randomBytes } from 'node:crypto'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import { TENANT_TOKEN_PREFIX, type TenantControl } from '../../../core/ports/operator/tenant-control.ts'
import type { TenantRecord, TenantRegistry } from '../../../core/ports/tenants.ts'

/** The directory's tenants, parsed. Create it before the directory's other listeners, which read it. */
export class DirectoryTenants implements TenantRegistry {
  readonly active = new Map<string, TenantRecord>()
  readonly deleting = new Set<string>()
  readonly #isConfigured: boolean

  /** `isConfigured` is the value of `auth.tenants`. */
  constructor(directory: DirectoryReader, isConfigured: boolean) {
    this.#isConfigured = isConfigured
    directory.watch(async events => {
      for (const { kind, name } of events) if (kind === 'tenants') this.#set(name, directory.get(kind, name))
    })
  }

  /** Also true without `auth.tenants` once a tenant exists. Otherwise such a node would admit its users to the root namespace. */
  get isEnforced(): boolean {
    return this.#isConfigured || this.active.size + this.deleting.size > 0
  }

  findToken(text: string): ReturnType<TenantControl['findToken']> {
    const [, tenant = ''] = text.split('_', 2)
    const digest = digestOf(text)
    const token = this.active.get(tenant)?.tokens?.find(stored => stored.hash === digest)
    return token && { tenant, name: token.name, role: token.role }
  }

  #set(name: string, record: TenantRecord | undefined): void {
    this.active.delete(name)
    this.deleting.delete(name)
    if (record?.deleting === true) this.deleting.add(name)
    else if (record !== undefined) this.active.set(name, record)
  }
}

export function generateToken(tenant: string): { readonly secret: string; readonly hash: string } {
  const secret = `${TENANT_TOKEN_PREFIX}${tenant}_${randomBytes(32).toString('hex')}`
  return { secret, hash: digestOf(secret) }
}

function digestOf(token: string): string {
  return hash('sha256', token, 'base64')
}
