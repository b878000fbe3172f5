import { z } from 'zod'
import { isObject, tryParseJson } from '../../core/json-value.ts'
import { isPlaceholder } from '../../core/placeholder.ts'
import { credentialSources, path } from './listener-schema.ts'
import { entryAndValue, integer, milliseconds, notExpanded, section } from '../schemas/schema-values.ts'
import { POSTGRES_URL_FORMAT } from '../postgres/postgres-url.ts'

/** Allowed in `auth.http.url`, `headers` and `body`. */
const AUTHENTICATE_PLACEHOLDERS = ['${clientid}', '${username}', '${password}', '${peerhost}']
/** The fields of the default `auth.http.authorize.body`. */
const AUTHORIZE_FIELDS = ['clientid', 'username', 'peerhost', 'action', 'topic', 'qos', 'retain']
/** Allowed in `auth.http.authorize.url`, `headers` and `body`. */
const AUTHORIZE_PLACEHOLDERS = [...AUTHORIZE_FIELDS, 'access'].map(placeholderOf)

function placeholderOf(name: string): string {
  return `\${${name}}`
}

function describePlaceholders(placeholders: readonly string[]): string {
  return `no placeholders but ${placeholders.join(', ')}`
}

function hasOnlyPlaceholders(placeholders: readonly string[], text: string): boolean {
  return (text.match(/\$\{[^}]*\}/g) ?? []).every(placeholder => placeholders.includes(placeholder))
}

function hasNoVariables(placeholders: readonly string[], header: string): boolean {
  return (
    hasOnlyPlaceholders(placeholders, header) &&
    entryAndValue(header).every(part => placeholders.includes(part.trim()) || !isPlaceholder(part))
  )
}

/** False if the URL's host has a placeholder, which would let a client choose its own authentication server. */
function hasFixedHost(url: string): boolean {
  return !URL.canParse(url) || !new URL(url).host.includes('${')
}

export function hasNoPassword(url: string): boolean {
  return !/^https?:\/\/[^/]*@/.test(url)
}

function serviceUrl(placeholders: readonly string[]) {
  return z
    .url({ protocol: /^https?$/, error: 'expected a URL like http://127.0.0.1:5000/mqtt/auth' })
    .refine(hasNoPassword, 'a password in a URL is easily leaked; give it in auth.http.headers')
    .refine(url => hasOnlyPlaceholders(placeholders, url), `expected ${describePlaceholders(placeholders)}`)
    .refine(hasFixedHost, 'expected placeholders only in the path and query')
}

const requestMethod = z.enum(['post', 'get']).default('post')

function requestHeaders(placeholders: readonly string[], variable: string) {
  return z.array(
    z
      .string()
      .refine(header => hasNoVariables(placeholders, header), {
        abort: true,
        error: `expected ${describePlaceholders(placeholders)}; ${notExpanded(variable)}`,
      })
      .regex(/^[\w-]+=[\t\x20-\x7e]*$/, 'expected <name>=<value>'),
  )
}

function requestBody(placeholders: readonly string[]) {
  return z
    .string()
    .refine(
      text => isObject(tryParseJson(text)) && hasOnlyPlaceholders(placeholders, text),
      `expected a JSON object with ${describePlaceholders(placeholders)}`,
    )
}

