import { z } from 'zod'
import { DirectoryRefusal } from '../../../core/ports/directory.ts'
import type { TenantControl } from '../../../core/ports/operator/tenant-control.ts'
import type { TenantQuotas } from '../../../core/ports/tenants.ts'
import type { Caller } from '../callers.ts'
import { confirmationSchema, roleSchema, type PageView } from '../directory/directory-schemas.ts'
import { addRecordRoutes, writeOptions, type DirectoryApi } from '../directory/record-routes.ts'

const quota = (what: string) => z.int().min(0).max(1_000_000_000).describe(`${what}; 0 sets no quota.`)
const role = z.enum(['viewer', 'operator'])

const quotasSchema = z.strictObject({
  sessionsMax: quota('Connected and offline sessions in the cluster'),
  usersMax: quota('Users in the directory'),
  retainedMax: quota('Retained messages'),
  publishesPerSecond: quota('Replaces limits.publishesPerSecond for each client'),
})

const tenantSchema = roleSchema.pick({ name: true, revision: true }).extend({
  ...quotasSchema.shape,
  deleting: z.boolean().describe('The tenant has been deleted, and some node may still have its data.'),
  sessions: z.number().describe('Sessions in the cluster, up to four seconds ago.'),
  retained: z.number().describe('Retained messages.'),
  tokens: z.array(z.object({ name: z.string(), role })),
})

const tokenPathSchema = z.object({ tenant: z.string(), name: z.string() })
const tokenSchema = confirmationSchema.extend({
  name: z.string(),
  token: z.string().optional().describe('The new token. It is not shown again.'),
})

export type TenantView = z.output<typeof tenantSchema>
export type TokenView = z.output<typeof tokenSchema>

const DEFAULTS = { sessionsMax: 0, usersMax: 0, retainedMax: 0, publishesPerSecond: 0, deleting: false }
const TOKEN_URL = '/api/v1/tenants/:tenant/tokens/:name'
const LEADER: Caller = { name: 'leader', role: 'operator', from: '', isWorker: true }

/** Adds the routes for tenants and their tokens. */
export function addTenantRoutes(api: DirectoryApi, { editor, census }: TenantControl): void {
  addRecordRoutes(api, {
    kind: 'tenants',
    unknownCode: 'TENANT_UNKNOWN',
    editor: {
      async put(name, quotas: TenantQuotas, options) {
        await assertMembersIsolate(api)
        return editor.put(name, quotas, options)
      },
      delete: (name, options) => editor.delete(name, options),
    },
    inputSchema: quotasSchema.partial(),
    viewSchema: tenantSchema,
    view: ({ tokens = [], ...tenant }, name) => ({
      ...DEFAULTS,
      ...tenant,
      ...census.usageOf(name),
      tokens: tokens.map(token => ({ name: token.name, role: token.role })),
    }),
  })

  const params = tokenPathSchema
  const options = writeOptions(params.extend({ role }), 'TENANT_UNKNOWN')
  const body = z.strictObject({ role: role.default('operator') })
  api.put(
    TOKEN_URL,
    'Create or replace an admin token that is limited to a tenant',
    { params, body, response: tokenSchema, ...options },
    async request => {
      const { tenant, name } = request.params
      const { head, secret } = await editor.putToken(tenant, name, request.body.role)
      return { ...(await api.confirm(head)), name, token: secret }
    },
  )
  api.delete(
    TOKEN_URL,
    'Revoke a token of a tenant',
    { params, response: tokenSchema, ...options },
    async ({ params: { tenant, name } }) => {
      const { head } = await editor.deleteToken(tenant, name)
      return { ...(await api.confirm(head)), name }
    },
  )
}

/** Guards the first tenant. Once it exists, a node without `auth.directory` cannot start. */
async function assertMembersIsolate({ control, askMember }: DirectoryApi): Promise<void> {
  const { cache } = control.directory
  if (!control.isEnabled || cache.names('tenants').some(name => !cache.get('tenants', name)?.deleting)) return
  const members = control.memberIds()
  const responses = await Promise.all(
    members.map(member => askMember(member, { url: '/api/v1/tenants', caller: LEADER })),
  )
  const isEnabled = responses.map(
    response => response?.status === 200 && (JSON.parse(response.body) as PageView).enabled,
  )
  const others = members.filter((_, index) => !isEnabled[index])
  if (others.length > 0)
    throw new DirectoryRefusal(
      'unsupported',
      `these members may not isolate tenants: ${others.join(', ')}; check that they respond, and run with auth.directory`,
    )
}
