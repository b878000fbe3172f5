import { constants, createHash, createPrivateKey, X509Certificate, type KeyObject } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { createSecureContext, type SecureContextOptions } from 'node:tls'
import { decodePem } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import { completeChain, parseCertificates } from '../../core/pem-certificates.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { ClientAuthorities } from './client-authorities.ts'
import { keyExchangeGroups } from './key-exchange.ts'
import { RevocationList } from './revocation-list.ts'
import { Revocations } from './revocations.ts'
import { certificateValidities, crlValidities, type Validity } from './validity.ts'

const MIB = 1024 * 1024
const PEM_BYTES_MAX = 4 * MIB
/** Size limit of a CRL file, enough for about 150,000 entries. */
const CRL_BYTES_MAX = 8 * MIB

export interface LoadedTls extends SecureContextOptions {
  cert: string
  key: string
  ca?: string
  crl?: Buffer[]
  handshakeTimeout?: number
  /** The CAs of `clientCaFile`; undefined if that is not set. */
  authorities?: ClientAuthorities
  /** The CRLs of `clientCrlFile`; undefined if that is not set. */
  revocations?: Revocations
  /** SHA-256 of the certificate, CA and CRL files. */
  readonly filesDigest: string
  /** Expiry of the server certificate, in wall-clock ms. */
  readonly certificateEndsMs: number
  readonly validities: readonly Validity[]
  readonly source: TlsSource
}

export interface TlsSource {
  readonly files: TlsFiles
  /** The `fileVersions` just before the files were read. */
  readonly versions: string
}

/** Paths of PEM files: the server certificate with its chain, and its unencrypted private key. */
export interface TlsFiles {
  /** The configuration section, for error messages; `mqtt.tls` by default. */
  readonly section?: string
  readonly certFile: string
  readonly keyFile: string
  /** CAs from which the chain in `certFile` is completed. */
  readonly chainFile?: string | undefined
  /** CAs for client certificates. If undefined, no client certificate is requested. */
  readonly clientCaFile?: string | undefined
  /** CRLs for client certificate chains. A CRL's issuer may be in `clientCaFile`, or be an intermediate CA that only the client sends. */
  readonly clientCrlFile?: string | undefined
}

/**
 * Reads and validates the files, and returns the options for a TLS server. Rejects with TLS_FILES_UNUSABLE, naming the
 * configuration key and the path. An expired server certificate only causes a warning, because some clients accept it.
 */
export async function readTlsFiles(files: TlsFiles, { clock, logger }: ClockAndLogger): Promise<LoadedTls> {
  const { section = 'mqtt.tls', certFile, clientCaFile, clientCrlFile } = files
  const source = { files, versions: await fileVersions(files) }
  let cert = await readPem(files, 'certFile')
  const key = await readPem(files, 'keyFile')
  const given = checkCertificates(files, 'certFile', cert)
  const [certificate] = given
  if (!certificate.checkPrivateKey(parseKey(files, key))) {
    const what = `is not the key of the certificate in ${certFile}; use a matching certificate and key`
    throw unusable(files, 'keyFile', what)
  }
  const validities = certificateValidities(`${section}.certFile`, given)
  if (files.chainFile !== undefined) {
    const authorities = checkCertificates(files, 'chainFile', await readPem(files, 'chainFile'))
    const issuers = completeChain(given, authorities).slice(given.length)
    if (issuers.length > 0) cert = [cert, ...issuers].join('\n')
    validities.push(...certificateValidities(`${section}.chainFile`, issuers))
  }
  const digest = createHash('sha256').update(cert)
  const options: Omit<LoadedTls, 'filesDigest' | 'validities' | 'source'> = {
    cert,
    key,
    minVersion: 'TLSv1.2',
    ecdhCurve: await keyExchangeGroups(),
    handshakeTimeout: limits.tlsHandshakeTimeoutMs,
    certificateEndsMs: certificate.validToDate.getTime(),
  }
  if (clientCaFile !== undefined) {
    options.ca = await readPem(files, 'clientCaFile')
    const authorities = checkCertificates(files, 'clientCaFile', options.ca)
    options.authorities = new ClientAuthorities(authorities)
    digest.update(options.ca)
    validities.push(...certificateValidities(`${section}.clientCaFile`, authorities))
  }
  try {
    createSecureContext(options)
  } catch (error) {
    const what = `was rejected by OpenSSL (${errorMessage(error)}); issue a new certificate`
    throw unusable(files, 'certFile', what, error)
  }
  if (clientCrlFile !== undefined) {
    const { crl, lists } = parseCrls(files, await readPem(files, 'clientCrlFile'))
    for (const list of crl) digest.update(list)
    validities.push(...crlValidities(`${section}.clientCrlFile`, lists))
    options.revocations = new Revocations(lists, certificatesOf(options.ca ?? ''))
    if (options.revocations.coversWholeChains) options.crl = crl
    // Disable Node's TLS resumption: its resumed session lacks the client's intermediate certificates, which `Revocations.check` needs.
    else options.secureOptions = constants.SSL_OP_NO_TICKET
  }
  warnIfOutOfDate(certificate, certFile, clock.wallNow(), logger)
  return { ...options, validities, source, filesDigest: digest.digest('hex') }
}

