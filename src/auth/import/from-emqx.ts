/** Reads the users of EMQX's built-in database, as CSV or JSON. */
import { flagOf } from '../client-acl.ts'
import { csvRows } from './csv-rows.ts'
import { entriesOf, parseJson, type Fields, type ImportedRecords } from './imported-records.ts'

/** bcrypt, or SHA-256 with the salt at this position. The file does not name its algorithm. */
export type EmqxHash = 'bcrypt' | 'prefix' | 'suffix'

export function fromEmqx(records: ImportedRecords, text: string, algorithm: EmqxHash): void {
  const entries = /^\s*[[{]/.test(text) ? entriesOf(parseJson(text), 'the file') : csvEntries(text)
  for (const [place, { user_id: name, password_hash: hash, salt, is_superuser: flag }] of entries) {
    const saltText = salt ?? ''
    if (typeof hash !== 'string' || typeof saltText !== 'string')
      throw new Error(`${place}: password_hash and salt must be strings`)
    if (hash.startsWith('$2') !== (algorithm === 'bcrypt'))
      throw new Error(`${place}: password_hash does not match --hash`)
    // Spreadsheets write TRUE and FALSE.
    const superuser = flagOf(typeof flag === 'string' ? flag.trim().toLowerCase() || false : (flag ?? false))
    if (superuser === null) throw new Error(`${place}: is_superuser must be true or false`)
    const passwordHash =
      algorithm === 'bcrypt'
        ? hash
        : `$sha256$${algorithm}$${Buffer.from(saltText).toString('base64')}$${hash}`
    records.addUser(place, name, { passwordHash, superuser })
  }
}

function* csvEntries(text: string): Generator<readonly [place: string, fields: Fields]> {
  let header: readonly string[] | undefined
  for (const { line, cells } of csvRows(text)) {
    const place = `line ${line}`
    if (header === undefined) {
      header = cells.map(cell => cell.trim())
      if (!header.includes('user_id') || !header.includes('password_hash'))
        throw new Error(`${place}: expected the header user_id,password_hash,salt,is_superuser`)
    } else if (cells.length !== header.length) {
      throw new Error(`${place}: expected ${header.length} fields, found ${cells.length}`)
    } else {
      yield [place, Object.fromEntries(header.map((column, index) => [column, cells[index]]))]
    }
  }
}
