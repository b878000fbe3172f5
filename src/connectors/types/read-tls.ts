import { createSecureContext } from 'node:tls'
import { errorMessage } from '../../../core/errors.ts'
import type { DriverContext } from '../../../core/ports/connectors.ts'

type TlsFiles = Readonly<Partial<Record<'caFile' | 'certFile' | 'keyFile', string | undefined>>>

/** Reads and validates a connector's TLS files, because client libraries report invalid ones late or not at all. */
export async function readTls(
  files: TlsFiles,
  context: Pick<DriverContext, 'readSecret'>,
): Promise<Record<'ca' | 'cert' | 'key', string | undefined>> {
  const read = async (file: string | undefined) => (file === undefined ? undefined : context.readSecret(file))
  const [ca, cert, key] = await Promise.all([files.caFile, files.certFile, files.keyFile].map(read))
  if (ca?.includes('BEGIN CERTIFICATE') === false) throw new Error('tls.caFile contains no PEM certificate')
  try {
    createSecureContext({ ca, cert, key })
  } catch (error) {
    throw new Error(`cannot use tls.certFile and tls.keyFile: ${errorMessage(error)}`, { cause: error })
  }
  return { ca, cert, key }
}
