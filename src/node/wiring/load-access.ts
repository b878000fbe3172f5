import { createHash, type Hash } from 'node:crypto'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import { hookCredentials, HookRules, type AccessHooks } from '../../auth/access-hooks.ts'
import type { AclContext } from '../../auth/acl-warnings.ts'
import { certificateCredentials } from '../../auth/certificate-credentials.ts'
import { clientIdBinding } from '../../auth/client-id-binding.ts'
import { directoryCredentials } from '../../auth/directory/directory-credentials.ts'
import { loadHttpAuthorizer } from '../../auth/http-authorizer.ts'
import { loadHttpCredentials } from '../../auth/http-credentials.ts'
import type { JwtCredentials } from '../../auth/jwt-credentials.ts'
import { loadAcl } from '../../auth/load-acl.ts'
import { orderedSources } from '../../auth/ordered-sources.ts'
import { loadPasswords } from '../../auth/password-file.ts'
import { passwordUsers } from '../../auth/password-users.ts'
import { deriveProbeSecret } from '../../auth/scram/derived-secret.ts'
import { scramSha256 } from '../../auth/scram/scram-sha-256.ts'
import { loadScramVerifiers } from '../../auth/scram/scram-verifier-file.ts'
import { entryFaults, hasClientListener } from '../../config/listener-rules.ts'
import type { CredentialSourceName, ListenerConfig } from '../../config/listener-schema.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { configError } from '../../../core/errors.ts'
import type { AccessPolicy, CredentialSource, ListenerAuth } from '../../../core/ports/access-policy.ts'
import type { AuthenticationMethod } from '../../../core/ports/enhanced-authentication.ts'
import { logEmqxDifferences, templateWarnings } from './auth-warnings.ts'
import { readPostgresSecrets } from './open-postgres-users.ts'
import { UserStores } from './user-stores.ts'
import type { RuleSource } from '../../auth/rule-source.ts'

/**
 * Builds the access policy from the files named under `auth`. Rejects with AUTH_FILE_INVALID, naming the file,
 * or with CONFIG_INVALID if no client could connect to the node or to one of `mqtt.listeners`.
 */
export async function loadAccess(
  config: NodeConfig,
  ports: BasePorts,
  hooks: AccessHooks & { readonly digest?: string | undefined } = {},
  stores = new UserStores(config, ports),
): Promise<AccessPolicy> {
  const faults = hooks.authenticate === undefined ? entryFaults(config) : []
  if (faults.length > 0) {
    const lines = faults.map(({ path, message }) => `${path}: ${message}`)
    throw configError(['the configuration has errors:', ...lines].join('\n  '))
  }
  const { auth, mqtt } = config
  const { logger } = ports
  const { anonymous, order } = auth
  const digest = createHash('sha256').update(JSON.stringify(comparedSettings(auth)))
  digest.update(hooks.digest ?? '')
  if (auth.http.authorize.url !== undefined) digest.update('auth.http.authorize')
  const methods: AuthenticationMethod[] = []
  const rules: RuleSource[] = []
  const tokens = await loadTokens(auth, ports, stores)
  const sources: Partial<Record<CredentialSourceName, CredentialSource | undefined>> = {
    jwt: tokens,
    directory: auth.directory ? directoryCredentials(stores.cache, stores.verifier) : undefined,
    postgres: stores.postgres,
    http: await loadHttpCredentials(auth, ports),
  }
  await readPostgresSecrets(config) // reports an unreadable file now, instead of at the first login
  if (hooks.authorize !== undefined) rules.push(new HookRules(hooks.authorize, logger))
  const logins = new Map<string, ReadonlyMap<string, unknown>>()
  if (auth.scram.file !== undefined) {
    const options = await loadScram(auth.scram.file, digest, ports)
    logins.set('auth.scram.file', options.verifiers)
    methods.push(scramSha256(options))
  }
  if (auth.passwordFile !== undefined) {
    const hashes = await loadPasswords(auth.passwordFile, digest)
    logins.set('auth.passwordFile', hashes)
    sources.passwordFile = passwordUsers(hashes, stores.verifier)
  }
  const credentialsOf = (
    names: readonly CredentialSourceName[],
    tls: ListenerConfig['tls'] | NodeConfig['mqtt']['tls'],
  ): CredentialSource | undefined => {
    const certificate = tls?.clientCaFile && certificateCredentials(tls.clientUsername)
    const asked = names.flatMap(name => (name === 'certificate' ? certificate : sources[name]) || [])
    if (hooks.authenticate !== undefined)
      asked.unshift(hookCredentials(hooks.authenticate, auth.http.authorize.url !== undefined))
    return asked.length === 0 ? undefined : orderedSources(asked)
  }
  const credentials = credentialsOf(order, mqtt.tls)
  const entries = new Map<string, ListenerAuth>()
  for (const { name, tls, auth: own } of mqtt.listeners) {
    entries.set(name, {
      anonymous: own.anonymous ?? anonymous,
      credentials: credentialsOf(own.order ?? order, tls),
    })
  }
  const context = aclContextOf(config, { anonymous, credentials }, entries, sources.jwt !== undefined, hooks)
  for (const warning of templateWarnings(auth, context))
    logger.warn(warning, { event: 'auth.template-ineffective' })
  const acl = await loadAcl(auth, logger, digest, context)
  logEmqxDifferences(config, sources.jwt !== undefined, acl?.isEmpty === false, logger)
  if (acl !== undefined) {
    // Beside per-client ACLs, an empty file has a purpose: it denies everything to a client without one.
    if (acl.isEmpty && !context.hasClientAcls)
      logger.warn(
        'the ACL file has no rules, so it allows no client to publish or receive; add rules, or remove auth.aclFile',
        { event: 'auth.acl-empty', aclFile: auth.aclFile },
      )
    rules.push(acl)
  }
  const hasUsers =
    methods.length > 0 ||
    [{ credentials }, ...entries.values()].some(entry => entry.credentials !== undefined)
  const lists = { logins, directory: auth.directory ? stores.cache : undefined, rows: stores.rows }
  return {
    digest: digest.digest('hex').slice(0, 16),
    fileNames: { logins, acl },
    methods,
    ...(credentials && { credentials }),
    entries,
    tokenKeys: tokens?.keys,
    rules: stores.rulesWith(rules),
    authorizer: await loadHttpAuthorizer(auth, ports),
    ...(auth.bindClientIds && hasUsers && clientIdBinding(lists)),
  }
}

