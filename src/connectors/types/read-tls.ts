import { X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'
import { errorMessage } from '../../../core/errors.ts'
import { parseCertificates } from '../../../core/pem-certificates.ts'
import type { DriverContext } from '../../../core/ports/connectors.ts'

type TlsFiles = Readonly<Partial<Record<'caFile' | 'certFile' | 'keyFile', string | undefined>>>

/** Reads and validates a connector's TLS files, because client libraries report invalid ones late or not at all. */
export async function readTls(
  files: TlsFiles,
  context: Pick<DriverContext, 'readSecret'>,
): Promise<Record<'ca' | 'cert' | 'key', string | undefined>> {
  // OpenSSL skips an indented block without an error.
  const read = async (file: string | undefined) =>
    file === undefined ? undefined : (await context.readSecret(file)).replace(/^[ \t\ufeff]+/gm, '')
  const [ca, cert, key] = await Promise.all([files.caFile, files.certFile, files.keyFile].map(read))
  checkCertificates('caFile', ca)
  checkCertificates('certFile', cert)
  try {
    createSecureContext({ ca, cert, key })
  } catch (error) {
    throw new Error(`cannot use tls.certFile and tls.keyFile: ${errorMessage(error)}`, { cause: error })
  }
  return { ca, cert, key }
}

function checkCertificates(key: keyof TlsFiles, pem: string | undefined): void {
  try {
    if (pem === undefined || parseCertificates(pem, X509Certificate).length > 0) return
  } catch (error) {
    throw new Error(`tls.${key}: ${errorMessage(error)}`, { cause: error })
  }
  throw new Error(`tls.${key} contains no PEM certificate`)
}
