/**
 * Password hashes. A password file has those that `mosquitto_passwd` writes: `$7$` (PBKDF2-SHA512), `$6$` (SHA-512) and `$argon2id$`. Other
 * stores also have bcrypt, salted SHA-256, `$pbkdf2$` with other digests, and `$gv1$`, the SHA-256 of a generated secret. PBKDF2, Argon2
 * and bcrypt run in the thread pool.
 */
import * as crypto from 'node:crypto'
import { promisify } from 'node:util'
import { fromBase64 } from './scram/scram-verifier.ts'

export type PasswordHash =
  MosquittoHash | Sha256Hash | ForeignHash | { readonly type: 'bcrypt'; readonly text: string }

/** The hash of another broker, in `auth.postgres`. It does not say how the salt was applied. */
type ForeignHash = { readonly digest: string; readonly key: Buffer } & (
  | { readonly type: 'foreign-digest'; readonly salt: Buffer }
  | { readonly type: 'foreign-pbkdf2'; readonly salt: string; readonly iterations: number }
)

interface Sha256Hash {
  readonly type: 'sha256'
  readonly salt: Buffer
  readonly isSaltFirst: boolean
  readonly key: Buffer
}

type MosquittoHash =
  | {
      readonly type: 'pbkdf2'
      readonly digest: string
      readonly iterations: number
      readonly salt: Buffer
      readonly key: Buffer
    }
  | { readonly type: 'sha512'; readonly salt: Buffer; readonly key: Buffer }
  | {
      readonly type: 'argon2id'
      readonly memoryKib: number
      readonly passes: number
      readonly parallelism: number
      readonly salt: Buffer
      readonly key: Buffer
    }

export const ITERATIONS_MAX = 10_000_000
export const PBKDF2_DIGESTS = ['sha1', 'sha224', 'sha256', 'sha384', 'sha512'] as const
/** PBKDF2 iterations of a new hash. They cost about 10 ms of CPU for each login that is not cached. */
export const NEW_HASH_ITERATIONS = 10_000
/** One login at this cost takes about a second of CPU. */
const BCRYPT_COST_MAX = 14
const MEMORY_KIB_MAX = 1024 * 1024
const PASSES_MAX = 1000
/** Salt length of new hashes. Mosquitto 2.0 reads no other length in a `$7$` hash. */
const SALT_BYTES = 12
const KEY_BYTES = 64

const pbkdf2 = promisify(crypto.pbkdf2)

/** Parses the hash field of a password file. A string result is an error message, which never quotes the hash. */
export function parsePasswordHash(text: string): PasswordHash | string {
  const [before, type, ...fields] = text.split('$')
  if (before === '' && type === '7') return parsePbkdf2(fields)
  if (before === '' && type === '6') return parseSha512(fields)
  if (before === '' && type === 'argon2id') return parseArgon2(fields)
  return text === ''
    ? 'the user has no password; give one with grapevine passwd'
    : 'the password is not hashed by a supported method ($7$, $6$, $argon2id$); set it again with grapevine passwd'
}

/** Like `parsePasswordHash`, for a hash in the directory or in a database. */
export function parseStoredHash(text: string): PasswordHash | string {
  const type = /^\$(\w+)\$/.exec(text)?.[1] ?? ''
  const damaged = `the $${type}$ password hash is damaged`
  if (type === 'gv1') {
    const key = fromBase64(text.slice('$gv1$'.length))
    return key?.length === 32 ? { type: 'sha256', salt: Buffer.of(), isSaltFirst: false, key } : damaged
  }
  if (type === 'sha256') {
    const [, position, saltText = '', hex] =
      /^\$sha256\$(prefix|suffix)\$([^$]*)\$([\da-fA-F]{64})$/.exec(text) ?? []
    const salt = fromBase64(saltText)
    if (hex === undefined || salt === undefined) return damaged
    return { type, salt, isSaltFirst: position === 'prefix', key: Buffer.from(hex, 'hex') }
  }
  if (type === 'pbkdf2') {
    const [, name, count = '', saltText = '', hex] =
      /^\$pbkdf2\$(\w+)\$(\d+)\$([^$]*)\$((?:[\da-fA-F]{2}){16,128})$/.exec(text) ?? []
    const digest = PBKDF2_DIGESTS.find(known => known === name)
    const iterations = countOf(count, 1, ITERATIONS_MAX)
    const salt = fromBase64(saltText)
    if (digest === undefined || hex === undefined || salt === undefined) return damaged
    if (iterations === undefined) return `the iterations of the hash must be 1 to ${ITERATIONS_MAX}`
    return { type, digest, iterations, salt, key: Buffer.from(hex, 'hex') }
  }
  if (['2a', '2b', '2y'].includes(type)) {
    const cost = /^\$2.\$(\d\d)\$[./A-Za-z\d]{53}$/.exec(text)?.[1]
    if (cost === undefined) return damaged
    return countOf(cost, 4, BCRYPT_COST_MAX)
      ? { type: 'bcrypt', text }
      : `the bcrypt cost must be 4 to ${BCRYPT_COST_MAX}`
  }
  if (!['7', '6', 'argon2id'].includes(type))
    return 'the password hash is in none of the formats $7$, $6$, $argon2id$, $2a$, $2b$, $2y$, $sha256$, $pbkdf2$ and $gv1$'
  const hash = parsePasswordHash(text)
  return hash === DAMAGED ? damaged : hash
}