/** Returns a text that changes whenever one of the files is written or replaced, also behind symbolic links. */
export async function fileVersions({
  certFile,
  keyFile,
  chainFile,
  clientCaFile,
  clientCrlFile,
}: TlsFiles): Promise<string> {
  const paths = [certFile, keyFile, chainFile, clientCaFile, clientCrlFile].filter(path => path !== undefined)
  const versions = paths.map(path =>
    stat(path).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, systemErrorCode),
  )
  return (await Promise.all(versions)).join()
}

type FileKey = Exclude<keyof TlsFiles, 'section'>

async function readPem(files: TlsFiles, key: FileKey): Promise<string> {
  const path = files[key] ?? ''
  const bytesMax = key === 'clientCrlFile' ? CRL_BYTES_MAX : PEM_BYTES_MAX
  let bytes: Buffer
  try {
    const stats = await stat(path)
    if (!stats.isFile() && !stats.isDirectory()) throw new Error('it is not a regular file')
    if (stats.size > bytesMax) throw new Error(`it is larger than the limit of ${bytesMax / MIB} MiB`)
    bytes = await readFile(path)
  } catch (error) {
    const code = systemErrorCode(error)
    const what =
      code === 'ENOENT'
        ? 'does not exist; give the path of a PEM file'
        : `cannot be read (${code ?? errorMessage(error)}); give the path of a PEM file that this process may read`
    throw unusable(files, key, what, error)
  }
  try {
    return decodePem(bytes)
  } catch (error) {
    throw unusable(files, key, `is not PEM text: ${errorMessage(error)}`, error)
  }
}

function checkCertificates(
  files: TlsFiles,
  key: FileKey,
  pem: string,
): [X509Certificate, ...X509Certificate[]] {
  let certificates: X509Certificate[]
  try {
    certificates = certificatesOf(pem)
  } catch (error) {
    throw unusable(files, key, errorMessage(error), error)
  }
  const [first, ...others] = certificates
  if (first !== undefined) return [first, ...others]
  throw unusable(files, key, 'is not a certificate; give a PEM file that begins with BEGIN CERTIFICATE')
}

/** Throws like `parseCertificates`. */
export function certificatesOf(pem: string): X509Certificate[] {
  return parseCertificates(pem, X509Certificate)
}

/** Parses each CRL separately, because Node loads only the first of a PEM string. Throws if any is damaged. */
function parseCrls(files: TlsFiles, pem: string): { crl: Buffer[]; lists: RevocationList[] } {
  const blocks = pem.match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g) ?? []
  const markerCount = pem.match(/X509 CRL-/g)?.length ?? 0
  if (markerCount === 0) {
    const what = 'is not a revocation list; give a PEM file that begins with BEGIN X509 CRL'
    throw unusable(files, 'clientCrlFile', what)
  }
  try {
    if (markerCount !== 2 * blocks.length) throw new Error('a BEGIN or END line is missing')
    const crl = blocks.map(block => Buffer.from(block))
    createSecureContext({ crl })
    const lists = blocks.map(
      block => new RevocationList(Buffer.from(block.split('-----')[2] ?? '', 'base64')),
    )
    return { crl, lists }
  } catch (error) {
    const what = `has a damaged CRL (${errorMessage(error)}); export it again`
    throw unusable(files, 'clientCrlFile', what, error)
  }
}

function parseKey(files: TlsFiles, pem: string): KeyObject {
  try {
    return createPrivateKey(pem)
  } catch (error) {
    const what = pem.includes('ENCRYPTED')
      ? 'is encrypted; store the key without a passphrase (openssl pkey -in … -out …)'
      : 'is not a private key; give a PEM file that begins with BEGIN PRIVATE KEY'
    throw unusable(files, 'keyFile', what, error)
  }
}

function warnIfOutOfDate(certificate: X509Certificate, path: string, nowMs: number, logger: Logger): void {
  const { validFromDate, validToDate } = certificate
  if (nowMs > validToDate.getTime()) {
    logger.warn('the TLS certificate has expired; most clients will refuse it until it is replaced', {
      event: 'tls.certificate-expired',
      path,
      expiredAt: validToDate.toISOString(),
    })
  } else if (nowMs < validFromDate.getTime()) {
    logger.warn('the TLS certificate is not valid yet; check it and the clock of this machine', {
      event: 'tls.certificate-not-yet-valid',
      path,
      validFrom: validFromDate.toISOString(),
    })
  }
}

function unusable(files: TlsFiles, key: FileKey, what: string, cause?: unknown): GrapevineError {
  const { section = 'mqtt.tls', [key]: path } = files
  return new GrapevineError('TLS_FILES_UNUSABLE', `${section}.${key}: ${path} ${what}`, { cause })
}
