/** Finds the user name's placeholder in `auth.postgres.query`, so that a query for one user can be run for a batch of users. */

export interface UserQuery {
  /** The SQL around the placeholders, without comments and the final semicolon. */
  readonly fragments: readonly string[]
  /** True if a clause such as LIMIT could make one user's row depend on the others in its batch. */
  readonly hasLimit: boolean
}

const TOKEN = new RegExp(
  [
    /--[^\n]*|\/\*.*?\*\//, // comments
    /e'(?:[^'\\]|\\.|'')*'|'(?:[^']|'')*'|"[^"]*"|(\$(?:[a-z_]\w*)?\$).*?\1/, // strings and quoted names
    /\$\d+|\$\{[^}]*\}/, // placeholders
    /\w[\w$]*|./,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gis',
)
const COMMENT = /^(?:--|\/\*)/
const BARE_PLACEHOLDER = /^\$[\d{]/
const QUOTED_PLACEHOLDER = /^'(?:%[ucCdaP]|\$\{[^}]*\})'$/
const USERNAME = ['$1', '${username}', "'${username}'", "'%u'"]

/** A string result is an error message. */
export function parseUserQuery(text: string): UserQuery | string {
  const tokens = Array.from(text.matchAll(TOKEN), ([token]) => (COMMENT.test(token) ? ' ' : token))
  while (/^[\s;]$/.test(tokens.at(-1) ?? '')) tokens.pop()
  if (tokens.includes(';')) return 'expected one statement'
  // Beside a bare placeholder, a string such as '${username}' is data, for example a pattern of client ids.
  const placeholder = tokens.some(token => BARE_PLACEHOLDER.test(token))
    ? BARE_PLACEHOLDER
    : QUOTED_PLACEHOLDER
  const fragments: string[] = []
  let fragment = ''
  for (const token of tokens) {
    if (!placeholder.test(token)) {
      fragment += token
    } else if (USERNAME.includes(token)) {
      fragments.push(fragment)
      fragment = ''
    } else {
      return `${token} is not supported, because rows are cached by user name; to restrict client ids, return the column client_ids`
    }
  }
  if (fragments.length === 0) return 'expected a condition like username = $1, or username = ANY($1)'
  return {
    fragments: [...fragments, fragment],
    hasLimit: tokens.some(token => /^(?:limit|fetch)$/i.test(token)),
  }
}

/** The column in which the result of `perNameSql` has the name that was looked up. */
export const NAME_COLUMN = 'grapevine_name'

/** Returns one statement that runs the query separately for each name in the array $1. `type` is that of the query's own parameter. */
export function perNameSql({ fragments }: UserQuery, type: string): string {
  const value = type.endsWith('[]') ? `ARRAY[${NAME_COLUMN}]` : NAME_COLUMN
  const query = fragments.join(`(${value}::${type})`)
  return `SELECT * FROM unnest($1::text[]) AS ${NAME_COLUMN}, LATERAL (${query}) AS grapevine_row`
}
