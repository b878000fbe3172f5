/** Validates and writes an operator's changes to tenants and their tokens. */
import { DirectoryRefusal, type Directory } from '../../../core/ports/directory.ts'
import type { TenantEditing } from '../../../core/ports/operator/tenant-control.ts'
import type { WriteOptions, Written } from '../../../core/ports/operator/record-editor.ts'
import type { TenantQuotas, TenantRecord, TenantToken } from '../../../core/ports/tenants.ts'
import { isTenantName } from '../../../core/directory/tenant-names.ts'
import { recordToPatch } from '../directory/record-editors.ts'
import { generateToken, type DirectoryTenants } from './directory-tenants.ts'

const TOKENS_MAX = 50
const TOKEN_NAME = /^[A-Za-z0-9][\w.-]{0,63}$/
const EXISTING = { isPatch: true }

export class TenantEditor implements TenantEditing {
  readonly #directory: Directory
  readonly #tenants: DirectoryTenants

  constructor(directory: Directory, tenants: DirectoryTenants) {
    this.#directory = directory
    this.#tenants = tenants
  }

  async put(name: string, quotas: TenantQuotas, options: WriteOptions): Promise<Written> {
    if (!isTenantName(name)) throw new DirectoryRefusal('invalid', 'a tenant name has 1–32 of a-z 0-9 -')
    if (!this.#tenants.isEnforced)
      throw new DirectoryRefusal(
        'unsupported',
        'tenants are off; start all nodes with auth.directory and auth.tenants',
      )
    return await this.#change(name, options, current => {
      const record = { ...(options.isPatch === true ? current : { tokens: current.tokens }), ...quotas }
      return Object.fromEntries(Object.entries(record).filter(([, value]) => value !== 0))
    })
  }

  delete(name: string, options: WriteOptions): Promise<Written> {
    return this.#change(name, { ...options, ...EXISTING }, () => ({ deleting: true }))
  }

  async putToken(tenant: string, name: string, role: TenantToken['role']): Promise<Written> {
    if (!TOKEN_NAME.test(name))
      throw new DirectoryRefusal(
        'invalid',
        'a token name has 1–64 of A-Z a-z 0-9 . _ -, a letter or digit first',
      )
    const { secret, hash } = generateToken(tenant)
    const { head } = await this.#change(tenant, EXISTING, ({ tokens = [], ...quotas }) => {
      const others = tokens.filter(token => token.name !== name)
      if (others.length >= TOKENS_MAX)
        throw new DirectoryRefusal('full', `a tenant has at most ${TOKENS_MAX} tokens; delete one first`)
      return { ...quotas, tokens: [...others, { name, role, hash }] }
    })
    return { head, secret }
  }

  deleteToken(tenant: string, name: string): Promise<Written> {
    return this.#change(tenant, EXISTING, ({ tokens = [], ...quotas }) => {
      const others = tokens.filter(token => token.name !== name)
      if (others.length === tokens.length)
        throw new DirectoryRefusal('unknown', `the tenant has no token ${JSON.stringify(name)}`)
      return { ...quotas, tokens: others }
    })
  }

  async #change(
    name: string,
    options: WriteOptions,
    change: (current: TenantRecord) => TenantRecord,
  ): Promise<Written> {
    const head = await this.#directory.write(() => {
      recordToPatch(this.#directory, 'tenants', name, options)
      const record = change(this.#tenants.active.get(name) ?? {})
      if (this.#tenants.deleting.has(name) && record.deleting !== true)
        throw new DirectoryRefusal(
          'conflict',
          `the tenant ${name} is being deleted; its name is reserved until every node, offline ones included, has removed its data`,
        )
      return [{ kind: 'tenants', name, record }]
    })
    return { head }
  }
}
