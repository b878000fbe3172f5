/** Converts the rows of the user query. Besides the directory's password hashes, a row may have those of EMQX and mosquitto-go-auth. */
import type { UserRecord } from '../../../core/ports/directory.ts'
import { flagOf } from '../client-acl.ts'
import { userRecordFault } from '../directory/record-faults.ts'
import { ITERATIONS_MAX, parseStoredHash, type PasswordHash } from '../password-hash.ts'
import type { Row } from './row-reader.ts'

/** A hex digest, followed by the row's salt in base64. */
const SALTED_DIGEST = /^([\da-f]+)\$(.*)$/i
const DIGESTS_BY_HEX_LENGTH: Readonly<Record<number, string>> = {
  32: 'md5',
  40: 'sha1',
  64: 'sha256',
  128: 'sha512',
}
const PBKDF2 = /^(?:PBKDF2\$|\$pbkdf2-)(sha1|sha256|sha512)\$(?:i=)?(\d+)(?:,l=\d+)?\$([^$]+)\$([\w+/]+=*)$/
const KEY_BYTES_MIN = 16

/** Returns undefined if there is no row with a password, and an error message if the row is invalid. */
export function userOfRows(rows: readonly Row[]): UserRecord | string | undefined {
  if (rows.length > 1) return 'the query returns several rows for this name'
  const column = (name: string): unknown => rows[0]?.[name] ?? undefined
  if (column('password_hash') === undefined) return undefined
  const roles = column('roles')
  const user = {
    // array_agg over an outer join yields {NULL} for a user without roles.
    roles: Array.isArray(roles) ? roles.filter(role => role !== null) : roles,
    acl: column('acl'),
    clientIds: column('client_ids'),
    superuser: flagOf(column('superuser') ?? false),
    disabled: flagOf(column('disabled') ?? false),
  }
  const passwordHash = hashTextOf(column('password_hash'), column('salt') ?? '')
  const hash = parseRowHash(passwordHash)
  if (typeof hash === 'string') return hash
  // Roles are checked at each login, because they change independently of the row.
  return userRecordFault(user, () => true) ?? ({ ...user, passwordHash } as UserRecord)
}

function hashTextOf(hash: unknown, salt: unknown): string {
  // PostgreSQL breaks base64 into lines, and pads char(n) with spaces.
  const text = String(hash).replaceAll('\n', '').trim()
  if (!/^[\da-f]+$/i.test(text)) return text
  return `${text}$${(Buffer.isBuffer(salt) ? salt : Buffer.from(String(salt))).toString('base64')}`
}

/**
 * Parses the `passwordHash` of `userOfRows`. A string result is an error message. Other brokers keep the position and the encoding of
 * the salt in their configuration, not in the row, so each possibility is tried.
 */
export function parseRowHash(text: string): PasswordHash | string {
  return parseDigest(text) ?? parsePbkdf2(text) ?? parseStoredHash(text)
}

function parseDigest(text: string): PasswordHash | undefined {
  const [, hex = '', salt = ''] = SALTED_DIGEST.exec(text) ?? []
  const digest = DIGESTS_BY_HEX_LENGTH[hex.length]
  if (digest === undefined) return undefined
  return { type: 'foreign-digest', digest, salt: Buffer.from(salt, 'base64'), key: Buffer.from(hex, 'hex') }
}

function parsePbkdf2(text: string): PasswordHash | string | undefined {
  const [, digest, count, salt = '', keyText = ''] = PBKDF2.exec(text) ?? []
  if (digest === undefined) return undefined
  const iterations = Number(count)
  const key = Buffer.from(keyText, 'base64')
  if (iterations < 1 || iterations > ITERATIONS_MAX || key.length < KEY_BYTES_MIN)
    return `a PBKDF2 hash needs 1 to ${ITERATIONS_MAX} iterations and a key of at least ${KEY_BYTES_MIN} bytes`
  return { type: 'foreign-pbkdf2', digest, iterations, salt, key }
}
