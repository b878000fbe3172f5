import { z } from 'zod'
import { fullName, localName } from '../../../core/directory/tenant-names.ts'
import { directoryLimits, type RecordKind } from '../../../core/ports/directory.ts'
import { responderSchema } from './common-schemas.ts'
import { operation, type Fields, type TenantMapping } from './operation.ts'

const name = z.string()
const revision = z.int().min(0).describe('The sequence number of the write that last changed the record.')
const acl = z.array(z.looseObject({})).describe('ACL rules. The first matching rule decides.')
const passwordHash = z.string().optional()

const userFields = z.strictObject({
  roles: z.array(z.string()),
  acl,
  clientIds: z
    .array(z.string())
    .describe('Allowed client ids, with `${username}` and a final `*`. An empty list allows all.'),
  superuser: z.boolean().describe('Bypasses all ACLs.'),
  disabled: z.boolean(),
})

const nameSchema = z.object({ name })

const conditionSchema = z.strictObject({
  revision: revision
    .optional()
    .describe('Write only if the record has this revision; 0 if it must not exist.'),
})

const deletionSchema = conditionSchema.extend({
  force: z.boolean().optional().describe('Delete a user or tenant although other objects refer to it.'),
})

const pageQuerySchema = z.strictObject({
  prefix: z.string().optional().describe('Only names that begin with this text.'),
  next: z.string().optional().describe('The `next` of the previous page.'),
  limit: z.int().min(1).max(directoryLimits.requestRecords).default(100),
})

const pageSchema = z.object({
  nodeId: responderSchema,
  enabled: z.boolean().describe('The value of `auth.directory` on this node.'),
  total: z.number().describe('Matching records on all pages.'),
  next: z.string().nullable().describe('Null on the last page.'),
})

const confirmationSchema = z.object({
  nodeId: responderSchema,
  enabled: pageSchema.shape.enabled,
  pending: z.array(z.string()).describe('Members that did not confirm the change within two seconds.'),
})

const directorySchema = z.object({
  tenants: z.boolean().describe('Whether this node enforces tenants.'),
  members: z
    .array(z.object({ nodeId: z.string(), sequence: z.number().nullable() }))
    .describe(
      'The number of the latest change that each member has applied; null if it did not respond. Empty if the directory is unused.',
    ),
})

const writtenSchema = confirmationSchema
  .extend({
    name,
    revision,
    secret: z.string().optional().describe('The generated secret. It is not shown again.'),
    references: z
      .array(z.string())
      .optional()
      .describe('After a deletion, or the creation of a tenant: the other objects that refer to the name.'),
  })
  .describe('The change is durable, and in effect on all members that are not pending.')

const userSchema = z.object({ name, revision, hasPassword: z.boolean(), ...userFields.shape })

const userInputSchema = userFields.partial().extend({
  password: z.string().min(1).max(65_535).optional(),
  passwordHash,
  generate: z.boolean().optional().describe('Use a random secret as the password.'),
})

const roleSchema = z.object({ name, revision, acl })

const hashedUsers = z.array(userFields.partial().extend({ name, passwordHash }))

const batchSchema = z.strictObject({
  users: hashedUsers.max(directoryLimits.requestRecords),
  overwrite: z.boolean().default(false).describe('Replace existing users instead of skipping them.'),
})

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
export type PageQuery = z.output<typeof pageQuerySchema>
export type DirectoryView = z.output<typeof directorySchema>
export type PageView = z.output<typeof pageSchema>
export type Confirmation = z.output<typeof confirmationSchema>
export type WrittenView = z.output<typeof writtenSchema>
export type UserView = z.output<typeof userSchema>
export type RoleView = z.output<typeof roleSchema>

const recordMapping: TenantMapping = {
  names: { name: fullName, roles: fullName, prefix: fullName, next: fullName },
  others: ['limit', 'revision', 'force', 'password', 'generate', 'acl', 'clientIds', 'superuser', 'disabled'],
  response: { name: localName, roles: localName, next: localName },
}

