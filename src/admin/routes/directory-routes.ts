/** Users, roles and tenants. */
import { batches } from '../../../core/collections/batches.ts'
import { DirectoryRefusal, type StoredRecord } from '../../../core/ports/directory.ts'
import type { RecordEditor, Written } from '../../../core/ports/operator/record-editor.ts'
import type { DirectoryNotice, NameReference, UserControl } from '../../../core/ports/operator/users.ts'
import { directoryOps, recordOps, type EditableKind, type PageQuery } from '../../schemas/admin/directory.ts'
import type { AdminApi, Handler, NodePorts } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import type { AskMembers } from '../ask-members.ts'
import type { Caller } from '../callers.ts'

const REFERENCES_LISTED_MAX = 50
const PAGE_BYTES_MAX = 512 * 1024
const USER_DEFAULTS = { roles: [], acl: [], clientIds: [], superuser: false, disabled: false }
const TENANT_DEFAULTS = {
  sessionsMax: 0,
  usersMax: 0,
  retainedMax: 0,
  publishesPerSecond: 0,
  deleting: false,
}
const LEADER: Caller = { name: 'leader', role: 'operator', from: '', isWorker: true }
const UNKNOWN = { users: 'USER_UNKNOWN', roles: 'ROLE_UNKNOWN', tenants: 'TENANT_UNKNOWN' } as const
const REFUSALS = {
  invalid: 'BAD_REQUEST',
  conflict: 'DIRECTORY_CONFLICT',
  full: 'DIRECTORY_FULL',
  unsupported: 'DIRECTORY_UNSUPPORTED',
} as const

type RecordView<Kind extends EditableKind> = (record: StoredRecord<Kind>, name: string) => object

export function addDirectoryRoutes(api: AdminApi, { users: control }: NodePorts): void {
  if (control === undefined) return
  const { editor, census } = control.tenants
  // The broker serves these paths to members. Only the requests of HTTP clients arrive here.
  for (const url of ['/api/v1/directory/notice', '/api/v1/directory/census'])
    api.server.post(url, { config: { role: 'viewer' } }, () =>
      refuse('FORBIDDEN', 'only members may use this route'),
    )
  addRecordRoutes(api, control, 'users', control.users, ({ passwordHash, ...user }) => ({
    ...USER_DEFAULTS,
    ...user,
    hasPassword: passwordHash !== undefined,
  }))
  addRecordRoutes(api, control, 'roles', control.roles, role => role)
  addRecordRoutes(api, control, 'tenants', editor, ({ tokens = [], ...tenant }, name) => ({
    ...TENANT_DEFAULTS,
    ...tenant,
    ...census.usageOf(name),
    tokens: tokens.map(token => ({ name: token.name, role: token.role })),
  }))
  api.serve(directoryOps, {
    show: async () => ({
      tenants: control.tenants.isEnforced(),
      members: control.isEnabled || control.directory.cache.sequence > 0 ? await control.notify({}) : [],
    }),
    async putUsers({ users, overwrite }) {
      const { head, written } = await edit('users', () => control.users.putAll(users, overwrite))
      return { ...(await confirm(control, { head })), written, skipped: users.length - written }
    },
    exportUsers(query) {
      const { records, ...page } = pageOf(control, 'users', query, user => user)
      return { ...page, users: records }
    },
    refreshUser({ name }) {
      if (!control.hasPostgres)
        refuse('BAD_REQUEST', 'this node has no auth.postgres; users in the directory need no refresh')
      return confirm(control, { refresh: name })
    },
    async putToken({ tenant, name, role }) {
      const { head, secret } = await edit('tenants', () => editor.putToken(tenant, name, role))
      return { ...(await confirm(control, { head })), name, token: secret }
    },
    async deleteToken({ tenant, name }) {
      const { head } = await edit('tenants', () => editor.deleteToken(tenant, name))
      return { ...(await confirm(control, { head })), name }
    },
  })
}

