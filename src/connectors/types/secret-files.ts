import { join } from 'node:path'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from '../../auth/auth-file.ts'
import { decodeSecret } from '../../../core/decode-text.ts'
import { errorMessage, systemErrorCode } from '../../../core/errors.ts'
import { isPlaceholder, PLACEHOLDER_IN_FILE } from '../../../core/placeholder.ts'
import { secretFile } from './common-keys.ts'

/** Implements `DriverContext.readSecret`. The name is checked again, because a stored definition may not have passed the schema. */
export async function readSecret(dir: string | undefined, file: string): Promise<string> {
  if (!secretFile.safeParse(file).success) throw new Error('the name of a secret file must not be a path')
  if (dir === undefined) throw new Error(`cannot read the secret ${file}: set node.secretsDir on every node`)
  try {
    const secret = decodeSecret(await readLimitedFile(join(dir, file), KEY_FILE_BYTES_MAX))
    if (isPlaceholder(secret)) throw new Error(PLACEHOLDER_IN_FILE)
    return secret
  } catch (error) {
    const cause = systemErrorCode((error as Error).cause ?? error) ?? errorMessage(error)
    throw new Error(`cannot read the secret ${file} in ${dir} (${cause}); every node needs the file`, {
      cause: error,
    })
  }
}