/** A fast hash is safe here only because the secret has 256 random bits. Hex needs no quoting, and cannot be mistaken for a flag. */
export function generateSecret(): { readonly secret: string; readonly hash: string } {
  const secret = crypto.randomBytes(32).toString('hex')
  return { secret, hash: `$gv1$${crypto.hash('sha256', secret, 'base64')}` }
}

/** Hashes a new password in the `$7$` format. */
export async function hashPassword(password: string, iterations: number): Promise<string> {
  const salt = crypto.randomBytes(SALT_BYTES)
  const key = await pbkdf2(password, salt, iterations, KEY_BYTES, 'sha512')
  return `$7$${iterations}$${salt.toString('base64')}$${key.toString('base64')}`
}

export async function isPasswordOf(hash: PasswordHash, password: Uint8Array): Promise<boolean> {
  if (hash.type === 'sha256') return matchesSha256(hash, password)
  if (hash.type === 'bcrypt') return (await import('@node-rs/bcrypt')).verify(password, hash.text)
  if (hash.type === 'foreign-digest' || hash.type === 'foreign-pbkdf2') return matchesForeign(hash, password)
  return crypto.timingSafeEqual(await keyOf(hash, password), hash.key)
}

async function matchesForeign(hash: ForeignHash, password: Uint8Array): Promise<boolean> {
  const { digest, key } = hash
  if (hash.type === 'foreign-digest') {
    // With EMQX's `salt_position = disable`, the query still returns a salt, which is not used.
    const inputs = [Buffer.concat([password, hash.salt]), Buffer.concat([hash.salt, password]), password]
    return inputs.some(input => crypto.timingSafeEqual(crypto.hash(digest, input, 'buffer'), key))
  }
  for (const salt of [Buffer.from(hash.salt, 'base64'), Buffer.from(hash.salt)])
    if (crypto.timingSafeEqual(await pbkdf2(password, salt, hash.iterations, key.length, digest), key))
      return true
  return false
}

export function matchesSha256({ salt, isSaltFirst, key }: Sha256Hash, password: Uint8Array): boolean {
  const salted = Buffer.concat(isSaltFirst ? [salt, password] : [password, salt])
  return crypto.timingSafeEqual(crypto.hash('sha256', salted, 'buffer'), key)
}

function keyOf(hash: MosquittoHash, password: Uint8Array): Promise<Buffer> | Buffer {
  const { salt, key } = hash
  switch (hash.type) {
    case 'pbkdf2':
      return pbkdf2(password, salt, hash.iterations, key.length, hash.digest)
    case 'sha512':
      return crypto.createHash('sha512').update(password).update(salt).digest()
    case 'argon2id':
      return promisify(crypto.argon2)('argon2id', {
        message: password,
        nonce: salt,
        memory: hash.memoryKib,
        passes: hash.passes,
        parallelism: hash.parallelism,
        tagLength: key.length,
      })
  }
}

function parsePbkdf2([count = '', saltText = '', keyText = '', ...others]: readonly string[]):
  PasswordHash | string {
  const iterations = countOf(count, 1, ITERATIONS_MAX)
  const salt = fromBase64(saltText)
  const key = fromBase64(keyText)
  if (iterations === undefined) return `the iterations of the hash must be 1 to ${ITERATIONS_MAX}`
  if (!salt?.length || key?.length !== KEY_BYTES || others.length > 0) return DAMAGED
  return { type: 'pbkdf2', digest: 'sha512', iterations, salt, key }
}

function parseSha512([saltText = '', keyText = '', ...others]: readonly string[]): PasswordHash | string {
  const salt = fromBase64(saltText)
  const key = fromBase64(keyText)
  if (!salt?.length || key?.length !== KEY_BYTES || others.length > 0) return DAMAGED
  return { type: 'sha512', salt, key }
}

function parseArgon2([version, costs = '', saltText = '', keyText = '', ...others]: readonly string[]):
  PasswordHash | string {
  const [, memory = '', time = '', lanes = ''] = /^m=(\d+),t=(\d+),p=(\d+)$/.exec(costs) ?? []
  const memoryKib = countOf(memory, 8, MEMORY_KIB_MAX)
  const passes = countOf(time, 1, PASSES_MAX)
  const parallelism = countOf(lanes, 1, 255)
  const salt = fromBase64(padded(saltText))
  const key = fromBase64(padded(keyText))
  if (version !== 'v=19' || memoryKib === undefined || passes === undefined || parallelism === undefined)
    return `the costs of the hash must be $v=19$m=…,t=…,p=… within 1 GiB and ${PASSES_MAX} passes`
  if (memoryKib < 8 * parallelism || salt === undefined || salt.length < 8) return DAMAGED
  if (key === undefined || key.length < 16 || others.length > 0) return DAMAGED
  return { type: 'argon2id', memoryKib, passes, parallelism, salt, key }
}

const DAMAGED = 'the hash of the password is damaged; set the password again with grapevine passwd'

function countOf(text: string, least: number, most: number): number | undefined {
  const count = /^\d{1,10}$/.test(text) ? Number(text) : -1
  return count >= least && count <= most ? count : undefined
}

function padded(base64: string): string {
  return base64.padEnd(Math.ceil(base64.length / 4) * 4, '=')
}