export const authSchema = section({
  anonymous: z
    .boolean()
    .default(false)
    .describe(
      'accept clients without credentials; with a source of users, only clients that send no user name',
    ),
  directory: z
    .boolean()
    .default(false)
    .describe(
      'use the cluster-wide users and roles of grapevine users and grapevine roles; whatever no ACL allows is then denied',
    ),
  tenants: z
    .boolean()
    .default(false)
    .describe(
      'put each user named TENANT:USER into that tenant, which has its own topics and client ids; needs auth.directory',
    ),
  bindClientIds: z
    .boolean()
    .default(true)
    .describe(
      "refuse a client id that has another user's session, with 0x85 Client Identifier not valid; the sessions of anonymous clients are not bound",
    ),
  passwordFile: path
    .optional()
    .describe('file of user names and password hashes, as grapevine passwd and mosquitto_passwd write it'),
  order: z
    .array(z.enum(credentialSources))
    .min(1, 'expected at least one source')
    .default([...credentialSources])
    .describe(
      'order of the configured authentication sources; the first that allows or denies a client decides',
    ),
  aclFile: path.optional().describe('ACL file; without it or auth.directory, clients may use all topics'),
  aclFormat: z
    .enum(['mosquitto', 'emqx'])
    .default('mosquitto')
    .describe("format of auth.aclFile: Mosquitto's acl_file, or EMQX's acl.conf"),
  refuseUnreadable: z
    .boolean()
    .optional()
    .describe(
      'refuse a subscription with 0x87 Not authorized if the client may read no matching topic; on unless set to false, which grants it and delivers nothing',
    ),
  jwt: section({
    from: z
      .enum(['password', 'username'])
      .default('password')
      .describe('CONNECT field that carries the JSON Web Token (JWT)'),
    secretFile: path.optional().describe('file with the JWT signing secret, for HS256, HS384 and HS512'),
    publicKeyFile: path.optional().describe('PEM public key or certificate for verifying JWTs'),
    jwks: path
      .refine(hasNoPassword, 'a key set is public; give its URL without a password')
      .optional()
      .describe(
        'JSON Web Key Set for verifying JWTs: a file, or an http or https URL that is refreshed after 5 minutes and for unknown keys',
      ),
    claims: z
      .array(z.string().regex(/^[^=]+=/, 'expected <claim>=<value>'))
      .default([])
      .describe(
        'claims a token must have, like aud=mqtt or client=%c; %c or ${clientid} is the client id, and %u or ${username} the user name of the CONNECT; jwks requires aud, which is aud= for tokens without an audience',
      ),
    usernameClaim: z
      .string()
      .min(1)
      .optional()
      .describe('claim that holds the user name; by default the claim required to be %u, or else sub'),
    clockToleranceMs: integer(0, 600_000)
      .default(5000)
      .describe('how far the nbf time of a token may lie in the future, to allow for clock skew'),
  }),
  postgres: section({
    url: z.string().optional().describe(`database with users: ${POSTGRES_URL_FORMAT}`),
    query: z
      .string()
      .optional()
      .describe(
        'query for one user (username = $1), or for a batch (username = ANY($1), with the column username); returns password_hash, and optionally salt, roles, client_ids, acl, superuser and disabled',
      ),
    passwordFile: path
      .optional()
      .describe(
        'file with the database password; like the TLS files, relative to node.secretsDir if that is set',
      ),
    tls: z
      .strictObject({
        caFile: path.optional().describe('CA certificates to trust (default: those of Node.js)'),
        certFile: path.optional().describe('client certificate, for mTLS'),
        keyFile: path.optional().describe('private key of the client certificate'),
      })
      .optional(),
    timeoutMs: milliseconds
      .max(9000)
      .default(2000)
      .describe('how long a login waits for its row before it is refused according to mqtt.onUnavailable'),
    cacheMs: integer(0, 86_400_000).default(60_000).describe('how long a row serves logins'),
    refreshMs: integer(100, 86_400_000)
      .default(300_000)
      .describe('interval at which the users of all sessions are reread; revocation can take this long'),
  }),
  http: section({
    url: serviceUrl(AUTHENTICATE_PLACEHOLDERS)
      .optional()
      .describe('HTTP authentication service, which gets a request for each CONNECT'),
    method: requestMethod.describe(
      'method of authentication requests; get sends the fields of body in the query',
    ),
    format: z
      .enum(['emqx', 'go-auth-status', 'go-auth-json'])
      .default('emqx')
      .describe(
        'what the authentication and authorization services were written for: EMQX, or mosquitto-go-auth with the response mode status or json',
      ),
    headers: requestHeaders(AUTHENTICATE_PLACEHOLDERS, 'GRAPEVINE_AUTH__HTTP__HEADERS').default([]).meta({
      description:
        'request headers, like X-Api-Key=…; the content-type application/x-www-form-urlencoded sends the body as a form',
      secret: true,
    }),
    body: requestBody(AUTHENTICATE_PLACEHOLDERS)
      .default(
        '{"clientid":"${clientid}","username":"${username}","password":"${password}","peerhost":"${peerhost}"}',
      )
      .describe('JSON body of authentication requests, with placeholders'),
    timeoutMs: milliseconds
      .max(9000)
      .default(5000)
      .describe('timeout of an authentication or authorization request'),
    onFailure: z
      .enum(['deny', 'ignore', 'allow'])
      .default('deny')
      .describe(
        'when the authentication service fails: deny refuses the client according to mqtt.onUnavailable, ignore tries the next source in auth.order, allow accepts the claimed user name',
      ),
    authorize: section({
      url: serviceUrl(AUTHORIZE_PLACEHOLDERS)
        .optional()
        .describe(
          'HTTP authorization service, which must allow each publish, subscription and will, in addition to the ACLs',
        ),
      method: requestMethod.describe(
        'method of authorization requests; get sends the fields of body in the query',
      ),
      headers: requestHeaders(AUTHORIZE_PLACEHOLDERS, 'GRAPEVINE_AUTH__HTTP__AUTHORIZE__HEADERS')
        .optional()
        .meta({
          description: 'headers of authorization requests; by default auth.http.headers',
          secret: true,
        }),
      body: requestBody(AUTHORIZE_PLACEHOLDERS)
        .default(
          JSON.stringify(Object.fromEntries(AUTHORIZE_FIELDS.map(name => [name, placeholderOf(name)]))),
        )
        .describe(
          'JSON body of authorization requests, with placeholders; the go-auth formats add the field acc',
        ),
      cacheMs: integer(0, 86_400_000)
        .default(60_000)
        .describe('how long a connection reuses a decision; 0 asks about every packet'),
    }),
  }),
  caFile: path
    .optional()
    .describe(
      'PEM file of a CA to trust, besides the public ones, for auth.http, auth.jwt.jwks, admin.jwt.jwks and webhooks',
    ),
  scram: section({
    file: path
      .optional()
      .describe('file of SCRAM-SHA-256 verifiers, one user per line; without it, SCRAM is disabled'),
  }),
})
