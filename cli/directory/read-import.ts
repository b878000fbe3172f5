import { stat } from 'node:fs/promises'
import { decodeText } from '../../core/decode-text.ts'
import { directoryFull, directoryLimits } from '../../core/ports/directory.ts'
import { LINE_FILE_BYTES_MAX, readLimitedFile } from '../../src/auth/auth-file.ts'
import { fromDynsec } from '../../src/auth/import/from-dynsec.ts'
import { fromEmqx, type EmqxHash } from '../../src/auth/import/from-emqx.ts'
import { fromGrapevine } from '../../src/auth/import/from-grapevine.ts'
import { fromMosquitto } from '../../src/auth/import/from-mosquitto.ts'
import { ImportedRecords } from '../../src/auth/import/imported-records.ts'
import { ITERATIONS_MAX } from '../../src/auth/password-hash.ts'
import { wholeNumber } from '../admin/admin-options.ts'

export const IMPORT_FORMATS = ['mosquitto', 'dynsec', 'emqx', 'grapevine'] as const

export interface ImportSource {
  readonly file: string
  readonly format: (typeof IMPORT_FORMATS)[number]
  readonly acl?: string | undefined
  readonly hash?: 'bcrypt' | 'sha256' | 'pbkdf2' | undefined
  readonly digest?: string | undefined
  readonly iterations?: string | undefined
  readonly 'salt-position'?: 'prefix' | 'suffix' | undefined
  readonly role?: readonly string[] | undefined
  readonly 'client-id'?: readonly string[] | undefined
}

/** Converts and validates a whole file. Rejects with an error that names the first invalid line or entry. */
export async function readImport(
  source: ImportSource,
  clusterRoles: ReadonlySet<string>,
  onProgress: (share: number) => void = () => undefined,
): Promise<ImportedRecords> {
  const { file, format, acl, role = [] } = source
  if (acl !== undefined && format !== 'mosquitto') throw new Error('--acl is only for --format mosquitto')
  if (
    (source.hash ?? source['salt-position'] ?? source.digest ?? source.iterations) !== undefined &&
    format !== 'emqx'
  )
    throw new Error('--hash, --salt-position, --digest and --iterations are only for --format emqx')
  if ((await stat(file)).size > LINE_FILE_BYTES_MAX)
    throw directoryFull(
      `${directoryLimits.records.users} users and ${directoryLimits.totalBytes / 2 ** 20} MiB`,
    )
  const text = decodeText(await readLimitedFile(file, LINE_FILE_BYTES_MAX))
  const records = new ImportedRecords(clusterRoles, role, source['client-id'])
  if (format === 'mosquitto') await fromMosquitto(records, text, acl)
  else if (format === 'dynsec') fromDynsec(records, text)
  else if (format === 'emqx') await fromEmqx(records, text, emqxHashOf(source), onProgress)
  else fromGrapevine(records, text)
  if (records.users.size + records.roles.size === 0) throw new Error('the file has no users or roles')
  if ((format === 'emqx' || format === 'mosquitto') && acl === undefined && role.length === 0)
    records.notes.add(
      'stricter: the file has no ACLs, so its users need a role; use --role, or define the role authenticated',
    )
  return records
}

function emqxHashOf({
  hash,
  'salt-position': position,
  digest,
  iterations,
}: ImportSource): EmqxHash | undefined {
  if (hash === 'pbkdf2')
    return position !== undefined || digest === undefined || iterations === undefined
      ? undefined
      : `$pbkdf2$${digest}$${wholeNumber('iterations', iterations, 1, ITERATIONS_MAX)}`
  if ((digest ?? iterations) !== undefined)
    throw new Error('--digest and --iterations are only for --hash pbkdf2')
  if (hash === 'bcrypt' && position === undefined) return hash
  if (hash === 'sha256' && position !== undefined) return `$sha256$${position}`
  return undefined
}
