/** An admin operation is declared once. The server, the OpenAPI document, requests between members and the CLI all use that value. */
import { z } from 'zod'

export type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
export type Fields = Readonly<Record<string, unknown>>

/**
 * The members that take part in an operation. Each worker of a node is a member.
 *
 * - `member`: only the one that receives the request, with its own state or the state that all members share.
 * - `node`: every worker of the node runs the handler, and their responses are merged.
 * - `cluster`: the handler asks other members, and merges their responses.
 * - `owner`: the handler forwards the request to the owner of a session.
 */
export type Scope = 'member' | 'node' | 'cluster' | 'owner'

/** The responses of a node's workers, that of the first worker first. */
export type WorkerViews<View> = readonly [View, ...View[]]

interface Merging<Input, View> {
  /** `silent` names the workers that failed or timed out. */
  readonly merge: (views: WorkerViews<View>, unresponsive: string[], input: Input) => View
  /** Returns the input for one of `count` workers. Default: the input of the request. */
  readonly divide?: (input: Input, count: number) => Input
}

interface TextMerging {
  /** `texts` is indexed by worker, with undefined for a worker that did not respond. */
  readonly mergeText: (texts: readonly (string | undefined)[]) => string
}

/** Returns undefined for a name outside the tenant. */
type NameMapper = (tenant: string, text: string) => string | undefined

/** The input that a tenant token may use, and the mapping of names. Any other field is refused. */
export interface TenantMapping {
  /** The fields that hold names, with their mappings to full names. */
  readonly names: Readonly<Record<string, NameMapper>>
  /** The fields that pass unchanged. */
  readonly others: readonly string[]
  /** Fields that are always sent, because they confine a listing. */
  readonly defaults?: Fields
  /** The fields of the response that hold names, at any depth, with their mappings to local names. */
  readonly response: Readonly<Record<string, NameMapper>>
}

interface Declaration<S, Params = z.ZodType, Query = z.ZodType, Body = z.ZodType, Response = z.ZodType> {
  readonly summary: string
  readonly scope: S
  readonly params?: Params
  readonly query?: Query
  readonly body?: Body
  readonly response?: Response
  /** The HTTP statuses with which `response` is sent; the first is the default. Default: 200. */
  readonly statuses?: readonly number[]
  /** For a paginated listing: the field of the response that has the items. */
  readonly items?: string
  /** The least role that a token needs; `operator` requests are audited. Default: `viewer` for GET, otherwise `operator`. */
  readonly role?: 'none' | 'viewer' | 'operator'
  /** Without a mapping, tenant tokens are refused. A function may return the reason for a refusal. */
  readonly tenant?: TenantMapping | ((input: Fields) => TenantMapping | string) | undefined
  /** For an operation that receives secrets: the only fields that are logged, so that a misspelt field leaks nothing either. */
  readonly auditedFields?: string[]
  readonly bodyBytesMax?: number
  /** How long the CLI waits for the response. Default: five seconds. */
  readonly timeoutMs?: number
}

export interface Operation<Input = object, View = unknown, Parsed = object, S = Scope>
  extends Declaration<S>, Partial<Merging<Fields, object> & TextMerging> {
  readonly method: Method
  readonly path: string
  readonly role: NonNullable<Declaration<S>['role']>
  /** Never set; it carries the types. */
  readonly types?: { readonly input: Input; readonly parsed: Parsed; readonly view: View }
}

/** The path parameters and the query or body, in one object. */
export type InputOf<Op extends Operation> = NonNullable<Op['types']>['input']
/** The input after validation, with its defaults. */
export type ParsedInputOf<Op extends Operation> = NonNullable<Op['types']>['parsed']
export type ViewOf<Op extends Operation> = NonNullable<Op['types']>['view']

/** A JSON type made read-only, with `Absent` in the place of null. The server sends a missing nullable field as null. */
export type Plain<T, Absent = undefined> = T extends null
  ? Absent
  : T extends object
    ? { readonly [Key in keyof T]: Plain<T[Key], Absent> }
    : T

type Schema = z.ZodType<object, object>

export function operation<
  S extends Scope,
  P extends Schema,
  Q extends Schema,
  B extends Schema,
  R extends z.ZodType,
>(
  route: `${Method} /${string}`,
  declaration: Declaration<S, P, Q, B, R> &
    ({ scope: Exclude<Scope, 'node'> } | Merging<z.output<Q>, z.output<R>> | TextMerging | { items: string }),
): Operation<
  Plain<z.input<P> & z.input<Q> & z.input<B>, null>,
  z.output<R>,
  z.output<P> & z.output<Q> & z.output<B>,
  S
> {
  const [method, path] = route.split(' ') as [Method, string]
  return { method, path, role: method === 'GET' ? 'viewer' : 'operator', ...(declaration as Declaration<S>) }
}

/** Returns the top-level fields that every successful response has. */
export function requiredFields({ response }: Operation): string[] {
  if (!(response instanceof z.ZodObject)) return []
  const { shape } = response as z.ZodObject<z.ZodRawShape>
  return Object.keys(shape).filter(field => !(shape[field] instanceof z.ZodOptional))
}

export interface HttpRequest {
  readonly method: Method
  readonly url: string
  /** JSON text. */
  readonly body?: string
}

/** Divides the input between the path and the query or body. Undefined fields are left out. */
export function requestOf({ method, path, body }: Operation, input: object): HttpRequest {
  const fields = new Map(
    Object.entries(input as Record<string, string>).filter(([, value]) => value !== undefined),
  )
  const url = path.replace(/:(\w+)/g, (_, name: string) => {
    const value = fields.get(name) ?? ''
    fields.delete(name)
    return encodeURIComponent(value)
  })
  if (body !== undefined) return { method, url, body: JSON.stringify(Object.fromEntries(fields)) }
  return { method, url: fields.size === 0 ? url : `${url}?${new URLSearchParams([...fields])}` }
}
