/** The routes that every kind of directory record has: list, show, replace, update and delete. */
import type { FastifyInstance, RouteShorthandOptions } from 'fastify'
import { z } from 'zod'
import { batches } from '../../../core/collections/batches.ts'
import {
  DirectoryRefusal,
  type DirectoryHead,
  type RecordKind,
  type StoredRecord,
} from '../../../core/ports/directory.ts'
import type { UserControl } from '../../../core/ports/operator/users.ts'
import type { RecordEditor, Written } from '../../../core/ports/operator/record-editor.ts'
import type { AdminErrorCode } from '../error-codes.ts'
import { routeSpec, sendError } from '../route-schemas.ts'
import {
  conditionSchema,
  nameSchema,
  pageQuerySchema,
  pageSchema,
  writtenSchema,
  type Confirmation,
  type PageQuery,
  type PageView,
  type WrittenView,
} from './directory-schemas.ts'

export interface DirectoryApi {
  readonly control: UserControl
  nodeId(): string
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

type Named = z.output<typeof nameSchema>
type Condition = z.output<typeof conditionSchema>

const PAGE_BYTES_MAX = 512 * 1024
/** Audited besides the fields of a record's view. */
const AUDITED_FIELDS = [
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
  app: FastifyInstance,
  api: DirectoryApi,
  { kind, unknownCode, editor, inputSchema, viewSchema, view }: RecordRoutes<Kind, Input>,
): void {
  const noun = kind.slice(0, -1)
  const url = `/api/v1/${kind}/:name`
  const params = nameSchema
  const writeSpec = (summary: string, request: Parameters<typeof routeSpec>[2]) => ({
    ...routeSpec(summary, { 200: writtenSchema }, { params, ...request }),
    ...writeOptions(viewSchema, unknownCode),
  })
  const confirmed = async (name: string, { head, secret }: Written): Promise<WrittenView> => ({
    ...(await api.confirm(head)),
    name,
    revision: head?.sequence ?? 0,
    secret,
  })

  const listSchema = pageSchema.extend({ [kind]: z.array(viewSchema) })
  app.get<{ Querystring: PageQuery }>(
    `/api/v1/${kind}`,
    routeSpec(`List the ${kind} by name`, { 200: listSchema }, { querystring: pageQuerySchema }),
    ({ query }) => pageOf(api, kind, query, view),
  )
  app.get<{ Params: Named }>(
    url,
    routeSpec(`Show a ${noun}`, { 200: viewSchema }, { params }),
    ({ params: { name } }, reply) => {
      const record = api.control.directory.cache.get(kind, name)
      if (record === undefined)
        return sendError(reply, unknownCode, `there is no ${noun} ${JSON.stringify(name)}`)
      return { name, ...view(record, name) }
    },
  )
  for (const isPatch of [false, true]) {
    const summary = isPatch ? `Change the given fields of a ${noun}` : `Create or replace a ${noun}`
    app[isPatch ? 'patch' : 'put']<{ Params: Named; Body: Condition }>(
      url,
      writeSpec(summary, { body: inputSchema.extend(conditionSchema.shape) }),
      async ({ params: { name }, body: { revision, ...input } }) =>
        confirmed(name, await editor.put(name, input as Input, { revision, isPatch })),
    )
  }
  app.delete<{ Params: Named; Querystring: Condition }>(
    url,
    writeSpec(`Delete a ${noun}`, { querystring: conditionSchema }),
    async ({ params: { name }, query }) => confirmed(name, await editor.delete(name, query)),
  )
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
