/**
 * Fingerprints of the settings that should agree on all nodes. Nodes of different versions compare them, so the encoding must not change.
 * A member that does not know a key counts as having its default, so the default of a new key must keep the former behaviour.
 */
import { createHash, pbkdf2 } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { isDeepStrictEqual, promisify } from 'node:util'
import { limits } from '../../core/limits.ts'
import { UNUSED_SETTING } from '../../core/ports/membership.ts'
import { configKeys, valueAt, type ConfigKey } from './config-keys.ts'
import type { NodeConfig } from './schema.ts'

const COMPARED_KEYS = [
  // Authentication and ACLs, except for the credentials with which a machine reaches other services.
  /^auth\.(?!caFile|postgres\.(passwordFile|tls\.))/,
  /^mqtt\.(tls\.client\w+|listeners)$/,
  /^hooks\.(file|onFailure)$/,
  /^admin\.(token|operators|viewers|jwt\.\w+)$/,
  /^mqtt\.(proxyProtocol|trustedProxies)$/,
  /^sessions\.(replicationFactor|inSyncReplicasMin|replicaLagMsMax|failoverAfterMs|onOwnerLost)$/,
  // Limits, except for those that depend on the size of a machine.
  /^limits\./,
  /^mqtt\.(keepAlive|packetBytes|topicLevels|receive|topicAlias)Max$/,
  /^sessions\.(expiryInterval|inflight|subscriptions|wildcardLevels)Max$/,
  /^queues\.session/,
  /^retained\.(messages|bytes)Max$/,
]
const FILE_KEYS = /(File|\.file|\.jwks)$/
const FILES_WITH_COMMENTS = ['auth.passwordFile', 'auth.aclFile', 'auth.scram.file']

/** Slows down the guessing of a token by someone who can read etcd. */
const HASH_ITERATIONS = 50_000
const FINGERPRINT_BYTES = 6
const deriveKey = promisify(pbkdf2)

export function comparedKeys(): ConfigKey[] {
  return configKeys().filter(({ path }) => COMPARED_KEYS.some(pattern => pattern.test(path)))
}

/** Returns undefined for the default value, which keeps member records small. Rejects if the key names an unreadable file. */
export async function fingerprintOf(
  config: NodeConfig,
  { path, defaultValue }: ConfigKey,
): Promise<string | undefined> {
  if (path.startsWith('admin.') && !config.admin.enabled) return UNUSED_SETTING
  const value = await comparedValue(config, path)
  if (isDeepStrictEqual(value, defaultValue)) return undefined
  if (typeof value === 'number' || typeof value === 'boolean') return String(value)
  return slowHash(config.node.cluster, path, value)
}

/** Returns the fingerprint of any admin token, which equals that of `admin.token` with this value. */
export function tokenFingerprint(cluster: string, token: string): Promise<string> {
  return slowHash(cluster, 'admin.token', token)
}

async function slowHash(cluster: string, path: string, value: unknown): Promise<string> {
  const salt = `${cluster} ${path}`
  const hash = await deriveKey(JSON.stringify(value), salt, HASH_ITERATIONS, FINGERPRINT_BYTES, 'sha256')
  return hash.toString('base64url')
}

/** Removes the differences that have no effect: the paths of files, the order of most lists, and an explicit default. */
async function comparedValue(config: NodeConfig, path: string): Promise<unknown> {
  if (path === 'mqtt.listeners') return listenerOverrides(config)
  const value = valueAt(config, path)
  // Members of release 0.7.0 announce no fingerprint for this value, which was their default.
  if (path === 'auth.refuseUnreadable' && value === false) return undefined
  // Members of release 0.6.0 announce no fingerprint for this value.
  if (path === 'sessions.inflightMax' && value === limits.inflightDefault) return undefined
  if (typeof value === 'string' && FILE_KEYS.test(path) && !/^https?:\/\//.test(value))
    return digestOf(value, commentPrefixOf(config, path))
  return Array.isArray(value) && path !== 'auth.order' ? value.toSorted() : value
}

function commentPrefixOf({ auth }: NodeConfig, path: string): string | undefined {
  if (path === 'auth.aclFile' && auth.aclFormat === 'emqx') return '%'
  return FILES_WITH_COMMENTS.includes(path) ? '#' : undefined
}

/** Returns an entry for each listener that has its own authentication or proxy settings. */
async function listenerOverrides({ mqtt }: NodeConfig): Promise<string[]> {
  const entries: string[] = []
  for (const { auth, proxyProtocol, trustedProxies, tls } of mqtt.listeners) {
    const clientCertificates = tls?.clientCaFile && [
      await digestOf(tls.clientCaFile),
      tls.clientCrlFile && (await digestOf(tls.clientCrlFile)),
      tls.clientCertificate,
      tls.clientUsername,
    ]
    const overrides = [
      auth.anonymous,
      auth.order,
      proxyProtocol?.toSorted(),
      trustedProxies?.toSorted(),
      clientCertificates,
    ]
    if (overrides.some(value => value !== undefined)) entries.push(JSON.stringify(overrides))
  }
  return entries.sort()
}

/** Ignores blank lines, white space around lines, and any comments. Reads in pieces, because a file may list millions of users. */
async function digestOf(file: string, commentPrefix?: string): Promise<string> {
  if (!(await stat(file)).isFile()) throw new Error(`${file} is not a regular file`)
  const digest = createHash('sha256')
  const lines = createInterface({ input: createReadStream(file) }).on('line', line => {
    const text = line.trim()
    if (text !== '' && (commentPrefix === undefined || !text.startsWith(commentPrefix)))
      digest.update(`${text}\n`)
  })
  await once(lines, 'close')
  return digest.digest('hex')
}
