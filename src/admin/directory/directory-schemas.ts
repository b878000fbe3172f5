import { z } from 'zod'
import { directoryLimits } from '../../../core/ports/directory.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'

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

export const nameSchema = z.object({ name })

export const conditionSchema = z.strictObject({
  revision: revision
    .optional()
    .describe('Write only if the record has this revision; 0 if it must not exist.'),
})

export const deletionSchema = conditionSchema.extend({
  force: z.boolean().optional().describe('Delete a user or tenant although other objects refer to it.'),
})

export const pageQuerySchema = z.strictObject({
  prefix: z.string().optional().describe('Only names that begin with this text.'),
  next: z.string().optional().describe('The `next` of the previous page.'),
  limit: z.int().min(1).max(directoryLimits.requestRecords).default(100),
})

export const pageSchema = z.object({
  nodeId: responderSchema,
  enabled: z.boolean().describe('The value of `auth.directory` on this node.'),
  total: z.number().describe('Matching records on all pages.'),
  next: z.string().nullable().describe('Null on the last page.'),
})

export const confirmationSchema = z.object({
  nodeId: responderSchema,
  enabled: pageSchema.shape.enabled,
  pending: z.array(z.string()).describe('Members that did not confirm the change within two seconds.'),
})

export const directorySchema = z.object({
  tenants: z.boolean().describe('Whether this node enforces tenants.'),
  members: z
    .array(z.object({ nodeId: z.string(), sequence: z.number().nullable() }))
    .describe(
      'The number of the latest change that each member has applied; null if it did not respond. Empty if the directory is unused.',
    ),
})

export const writtenSchema = confirmationSchema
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

export const userSchema = z.object({ name, revision, hasPassword: z.boolean(), ...userFields.shape })

export const userInputSchema = userFields.partial().extend({
  password: z.string().min(1).max(65_535).optional(),
  passwordHash,
  generate: z.boolean().optional().describe('Use a random secret as the password.'),
})

export const roleSchema = z.object({ name, revision, acl })
export const roleInputSchema = z.strictObject({ acl })

const hashedUsers = z.array(userFields.partial().extend({ name, passwordHash }))

export const batchSchema = z.strictObject({
  users: hashedUsers.max(directoryLimits.requestRecords),
  overwrite: z.boolean().default(false).describe('Replace existing users instead of skipping them.'),
})

export const batchWrittenSchema = confirmationSchema.extend({ written: z.number(), skipped: z.number() })
export const exportSchema = pageSchema.extend({ users: hashedUsers })

export type PageQuery = z.output<typeof pageQuerySchema>
export type DirectoryView = z.output<typeof directorySchema>
export type PageView = z.output<typeof pageSchema>
export type Confirmation = z.output<typeof confirmationSchema>
export type WrittenView = z.output<typeof writtenSchema>
export type UserView = z.output<typeof userSchema>
export type RoleView = z.output<typeof roleSchema>