function aclContextOf(
  config: NodeConfig,
  main: ListenerAuth,
  entries: ReadonlyMap<string, ListenerAuth>,
  hasTokens: boolean,
  { authenticate, authorize }: AccessHooks,
): Required<AclContext> {
  const { jwt, http, directory, tenants } = config.auth
  const hasMainPort = hasClientListener({ ...config, mqtt: { ...config.mqtt, listeners: [] } })
  const open = [...(hasMainPort ? [main] : []), ...entries.values()].filter(({ anonymous }) => anonymous)
  const namesClaim =
    jwt.usernameClaim !== undefined || jwt.claims.some(claim => /=(?:%u|\$\{username\})$/.test(claim))
  const hasClientAcls = hasTokens || http.url !== undefined
  return {
    hasAnonymous: open.length > 0,
    hasUnverifiedNames: open.some(({ credentials }) => credentials === undefined),
    hasImplicitTokenNames: hasTokens && !namesClaim,
    hasClientAcls,
    hasRoles: directory,
    isOnlyAcl: !hasClientAcls && !directory && (authenticate ?? authorize) === undefined,
    hasTenants: tenants,
    hasAuthorizationService: http.authorize.url !== undefined,
  }
}

/**
 * Returns the settings on which nodes must agree. Those that release 0.2.0 lacks count only if set, so that its digest stays comparable.
 */
function comparedSettings(auth: NodeConfig['auth']): unknown[] {
  const { anonymous, order, directory, postgres } = auth
  const refuseUnreadable = auth.refuseUnreadable === true // the same file must have the same digest as in 0.7.0
  const bindClientIds = auth.bindClientIds && (directory || auth.http.authorize.url !== undefined) // likewise
  if (directory || bindClientIds)
    return [
      anonymous,
      order,
      refuseUnreadable,
      { directory, bindClientIds, tenants: auth.tenants, query: postgres.query },
    ]
  return [anonymous, order.filter(name => name !== 'directory' && name !== 'postgres'), refuseUnreadable]
}

async function loadScram(file: string, digest: Hash, { random, logger }: BasePorts) {
  let stored: Uint8Array | undefined
  const verifiers = await loadScramVerifiers(file, digest, secret => (stored = secret))
  if (stored === undefined && verifiers.size > 0)
    logger.warn(
      'the SCRAM file has no unknown-user-secret line, so the salts of unknown users change with every change of a user, which can reveal which users exist; add the line, for example by setting a password with grapevine passwd --scram',
      { event: 'auth.scram-secret-missing', file },
    )
  return { verifiers, random, probeSecret: stored ?? (await deriveProbeSecret(verifiers)) }
}

/** Imports `jose` only if JWT authentication is configured. */
async function loadTokens(
  auth: NodeConfig['auth'],
  ports: BasePorts,
  { tokenKeys }: UserStores,
): Promise<JwtCredentials | undefined> {
  const { secretFile, publicKeyFile, jwks } = auth.jwt
  if ((secretFile ?? publicKeyFile ?? jwks) === undefined) return undefined
  const { loadJwtCredentials } = await import('../../auth/jwt-credentials.ts')
  return await loadJwtCredentials(auth, ports, tokenKeys)
}
