import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { rootCertificates } from 'node:tls'
import { decodePem, decodeSecret } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { parseCertificates } from '../../core/pem-certificates.ts'
import { isPlaceholder, PLACEHOLDER_IN_FILE } from '../../core/placeholder.ts'

const FILE_MIB_MAX = 4

/**
 * Paths of the PEM files and the password file, and the user name. `certFile` and `keyFile` take effect only together,
 * as do `username` and `passwordFile`.
 */
export interface EtcdAccessFiles {
  readonly caFile?: string | undefined
  readonly certFile?: string | undefined
  readonly keyFile?: string | undefined
  readonly username?: string | undefined
  readonly passwordFile?: string | undefined
}

/** Credentials that the node presents to etcd, and the CA by which it verifies etcd. */
export interface EtcdAccess {
  /** Set when the endpoints are https. */
  readonly tls?: {
    readonly rootCertificate: Buffer
    readonly privateKey?: Buffer
    readonly certChain?: Buffer
  }
  readonly auth?: { readonly username: string; readonly password: string }
  /** Updates `tls` from the files, unless they are unusable. Never rejects. */
  readonly refresh?: () => Promise<void>
}

type FileKey = 'caFile' | 'certFile' | 'keyFile' | 'passwordFile'

/**
 * Reads and validates the files. Rejects with ETCD_FILES_UNUSABLE, naming the configuration key, the path and the fix.
 * The PEM files are read only if an endpoint is https. Without `caFile`, the CAs bundled with Node.js are trusted.
 */
export async function readEtcdAccess(
  { caFile, certFile, keyFile, username, passwordFile }: EtcdAccessFiles,
  endpoints: readonly string[],
): Promise<EtcdAccess> {
  const isSecure = endpoints.some(endpoint => endpoint.startsWith('https:'))
  const auth =
    username === undefined || passwordFile === undefined
      ? {}
      : { auth: { username, password: await readPassword(passwordFile) } }
  if (!isSecure) return auth
  const rootCertificate =
    caFile === undefined ? Buffer.from(rootCertificates.join('\n')) : await readCertificate('caFile', caFile)
  if (certFile === undefined || keyFile === undefined) return { ...auth, tls: { rootCertificate } }
  const certChain = await readCertificate('certFile', certFile)
  const privateKey = await readKey(keyFile)
  if (!new X509Certificate(certChain).checkPrivateKey(createPrivateKey(privateKey))) {
    throw unusable(
      'keyFile',
      keyFile,
      `is not the key of the certificate in ${certFile}; use a matching certificate and key`,
    )
  }
  return { ...auth, tls: { rootCertificate, certChain, privateKey } }
}

/** Like `readEtcdAccess`, for a long-lived client: each new connection uses the PEM files as they are at that time. */
export async function followEtcdAccess(
  files: EtcdAccessFiles,
  endpoints: readonly string[],
): Promise<EtcdAccess> {
  const refresh = async (): Promise<void> => {
    const renewed = await readEtcdAccess({ ...files, passwordFile: undefined }, endpoints).catch(
      () => undefined,
    )
    if (renewed?.tls !== undefined) access.tls = renewed.tls
  }
  const access = { ...(await readEtcdAccess(files, endpoints)), refresh }
  return access
}

export function certificatesOf(bundle: Buffer | undefined): X509Certificate[] {
  return parseCertificates(bundle?.toString() ?? '', X509Certificate)
}

async function readPassword(path: string): Promise<string> {
  const password = await read('passwordFile', path, decodeSecret)
  if (password === '' || password.includes('\n')) {
    throw unusable('passwordFile', path, 'must contain only the password, on one line')
  }
  if (isPlaceholder(password)) throw unusable('passwordFile', path, `is unusable: ${PLACEHOLDER_IN_FILE}`)
  return password
}

async function readCertificate(key: 'caFile' | 'certFile', path: string): Promise<Buffer> {
  const pem = Buffer.from(await read(key, path, decodePem))
  try {
    if (certificatesOf(pem).length > 0) return pem
  } catch (error) {
    throw unusable(key, path, errorMessage(error), error)
  }
  throw unusable(key, path, 'is not a certificate; use a PEM file that begins with BEGIN CERTIFICATE')
}

async function readKey(path: string): Promise<Buffer> {
  const pem = await read('keyFile', path, decodePem)
  try {
    createPrivateKey(pem)
    return Buffer.from(pem)
  } catch (error) {
    const what = pem.includes('ENCRYPTED')
      ? 'is encrypted; store the key without a passphrase (openssl pkey -in … -out …)'
      : 'is not a private key; use a PEM file that begins with BEGIN PRIVATE KEY'
    throw unusable('keyFile', path, what, error)
  }
}

async function read(key: FileKey, path: string, decode: (bytes: Uint8Array) => string): Promise<string> {
  try {
    // Reading a FIFO or a device might never end.
    const stats = await stat(path)
    if (!stats.isFile() && !stats.isDirectory()) throw new Error('it is not a regular file')
    if (stats.size > FILE_MIB_MAX * 2 ** 20)
      throw new Error(`it is larger than the limit of ${FILE_MIB_MAX} MiB`)
    return decode(await readFile(path))
  } catch (error) {
    const code = systemErrorCode(error)
    const what =
      code === 'ENOENT'
        ? 'does not exist; correct the path'
        : `cannot be read (${code ?? errorMessage(error)}); use a file that this process may read`
    throw unusable(key, path, what, error)
  }
}

function unusable(key: FileKey, path: string, what: string, cause?: unknown): GrapevineError {
  return new GrapevineError('ETCD_FILES_UNUSABLE', `coordination.etcd.${key}: ${path} ${what}`, { cause })
}