function addRecordRoutes<Kind extends EditableKind>(
  api: AdminApi,
  control: UserControl,
  kind: Kind,
  editor: RecordEditor<object>,
  view: RecordView<Kind>,
): void {
  const find = (name: string) => control.directory.cache.get(kind, name)
  const confirmed = async (
    name: string,
    { head, secret }: Written,
    references: readonly NameReference[],
  ) => ({
    ...(await confirm(control, { head })),
    name,
    revision: head?.sequence ?? 0,
    secret,
    references: references.length === 0 ? undefined : listed(references),
  })
  const put =
    (isPatch: boolean): Handler<typeof recordOps.users.put> =>
    async ({ name, revision, ...input }, { ask }) => {
      const isNewTenant = kind === 'tenants' && find(name) === undefined
      if (kind === 'tenants') await assertMembersIsolate(control, ask)
      const written = await edit(kind, () => editor.put(name, input, { revision, isPatch }))
      const references = isNewTenant ? await control.referencesTo(kind, name) : []
      const blocking = references.filter(({ blocksDeletion }) => blocksDeletion)
      return confirmed(name, written, blocking)
    }
  api.serve<typeof recordOps.users>(recordOps[kind], {
    list(query) {
      const { records, ...page } = pageOf(control, kind, query, view)
      return { ...page, [kind]: records }
    },
    show({ name }) {
      const record =
        find(name) ?? refuse(UNKNOWN[kind], `there is no ${kind.slice(0, -1)} ${JSON.stringify(name)}`)
      return { name, ...view(record, name) }
    },
    put: put(false),
    patch: put(true),
    async delete({ name, revision, force }) {
      const references = await control.referencesTo(kind, name)
      if (force !== true && find(name) !== undefined) assertDeletable(kind, name, references)
      return confirmed(name, await edit(kind, () => editor.delete(name, { revision })), references)
    },
  })
}

/** Turns a `DirectoryRefusal` into its error response. */
async function edit<T>(kind: EditableKind, write: () => Promise<T>): Promise<T> {
  try {
    return await write()
  } catch (error) {
    if (!(error instanceof DirectoryRefusal)) throw error
    refuse(error.reason === 'unknown' ? UNKNOWN[kind] : REFUSALS[error.reason], error.message)
  }
}

/** Sends the notice to all members, and waits until they have put it into effect. */
async function confirm(control: UserControl, notice: DirectoryNotice) {
  const pending = (await control.notify(notice)).filter(({ sequence }) => sequence === null)
  return { enabled: control.isEnabled, pending: pending.map(({ nodeId }) => nodeId) }
}

/** Guards the first tenant. Once it exists, a node without `auth.directory` cannot start. */
async function assertMembersIsolate(control: UserControl, ask: AskMembers): Promise<void> {
  const { cache } = control.directory
  if (!control.isEnabled || cache.names('tenants').some(name => !cache.get('tenants', name)?.deleting)) return
  const { each } = await ask(recordOps.tenants.list, {}, control.memberIds(), LEADER)
  const others = each.filter(({ view }) => view?.enabled !== true).map(({ nodeId }) => nodeId)
  if (others.length > 0)
    refuse(
      'DIRECTORY_UNSUPPORTED',
      `these members may not isolate tenants: ${others.join(', ')}; check that they respond, and run with auth.directory`,
    )
}

function assertDeletable(kind: EditableKind, name: string, references: readonly NameReference[]): void {
  const blocking = listed(references.filter(({ blocksDeletion }) => blocksDeletion)).join(', ')
  if (blocking === '') return
  const fault =
    kind === 'users'
      ? `the user ${JSON.stringify(name)} could still log in with ${blocking}; remove it there first, lock the user out with grapevine users update --disable`
      : `these refer to the tenant ${name}, and would apply to the next tenant of that name: ${blocking}; change or delete them first`
  refuse('DIRECTORY_CONFLICT', `nothing was deleted: ${fault}, or use --force (force=true)`)
}

function listed(references: readonly NameReference[]): string[] {
  const shown = references.slice(0, REFERENCES_LISTED_MAX).map(({ description }) => description)
  return shown.length < references.length ? [...shown, `${references.length - shown.length} more`] : shown
}

function pageOf<Kind extends EditableKind>(
  { directory, isEnabled }: UserControl,
  kind: Kind,
  { prefix = '', next = '', limit }: PageQuery,
  view: RecordView<Kind>,
) {
  const matching = directory.cache.names(kind).filter(name => name.startsWith(prefix))
  const remaining = matching.filter(name => name >= next)
  const views = remaining.slice(0, limit).flatMap(name => {
    const record = directory.cache.get(kind, name)
    return record === undefined ? [] : [{ name, ...view(record, name) }]
  })
  const [records = []] = batches(views, limit, PAGE_BYTES_MAX)
  return { enabled: isEnabled, total: matching.length, next: remaining[records.length], records }
}