/** Audited besides the fields of a record's view. */
const AUDITED_OPTIONS = ['force', 'generate', 'users', 'overwrite']
const AUDITED_ACL_FIELDS = ['permission', 'action', 'topic', 'topics', 'qos', 'retain']

/** The timeout is longer than a node waits for the coordination store and for the members' confirmations. */
function writeOf(view: z.ZodObject) {
  const auditedFields = [...Object.keys(view.shape), ...AUDITED_OPTIONS, ...AUDITED_ACL_FIELDS]
  return { scope: 'cluster', auditedFields, timeoutMs: 30_000 } as const
}

/** Declares the operations that every kind of record has. */
function recordOperations(kind: RecordKind, input: z.ZodObject, view: z.ZodObject, tenant?: TenantMapping) {
  const noun = kind.slice(0, -1)
  const path = `/api/v1/${kind}/:name` as const
  const write = { ...writeOf(view), tenant, params: nameSchema, response: writtenSchema }
  const body = input.extend(conditionSchema.shape) as z.ZodType<z.output<typeof conditionSchema>, Fields>
  return {
    list: operation(`GET /api/v1/${kind}`, {
      summary: `List the ${kind} by name`,
      scope: 'member',
      tenant: tenant && { ...tenant, defaults: { prefix: '' } },
      query: pageQuerySchema,
      response: pageSchema.extend({ [kind]: z.array(view) }) as z.ZodType as typeof pageSchema,
    }),
    show: operation(`GET ${path}`, {
      summary: `Show a ${noun}`,
      scope: 'member',
      tenant,
      params: nameSchema,
      response: view,
    }),
    put: operation(`PUT ${path}`, { summary: `Create or replace a ${noun}`, ...write, body }),
    patch: operation(`PATCH ${path}`, { summary: `Change the given fields of a ${noun}`, ...write, body }),
    delete: operation(`DELETE ${path}`, {
      summary: `Delete a ${noun}`,
      ...write,
      query: kind === 'roles' ? (conditionSchema as typeof deletionSchema) : deletionSchema,
    }),
  }
}

export const recordOps = {
  users: recordOperations('users', userInputSchema, userSchema, recordMapping),
  roles: recordOperations('roles', z.strictObject({ acl }), roleSchema, recordMapping),
  tenants: recordOperations('tenants', quotasSchema.partial(), tenantSchema),
}

export type EditableKind = keyof typeof recordOps

const token = { ...writeOf(tokenPathSchema.extend({ role })), params: tokenPathSchema, response: tokenSchema }

export const directoryOps = {
  show: operation('GET /api/v1/directory', {
    summary: 'Show the state of the directory on each member',
    scope: 'cluster',
    response: directorySchema,
  }),
  putUsers: operation('POST /api/v1/users', {
    summary: 'Write a batch of users; if one is invalid, none is written',
    ...writeOf(userSchema),
    body: batchSchema,
    response: confirmationSchema.extend({ written: z.number(), skipped: z.number() }),
  }),
  exportUsers: operation('POST /api/v1/directory/export', {
    summary: 'List the users with their password hashes',
    scope: 'member',
    query: pageQuerySchema,
    response: pageSchema.extend({ users: hashedUsers }),
  }),
  refreshUser: operation('POST /api/v1/users/:name/refresh', {
    summary: 'Make all members reread a user from PostgreSQL',
    scope: 'cluster',
    params: nameSchema,
    response: confirmationSchema,
  }),
  putToken: operation('PUT /api/v1/tenants/:tenant/tokens/:name', {
    summary: 'Create or replace an admin token that is limited to a tenant',
    ...token,
    body: z.strictObject({ role: role.default('operator') }),
  }),
  deleteToken: operation('DELETE /api/v1/tenants/:tenant/tokens/:name', {
    summary: 'Revoke a token of a tenant',
    ...token,
  }),
}
