/** Reads the users of EMQX's built-in database, as CSV or JSON. */
import { tenantOfName } from '../../../core/directory/tenant-names.ts'
import { flagOf, isAbsent } from '../client-acl.ts'
import { hashPassword, NEW_HASH_ITERATIONS } from '../password-hash.ts'
import { csvRows } from './csv-rows.ts'
import { entriesOf, parseJson, type ImportedRecords } from './imported-records.ts'
import type { Fields } from '../../../core/json-value.ts'

/** The file does not name its algorithm. Except for bcrypt, this is the part of the stored hash that precedes the salt. */
export type EmqxHash = 'bcrypt' | `$sha256$${'prefix' | 'suffix'}` | `$pbkdf2$${string}$${number}`

const COLUMNS = ['user_id', 'password', 'password_hash', 'salt', 'is_superuser', 'namespace']

/** `algorithm` is needed only if the file has hashes. `onProgress` reports the share of plain passwords that are hashed. */
export async function fromEmqx(
  records: ImportedRecords,
  text: string,
  algorithm: EmqxHash | undefined,
  onProgress: (share: number) => void,
): Promise<void> {
  const entries = /^\s*[[{]/.test(text) ? entriesOf(parseJson(text), 'the file') : csvEntries(text)
  const passwords = new Map<string, string>()
  for (const [place, fields] of entries) {
    const { user_id: name, password, password_hash: hash, is_superuser: flag } = fields
    for (const column of Object.keys(fields))
      if (column !== '' && !COLUMNS.includes(column))
        records.notes.add(`the column ${JSON.stringify(column)} was ignored`)
    // Spreadsheets write TRUE and FALSE.
    const superuser = flagOf(typeof flag === 'string' ? flag.trim().toLowerCase() || false : (flag ?? false))
    if (superuser === null) throw new Error(`${place}: is_superuser must be true or false`)
    const isPlain = isEmpty(hash) && typeof password === 'string' && password !== ''
    if (isPlain && !isEmpty(fields['salt']))
      throw new Error(
        `${place}: a plain password has no salt; if it is a hash, name its column password_hash`,
      )
    checkNamespace(records, place, fields)
    records.addUser(place, name, {
      passwordHash: isPlain ? undefined : convertHash(place, fields, algorithm),
      superuser,
    })
    if (isPlain) passwords.set(String(name), password)
  }
  // Hashing is slow, so it begins only when the whole file is valid.
  let hashed = 0
  await Promise.all(
    Array.from(passwords, async ([name, password]) => {
      const passwordHash = await hashPassword(password, NEW_HASH_ITERATIONS)
      records.users.set(name, { ...records.users.get(name), passwordHash })
      onProgress(++hashed / passwords.size)
    }),
  )
}

/** A tenant's users log in as `TENANT:NAME`. Only the operator can decide to change the names that devices use. */
function checkNamespace(records: ImportedRecords, place: string, { user_id: name, namespace }: Fields): void {
  if (isEmpty(namespace)) return
  if (typeof name !== 'string' || tenantOfName(name) !== namespace)
    throw new Error(
      `${place}: the user would leave its namespace ${JSON.stringify(namespace)}; create a tenant of that name, ` +
        'and use TENANT:NAME as user_id and as the login',
    )
  records.needsTenants ??= `${place} has a namespace`
}

function convertHash(place: string, fields: Fields, algorithm: EmqxHash | undefined): string {
  const hash = fields['password_hash']
  const salt = fields['salt'] ?? ''
  if (typeof hash !== 'string' || hash === '' || typeof salt !== 'string')
    throw new Error(`${place}: expected a password, or a password_hash and salt, as strings`)
  if (algorithm === undefined)
    throw new Error(
      'the file does not name its algorithm; give --hash bcrypt, --hash sha256 with --salt-position, or --hash pbkdf2 with --digest and --iterations',
    )
  if (hash.startsWith('$2') !== (algorithm === 'bcrypt'))
    throw new Error(`${place}: password_hash does not match --hash`)
  return algorithm === 'bcrypt' ? hash : `${algorithm}$${Buffer.from(salt).toString('base64')}$${hash}`
}

function isEmpty(value: unknown): boolean {
  return isAbsent(value) || value === ''
}

function* csvEntries(text: string): Generator<readonly [place: string, fields: Fields]> {
  let header: readonly string[] | undefined
  for (const { line, cells } of csvRows(text)) {
    const place = `line ${line}`
    if (header === undefined) {
      header = headerOf(place, cells)
    } else if (cells.length < header.length || !cells.slice(header.length).every(isEmpty)) {
      throw new Error(`${place}: expected ${header.length} fields, found ${cells.length}`)
    } else {
      yield [place, Object.fromEntries(header.map((column, index) => [column, cells[index]]))]
    }
  }
}

function headerOf(place: string, cells: readonly string[]): string[] {
  const header = cells.map(cell =>
    cell
      .trim()
      .toLowerCase()
      .replace(/[\s-]+/g, '_'),
  )
  while (header.at(-1) === '') header.pop()
  if (!header.includes('user_id') || !(header.includes('password_hash') || header.includes('password')))
    throw new Error(
      `${place}: expected the header user_id,password_hash,salt,is_superuser or user_id,password,is_superuser`,
    )
  const repeated = COLUMNS.find(column => header.indexOf(column) !== header.lastIndexOf(column))
  if (repeated !== undefined) throw new Error(`${place}: the column ${repeated} occurs twice`)
  return header
}
