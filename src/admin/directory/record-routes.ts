/** The routes that every kind of directory record has: list, show, replace, update and delete. */
import type { RouteShorthandOptions } from 'fastify'
import { z } from 'zod'
import { batches } from '../../../core/collections/batches.ts'
import {
  DirectoryRefusal,
  type DirectoryHead,
  type RecordKind,
  type StoredRecord,
} from '../../../core/ports/directory.ts'
import type { NameReference, UserControl } from '../../../core/ports/operator/users.ts'
import type { RecordEditor, Written } from '../../../core/ports/operator/record-editor.ts'
import type { AdminErrorCode } from '../error-codes.ts'
import { sendError } from '../route-schemas.ts'
import {
  conditionSchema,
  deletionSchema,
  nameSchema,
  pageQuerySchema,
  pageSchema,
  writtenSchema,
  type Confirmation,
  type PageQuery,
  type PageView,
  type WrittenView,
} from './directory-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

export interface DirectoryApi extends AdminApi {
  readonly control: UserControl
  /** Sends a write to all members, and waits until they have put it into effect. */
  confirm(head: DirectoryHead | undefined): Promise<Confirmation>
}

interface RecordRoutes<Kind extends RecordKind, Input> {
  readonly kind: Kind
  readonly unknownCode: AdminErrorCode
  readonly editor: RecordEditor<Input>
  readonly inputSchema: z.ZodObject
  /** A response has only the fields of this schema. */
  readonly viewSchema: z.ZodObject
  readonly view: (record: StoredRecord<Kind>, name: string) => object
}

const REFERENCES_LISTED_MAX = 50
const PAGE_BYTES_MAX = 512 * 1024
/** Audited besides the fields of a record's view. */
const AUDITED_FIELDS = [
  'force',
  'generate',
  'users',
  'overwrite',
  'permission',
  'action',
  'topic',
  'topics',
  'qos',
  'retain',
]

export function addRecordRoutes<Kind extends RecordKind, Input>(
  api: DirectoryApi,
  { kind, unknownCode, editor, inputSchema, viewSchema, view }: RecordRoutes<Kind, Input>,
): void {
  const noun = kind.slice(0, -1)
  const url = `/api/v1/${kind}/:name`
  const params = nameSchema
  const writeSpec = { params, response: writtenSchema, ...writeOptions(viewSchema, unknownCode) }
  const confirmed = async (
    name: string,
    { head, secret }: Written,
    references: readonly NameReference[],
  ): Promise<WrittenView> => ({
    ...(await api.confirm(head)),
    name,
    revision: head?.sequence ?? 0,
    secret,
    references: references.length === 0 ? undefined : listed(references),
  })
  const exists = (name: string): boolean => api.control.directory.cache.get(kind, name) !== undefined

  const listSchema = pageSchema.extend({ [kind]: z.array(viewSchema) })
  api.get(
    `/api/v1/${kind}`,
    `List the ${kind} by name`,
    { query: pageQuerySchema, response: listSchema },
    ({ query }) => pageOf(api, kind, query, view),
  )
  api.get(url, `Show a ${noun}`, { params, response: viewSchema }, ({ params: { name } }, reply) => {
    const record = api.control.directory.cache.get(kind, name)
    if (record === undefined)
      return sendError(reply, unknownCode, `there is no ${noun} ${JSON.stringify(name)}`)
    return { name, ...view(record, name) }
  })
  const body = inputSchema.extend(conditionSchema.shape) as z.ZodType<z.output<typeof conditionSchema>>
  for (const isPatch of [false, true]) {
    const summary = isPatch ? `Change the given fields of a ${noun}` : `Create or replace a ${noun}`
    api[isPatch ? 'patch' : 'put'](
      url,
      summary,
      { ...writeSpec, body },
      async ({ params: { name }, body: { revision, ...input } }) => {
        const isNewTenant = kind === 'tenants' && !exists(name)
        const written = await editor.put(name, input as Input, { revision, isPatch })
        const references = isNewTenant ? await api.control.referencesTo(kind, name) : []
        return confirmed(
          name,
          written,
          references.filter(({ blocksDeletion }) => blocksDeletion),
        )
      },
    )
  }
  api.delete(
    url,
    `Delete a ${noun}`,
    { ...writeSpec, query: kind === 'roles' ? (conditionSchema as typeof deletionSchema) : deletionSchema },
    async ({ params: { name }, query: { revision, force } }) => {
      const references = await api.control.referencesTo(kind, name)
      if (force !== true && exists(name)) assertDeletable(kind, name, references)
      return confirmed(name, await editor.delete(name, { revision }), references)
    },
  )
}

function assertDeletable(kind: RecordKind, name: string, references: readonly NameReference[]): void {
  const blocking = listed(references.filter(({ blocksDeletion }) => blocksDeletion)).join(', ')
  if (blocking === '') return
  const fault =
    kind === 'users'
      ? `the user ${JSON.stringify(name)} could still log in with ${blocking}; remove it there first, lock the user out with grapevine users update --disable`
      : `these refer to the tenant ${name}, and would apply to the next tenant of that name: ${blocking}; change or delete them first`
  throw new DirectoryRefusal('conflict', `nothing was deleted: ${fault}, or use --force (force=true)`)
}

function listed(references: readonly NameReference[]): string[] {
  const shown = references.slice(0, REFERENCES_LISTED_MAX).map(({ description }) => description)
  return shown.length < references.length ? [...shown, `${references.length - shown.length} more`] : shown
}

/** Returns the route options that keep secrets out of the audit log, and turn a `DirectoryRefusal` into its error response. */
export function writeOptions(
  viewSchema: z.ZodObject,
  unknown: AdminErrorCode,
): Pick<RouteShorthandOptions, 'config' | 'errorHandler'> {
  const codes = {
    unknown,
    invalid: 'BAD_REQUEST',
    conflict: 'DIRECTORY_CONFLICT',
    full: 'DIRECTORY_FULL',
    unsupported: 'DIRECTORY_UNSUPPORTED',
  } as const
  return {
    config: { auditedFields: [...Object.keys(viewSchema.shape), ...AUDITED_FIELDS] },
    errorHandler: (error: Error, _request, reply) => {
      if (!(error instanceof DirectoryRefusal)) throw error
      void sendError(reply, codes[error.reason], error.message)
    },
  }
}

/** Returns one page of records, in a field named after their kind. */
export function pageOf<Kind extends RecordKind>(
  api: DirectoryApi,
  kind: Kind,
  { prefix = '', next = '', limit }: PageQuery,
  view: (record: StoredRecord<Kind>, name: string) => object,
): PageView {
  const { directory, isEnabled } = api.control
  const matching = directory.cache.names(kind).filter(name => name.startsWith(prefix))
  const remaining = matching.filter(name => name >= next)
  const views = remaining.slice(0, limit).flatMap(name => {
    const record = directory.cache.get(kind, name)
    return record === undefined ? [] : [{ name, ...view(record, name) }]
  })
  const [page = []] = batches(views, limit, PAGE_BYTES_MAX)
  return {
    nodeId: api.nodeId(),
    enabled: isEnabled,
    total: matching.length,
    next: remaining[page.length] ?? null,
    [kind]: page,
  }
}
