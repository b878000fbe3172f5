/** Warnings about settings under `auth` that are valid, but probably not what the operator meant, such as those copied from EMQX. */
import type { Logger } from '../../../core/ports/logger.ts'
import type { AclContext } from '../../auth/acl-warnings.ts'
import { contentTypeOf, FORM_TYPE } from '../../auth/http-request-template.ts'
import type { NodeConfig } from '../../config/schema.ts'

/** The placeholders of EMQX 4, and their current forms. */
const FORMER_PLACEHOLDERS: Readonly<Record<string, string>> = {
  u: '${username}',
  c: '${clientid}',
  P: '${password}',
  a: '${peerhost}',
  t: '${topic}',
  A: '${access}',
}
/** The lookahead excludes percent-encoded bytes, such as `%c3`. */
const FORMER_PLACEHOLDER = /%([ucPatArmCdp])(?![0-9A-Za-z])/g

export function warnIfUnrestricted({ auth }: NodeConfig, logger: Logger): void {
  if (auth.directory || auth.aclFile !== undefined || auth.http.authorize.url !== undefined) return
  logger.warn(
    'clients have no topic restrictions, unless their login supplies an ACL; to restrict them, set auth.aclFile, auth.directory or auth.http.authorize.url',
    { event: 'auth.unrestricted' },
  )
}

/** Each warning names its key and the remedy. */
export function templateWarnings(auth: NodeConfig['auth'], context: Required<AclContext>): string[] {
  const { url, body, headers, authorize } = auth.http
  const login = { 'auth.http.url': url, 'auth.http.body': body }
  const authorization = {
    'auth.http.authorize.url': authorize.url,
    'auth.http.authorize.body': authorize.body,
  }
  const headerLists = { 'auth.http.headers': headers, 'auth.http.authorize.headers': authorize.headers ?? [] }
  return [
    ...Object.entries({ ...login, ...authorization }).flatMap(([key, text = '']) => textWarnings(key, text)),
    ...Object.entries(headerLists).flatMap(([key, list]) => headerWarnings(key, list)),
    ...authorizationWarnings(auth, context),
    ...claimWarnings(auth.jwt),
  ]
}

function textWarnings(key: string, text: string): string[] {
  const warnings = [...text.matchAll(FORMER_PLACEHOLDER)].map(([placeholder, letter = '']) => {
    const current = FORMER_PLACEHOLDERS[letter]
    return `${key}: the placeholder ${placeholder} of EMQX 4 is sent literally; ${current === undefined ? 'remove it' : `write ${current}`}`
  })
  if (text.includes('$${'))
    warnings.push(`${key}: $\${…} sends a $ before the value; write \${…}, except inside a Compose file`)
  return warnings
}

function headerWarnings(key: string, headers: readonly string[]): string[] {
  const warnings = headers.flatMap(header => textWarnings(key, header))
  const type = contentTypeOf(headers)
  if (type !== FORM_TYPE && !/[/+]json$/.test(type))
    warnings.push(`${key}: the body is JSON despite this content-type; use application/json or ${FORM_TYPE}`)
  if (headers.some(header => /^(content-length|transfer-encoding)=/i.test(header)))
    warnings.push(`${key}: content-length and transfer-encoding corrupt the request; remove the header`)
  return warnings
}

function authorizationWarnings({ http }: NodeConfig['auth'], context: Required<AclContext>): string[] {
  const { url, body, headers = http.headers } = http.authorize
  if (url === undefined) return []
  const uses = (placeholder: string): boolean => [url, body, ...headers].join().includes(placeholder)
  const warnings: string[] = []
  if (uses('${password}'))
    warnings.push(
      'auth.http.headers: ${password} is empty in authorization requests; set auth.http.authorize.headers',
    )
  if (http.format !== 'emqx' || !uses('${username}')) return warnings
  if (context.hasImplicitTokenNames)
    warnings.push(
      'auth.http.authorize: for a client with a token, ${username} is the claim sub, whereas EMQX sends the user name of the CONNECT; set auth.jwt.usernameClaim to sub, or to the claim that holds the name',
    )
  if (context.hasUnverifiedNames)
    warnings.push(
      'auth.http.authorize: no source verifies user names, so unlike in EMQX the service must also allow each operation with an empty ${username}; configure authentication, or remove that placeholder',
    )
  return warnings
}

function claimWarnings({ claims, from }: NodeConfig['auth']['jwt']): string[] {
  const known = from === 'username' ? ['${clientid}'] : ['${clientid}', '${username}']
  const unknown = (claims.join().match(/\$\{[^}]*\}/g) ?? []).filter(found => !known.includes(found))
  return unknown.map(
    placeholder =>
      `auth.jwt.claims: ${placeholder} has no value, so tokens are refused; write the value itself, or use ${known.join(' or ')}`,
  )
}

/**
 * Names the decisions that differ from EMQX's, for the sources that use its formats. A difference that a setting removes is a warning, and
 * the others are informational. `hasFileRules` is true if the ACL file has rules.
 */
export function logEmqxDifferences(
  { auth, mqtt }: NodeConfig,
  hasTokens: boolean,
  hasFileRules: boolean,
  logger: Logger,
): void {
  const fields = { event: 'auth.emqx-differs' } as const
  const { http } = auth
  const hasLogins = http.format === 'emqx' && http.url !== undefined
  const hasAuthorizer = http.format === 'emqx' && http.authorize.url !== undefined
  const hasClientAcls = hasTokens || hasLogins
  if (hasTokens)
    logger.info(
      'auth.jwt: unlike in EMQX, a wrongly signed token is refused instead of passed to the next source; iat and is_superuser are ignored; a client whose id differs from clientid_override is refused; and the user name is the claim of auth.jwt.usernameClaim (by default sub), not the name in CONNECT',
      fields,
    )
  if (hasLogins)
    logger.info(
      'auth.http.url: unlike in EMQX, a client whose id differs from clientid_override is refused, and a failed request goes to the next source only with auth.http.onFailure: ignore',
      fields,
    )
  if (hasClientAcls)
    logger.info(
      'auth: unlike in EMQX, a per-client ACL filters deliveries instead of refusing a subscription; qos does not limit a subscribe rule; a condition such as ipaddr disables an allow rule and widens a deny rule; and whatever no ACL allows is denied, also with an empty acl',
      fields,
    )
  if (hasAuthorizer)
    logger.info(
      'auth.http.authorize: unlike in EMQX, ignore and status 4xx deny the operation, a failed request closes the connection, and both the service and any ACL must allow an operation',
      fields,
    )
  if (hasClientAcls && !hasFileRules && !hasAuthorizer && !auth.directory && auth.refuseUnreadable === false)
    logger.warn(
      "auth: a subscription that a client's own ACL denies is granted and delivers nothing; to refuse it as EMQX does, remove auth.refuseUnreadable",
      fields,
    )
  const hasCertificateLogins = [{ tls: mqtt.tls, auth }, ...mqtt.listeners].some(
    ({ tls, auth: { order = auth.order } }) =>
      tls?.clientCaFile !== undefined && order.includes('certificate'),
  )
  if (hasCertificateLogins && (hasClientAcls || hasAuthorizer || auth.aclFormat === 'emqx'))
    logger.warn(
      'auth.order: unlike in EMQX, a client certificate replaces the user name and password in CONNECT; to check those instead, leave certificate out of auth.order',
      fields,
    )
}
