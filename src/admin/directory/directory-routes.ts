import type { DirectoryNotice, UserControl } from '../../../core/ports/operator/users.ts'
import { sendError } from '../route-schemas.ts'
import {
  batchSchema,
  batchWrittenSchema,
  confirmationSchema,
  directorySchema,
  exportSchema,
  nameSchema,
  pageQuerySchema,
  roleInputSchema,
  roleSchema,
  userInputSchema,
  userSchema,
  type Confirmation,
} from './directory-schemas.ts'
import { addRecordRoutes, pageOf, writeOptions, type DirectoryApi } from './record-routes.ts'
import { addTenantRoutes } from '../tenants/tenant-routes.ts'
import type { AdminApi } from '../admin-api.ts'

const USER_DEFAULTS = { roles: [], acl: [], clientIds: [], superuser: false, disabled: false }

/** Adds the routes for users, roles and tenants. */
export function addDirectoryRoutes(admin: AdminApi, control: UserControl): void {
  const notify = async (body: DirectoryNotice): Promise<Confirmation> => {
    const pending = (await control.notify(body)).flatMap(member =>
      member.sequence === null ? member.nodeId : [],
    )
    return { nodeId: admin.nodeId(), enabled: control.isEnabled, pending }
  }
  // The broker serves these paths to members. Only the requests of HTTP clients arrive here.
  for (const url of ['/api/v1/directory/notice', '/api/v1/directory/census'])
    admin.server.post(url, { config: { isReadOnly: true } }, (_request, reply) =>
      sendError(reply, 'FORBIDDEN', 'only members may use this route'),
    )
  admin.get(
    '/api/v1/directory',
    'Show the state of the directory on each member',
    { response: directorySchema },
    async () => ({
      tenants: control.tenants.isEnforced(),
      members: control.isEnabled || control.directory.cache.sequence > 0 ? await control.notify({}) : [],
    }),
  )

  const api: DirectoryApi = { ...admin, control, confirm: head => notify({ head }) }
  addRecordRoutes(api, {
    kind: 'users',
    unknownCode: 'USER_UNKNOWN',
    editor: control.users,
    inputSchema: userInputSchema,
    viewSchema: userSchema,
    view: ({ passwordHash, ...user }) => ({
      ...USER_DEFAULTS,
      ...user,
      hasPassword: passwordHash !== undefined,
    }),
  })
  addBulkRoutes(api)
  addTenantRoutes(api, control.tenants)
  api.post(
    '/api/v1/users/:name/refresh',
    'Make all members reread a user from PostgreSQL',
    { params: nameSchema, response: confirmationSchema },
    async ({ params }, reply) =>
      !control.hasPostgres
        ? sendError(
            reply,
            'BAD_REQUEST',
            'this node has no auth.postgres; users in the directory need no refresh',
          )
        : notify({ refresh: params.name }),
  )
  addRecordRoutes(api, {
    kind: 'roles',
    unknownCode: 'ROLE_UNKNOWN',
    editor: control.roles,
    inputSchema: roleInputSchema,
    viewSchema: roleSchema,
    view: role => role,
  })
}

function addBulkRoutes(api: DirectoryApi): void {
  api.post(
    '/api/v1/users',
    'Write a batch of users; if one is invalid, none is written',
    { body: batchSchema, response: batchWrittenSchema, ...writeOptions(userSchema, 'USER_UNKNOWN') },
    async ({ body: { users, overwrite } }) => {
      const { head, written } = await api.control.users.putAll(users, overwrite)
      return { ...(await api.confirm(head)), written, skipped: users.length - written }
    },
  )
  api.post(
    '/api/v1/directory/export',
    'List the users with their password hashes',
    { query: pageQuerySchema, response: exportSchema },
    ({ query }) => pageOf(api, 'users', query, user => user),
  )
}
