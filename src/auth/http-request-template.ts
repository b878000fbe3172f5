/**
 * Builds a request to the service under `auth.http`. Each value is escaped for its position or else refused, so a client cannot
 * alter the request's structure.
 */

/** Maximum total length of the escaped values in the URL and headers. Servers commonly limit a URL or header to about 8 KiB. */
const HEAD_LENGTH_MAX = 8000

export const FORM_TYPE = 'application/x-www-form-urlencoded'

export interface RequestTemplate {
  readonly method: 'post' | 'get'
  readonly url: string
  /** Header templates, each as `<name>=<value>`. */
  readonly headers: readonly string[]
  /** The template of the request's fields, as JSON text. As in EMQX, they are sent as JSON, as a form, or in the query of a GET. */
  readonly body: string
}

export interface HttpRequest {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  /** Undefined for a GET. */
  readonly body: string | undefined
}

/** Placeholder values by name; a missing value becomes the empty string. */
type Values = Readonly<Record<string, string | undefined>>

/**
 * Fills the template's placeholders, and adds `extraFields` to the body. Returns the reason as a string if the values cannot be sent
 * safely.
 */
export function fillRequest(
  template: RequestTemplate,
  values: Values,
  extraFields?: object,
): HttpRequest | string {
  let sentLength = 0
  const fillHead = (text: string, escape: (value: string) => string): string =>
    fill(text, values, value => {
      const escaped = escape(value)
      sentLength += escaped.length
      return escaped
    })
  const url = fillHead(template.url, encodeURIComponent)
  const headers = template.headers.map(header => {
    const equals = header.indexOf('=')
    return [header.slice(0, equals), fillHead(header.slice(equals + 1), escapeHeader)] as const
  })
  const fields = Object.assign(fillJson(JSON.parse(template.body), values) as object, extraFields)
  const query = template.method === 'get' ? formOf(fields) : undefined
  if (sentLength + (query?.length ?? 0) > HEAD_LENGTH_MAX)
    return 'its credentials are too long for a URL or header'
  // URL parsers resolve `.` and `..` segments even when they are percent-encoded, so escaping is not enough.
  if (dotSegments(url) > dotSegments(template.url))
    return 'its credentials would put . or .. into the URL path'
  if (query !== undefined)
    return { url: withQuery(url, query), headers: Object.fromEntries(headers), body: undefined }
  const body = contentTypeOf(template.headers) === FORM_TYPE ? formOf(fields) : JSON.stringify(fields)
  return { url, headers: Object.fromEntries(headers), body }
}

/** Returns the media type that the header templates select, in lower case and without parameters. */
export function contentTypeOf(headers: readonly string[]): string {
  const header = headers.findLast(each => /^content-type=/i.test(each))
  return header?.split(/[=;]/)[1]?.trim().toLowerCase() ?? 'application/json'
}

function formOf(fields: object): string {
  const form = new URLSearchParams()
  for (const [name, value] of Object.entries(fields))
    form.append(name, typeof value === 'string' ? value : JSON.stringify(value))
  return form.toString()
}

function withQuery(url: string, query: string): string {
  const target = new URL(url)
  target.search = [target.search, query].filter(part => part !== '').join('&')
  return target.href
}

function dotSegments(url: string): number {
  const [path = ''] = url.split('?')
  return path.split('/').filter(segment => segment === '.' || segment === '..').length
}

/** Percent-encodes what a header cannot carry or would trim, and `%` itself, so that different values stay different. */
function escapeHeader(value: string): string {
  return value.replace(/[^\x20-\x24\x26-\x7e]+|^ | $/gu, encodeURIComponent)
}

function fill(text: string, values: Values, escape = (value: string): string => value): string {
  return text.replace(/\$\{(\w+)\}/g, (_placeholder, name: string) => escape(values[name] ?? ''))
}

function fillJson(template: unknown, values: Values): unknown {
  if (typeof template === 'string') return fill(template, values)
  if (Array.isArray(template)) return template.map(item => fillJson(item, values))
  if (typeof template !== 'object' || template === null) return template
  return Object.fromEntries(
    Object.entries(template).map(([name, item]) => [fill(name, values), fillJson(item, values)]),
  )
}
