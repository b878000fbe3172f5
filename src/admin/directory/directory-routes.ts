import { setTimeout as delay } from 'node:timers/promises'
import type { DirectoryHead } from '../../../core/ports/directory.ts'
import type { UserControl } from '../../../core/ports/operator/users.ts'
import type { Caller } from '../callers.ts'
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
  type DirectoryView,
} from './directory-schemas.ts'
import { addRecordRoutes, pageOf, writeOptions, type DirectoryApi } from './record-routes.ts'
import { addTenantRoutes } from '../tenants/tenant-routes.ts'
import type { AdminApi } from '../admin-api.ts'

/** A message from the member that handles an admin request to all members. */
interface Notice {
  readonly head?: DirectoryHead | undefined
  /** A user to reread from PostgreSQL. */
  readonly refresh?: string
}

const NOTICE_URL = '/api/v1/directory/notice'
const CONFIRM_TIMEOUT_MS = 2000
/** No HTTP client can obtain `isWorker`, so it proves that a member sent the notice. */
const MEMBER: Caller = { name: 'directory', role: 'operator', from: '', isWorker: true }
const USER_DEFAULTS = { roles: [], acl: [], clientIds: [], superuser: false, disabled: false }

/** Adds the routes for users, roles and tenants. */
export function addDirectoryRoutes(admin: AdminApi, control: UserControl): void {
  const broadcast = (body: Notice): Promise<DirectoryView['members']> => {
    const late = delay(CONFIRM_TIMEOUT_MS, undefined, { ref: false })
    const request = { method: 'POST', url: NOTICE_URL, body, caller: MEMBER }
    return Promise.all(
      control.memberIds().map(async member => {
        const response = await Promise.race([admin.askMember(member, request), late])
        return { nodeId: member, sequence: response?.status === 200 ? Number(response.body) : null }
      }),
    )
  }
  const notify = async (body: Notice): Promise<Confirmation> => {
    const pending = (await broadcast(body)).flatMap(member => (member.sequence === null ? member.nodeId : []))
    return { nodeId: admin.nodeId(), enabled: control.isEnabled, pending }
  }
  // The sender has audited the request that caused the notice.
  admin.server.post<{ Body: Notice }>(
    NOTICE_URL,
    { config: { isReadOnly: true } },
    async ({ caller, body }, reply) => {
      if (caller?.isWorker !== true) return sendError(reply, 'FORBIDDEN', 'only members may use this route')
      if (body.head !== undefined) await control.directory.receive(body.head)
      if (body.refresh !== undefined) await control.refresh?.(body.refresh)
      return control.directory.cache.sequence
    },
  )
  admin.get(
    '/api/v1/directory',
    'Show the state of the directory on each member',
    { response: directorySchema },
    async () => ({
      tenants: control.tenants.isEnforced(),
      members: control.isEnabled || control.directory.cache.sequence > 0 ? await broadcast({}) : [],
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
      control.refresh === undefined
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
