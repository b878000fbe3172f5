import { resolve } from 'node:path'
import { decodeSecret } from '../../../core/decode-text.ts'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from '../../auth/auth-file.ts'
import type { UserLookup } from '../../auth/postgres/row-reader.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { readTls } from '../../connectors/types/read-tls.ts'
import type { PostgresSecrets } from '../../postgres/postgres-lookup.ts'

export async function openUserLookup(config: NodeConfig): Promise<UserLookup> {
  const { url = '', query = '', timeoutMs } = config.auth.postgres
  const { PostgresLookup } = await import('../../postgres/postgres-lookup.ts')
  return new PostgresLookup({ url, query, timeoutMs }, () => readPostgresSecrets(config))
}

/** Reads the files that `auth.postgres` names. Rejects with AUTH_FILE_INVALID. */
export async function readPostgresSecrets({ auth, node }: NodeConfig): Promise<PostgresSecrets> {
  const { passwordFile, tls } = auth.postgres
  const readSecret = async (file: string): Promise<string> => {
    const path = resolve(node.secretsDir ?? '', file)
    try {
      return decodeSecret(await readLimitedFile(path, KEY_FILE_BYTES_MAX))
    } catch (error) {
      throw new Error(`cannot read ${path}: ${errorMessage(error)}`, { cause: error })
    }
  }
  try {
    return {
      password: passwordFile && (await readSecret(passwordFile)),
      tls: tls && (await readTls(tls, { readSecret })),
    }
  } catch (error) {
    throw new GrapevineError('AUTH_FILE_INVALID', `auth.postgres: ${errorMessage(error)}`, { cause: error })
  }
}
