export interface Route {
  readonly method: string
  readonly path: string
  readonly role: string
  readonly summary: string
  /** Names of the query parameters and body fields; optional ones end in `?`. */
  readonly inputs: readonly string[]
}

interface Operation {
  readonly summary: string
  readonly 'x-role': string
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly required: boolean }[]
  readonly requestBody?: { readonly content: { readonly 'application/json': { readonly schema: Body } } }
}

interface Body {
  readonly properties?: Readonly<Record<string, unknown>>
  readonly required?: readonly string[]
}

const INTRODUCTION = `# Admin API reference

Generated from the routes of a running node by \`npm run references\`; do not edit.

[Admin access](../secure/ADMIN.md) shows how to call the API. \`/api/v1/openapi.json\` has the schema of every request and response, and
[ERRORS.md](ERRORS.md#admin-api) the error codes. Request bodies are JSON. Prefix any path with \`/nodes/ID\` to send the request to that member over
the mesh. The dashboard is at \`/\`.

The role is the least that a [token](../secure/ADMIN.md#admin-tokens-and-roles) needs: \`none\` is open to anyone, and an operator may use every route. Each
authenticated request to an \`operator\` route is written to the [audit log](../secure/ADMIN.md#audit-log). The input of POST and PUT is in the body, and that of
GET and DELETE in the query string; \`?\` marks optional input.
`

/** Returns the routes of an OpenAPI document, sorted by path. */
export function describedRoutes(openApi: string): Route[] {
  const { paths } = JSON.parse(openApi) as { paths: Record<string, Record<string, Operation>> }
  return Object.keys(paths)
    .sort()
    .flatMap(path =>
      Object.entries(paths[path] ?? {}).map(([method, operation]) => ({
        method: method.toUpperCase(),
        path,
        role: operation['x-role'],
        summary: operation.summary,
        inputs: inputsOf(operation),
      })),
    )
}

/** Returns docs/reference/API.md, not yet formatted. */
export function apiMarkdown(openApi: string): string {
  const rows = describedRoutes(openApi).map(({ method, path, role, summary, inputs }) => {
    const input = inputs.map(name => `\`${name}\``).join(', ')
    return `| \`${method} ${path}\` | ${role} | ${summary} | ${input} |`
  })
  return [INTRODUCTION, '| route | role | purpose | input |', '|---|---|---|---|', ...rows, ''].join('\n')
}

function inputsOf({ parameters = [], requestBody }: Operation): string[] {
  const { properties = {}, required = [] } = requestBody?.content['application/json'].schema ?? {}
  return [
    ...parameters.filter(parameter => parameter.in === 'query'),
    ...Object.keys(properties).map(name => ({ name, required: required.includes(name) })),
  ].map(input => (input.required ? input.name : `${input.name}?`))
}
