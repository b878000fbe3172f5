import type { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import type { Server, TLSSocket } from 'node:tls'
import { errorMessage } from '../../core/errors.ts'
import type { PeerCertificate } from '../../core/ports/byte-stream.ts'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'
import type { CertificateId } from './revocation-list.ts'
import type { Revocations } from './revocations.ts'

/** The listener's current CRLs; a reload replaces them. */
type CurrentRevocations = () => Revocations | undefined

interface Presented {
  readonly certificate: PeerCertificate
  readonly chain: readonly CertificateId[]
  readonly revocations: CurrentRevocations
}

const presented = new WeakMap<Socket, Presented>()
/** Certificate chains saved by `captureChain`, kept until `inspect` reads them after the handshake. */
const captured = new WeakMap<Socket, X509Certificate | undefined>()

/** The client's certificate, valid or not, checked against the current CRLs. Must be cheap: a reload calls it for every client. */
export function certificateOf(socket: Socket): PeerCertificate | undefined {
  const found = presented.get(socket)
  if (found === undefined) return undefined
  const { certificate, chain, revocations } = found
  return revocations()?.revokes(chain) === true
    ? { ...certificate, fault: faultOf('CERT_REVOKED') }
    : certificate
}

/** Records each client's certificate before other handlers run; closes the socket if a required one is invalid. */
export function screenCertificates(
  server: Server,
  isRequired: boolean,
  revocations: CurrentRevocations,
  { clock, ended }: ListenerComponents,
): void {
  if (revocations() !== undefined) server.on('keylog', (_line, socket) => captureChain(socket))
  const handlers = server.listeners('secureConnection')
  server.removeAllListeners('secureConnection')
  server.on('secureConnection', socket => {
    const found = inspect(socket, revocations, clock.wallNow())
    if (found !== undefined) presented.set(socket, found)
    const detail = found?.certificate.fault
    if (detail === undefined || !isRequired) {
      for (const handler of handlers) handler.call(server, socket)
      return
    }
    ended.note('tls', { remote: remoteOf(socket), detail })
    socket.destroy()
  })
}

/**
 * Only the first call of `getPeerX509Certificate` returns the intermediate certificates that the client sent, and some Node versions make
 * that call themselves before `secureConnection`. `keylog` is the one event that exposes every socket earlier; the keys are not used.
 */
function captureChain(socket: TLSSocket): void {
  if (captured.has(socket)) return
  captured.set(socket, undefined)
  socket.prependOnceListener('secure', () => captured.set(socket, socket.getPeerX509Certificate()))
}

function inspect(socket: TLSSocket, revocations: CurrentRevocations, nowMs: number): Presented | undefined {
  const leaf = captured.get(socket) ?? socket.getPeerX509Certificate()
  captured.delete(socket)
  if (leaf === undefined) return undefined
  let fault = certificateFault(socket)
  let chain: readonly CertificateId[] = []
  try {
    const checked = fault === undefined ? revocations()?.check(leaf, nowMs) : undefined
    chain = checked?.ids ?? []
    if (checked?.code !== undefined) fault = faultOf(checked.code)
  } catch (error) {
    fault = `the client certificate cannot be checked against tls.clientCrlFile (${errorMessage(error)})`
  }
  const certificate = {
    fault,
    commonName: commonNameOf(socket),
    alternativeName: firstAlternativeName(leaf),
    fingerprint: leaf.fingerprint256.replaceAll(':', '').toLowerCase(),
    raw: leaf.raw,
  }
  return { certificate, chain, revocations }
}

/**
 * Returns the certificate's common name; undefined if there are several, because none of them identifies the client.
 */
function commonNameOf(socket: TLSSocket): string | undefined {
  const { subject } = socket.getPeerCertificate() as { readonly subject?: { readonly CN?: unknown } }
  return typeof subject?.CN === 'string' ? subject.CN : undefined
}

/**
 * Returns the first subject alternative name. Node formats them as `DNS:device-1, URI:urn:x`, with JSON quoting where
 * needed. A placeholder such as `<unsupported>` yields undefined, because different clients would share it.
 */
function firstAlternativeName({ subjectAltName = '' }: X509Certificate): string | undefined {
  const [, quoted, plain] = /^[^:]+:(?:("(?:[^"\\]|\\.)*")|([^,]*))/.exec(subjectAltName) ?? []
  const name = quoted === undefined ? plain : (JSON.parse(quoted) as string)
  return name === undefined || /^<(?:unsupported|invalid)|\ufffd/.test(name) ? undefined : name
}

/** Why OpenSSL rejected the client's certificate; undefined if it did not. */
export function certificateFault(socket: TLSSocket): string | undefined {
  // Declared as an Error, but on a server socket it is the verification code.
  const code = socket.authorizationError as unknown as string | null | undefined
  return code === null || code === undefined ? undefined : faultOf(code)
}

function faultOf(code: string): string {
  return `the client certificate ${FAULTS[code] ?? `is not accepted (${code})`}`
}

const UNKNOWN_AUTHORITY = 'was issued by a CA that is not in tls.clientCaFile'

const FAULTS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'has expired, or a CA certificate in its chain has',
  CERT_NOT_YET_VALID: 'is not valid yet; check the clock of this machine',
  CERT_REVOKED: 'was revoked',
  CRL_HAS_EXPIRED: 'cannot be checked: the CRL has expired; renew tls.clientCrlFile',
  CRL_NOT_YET_VALID: 'cannot be checked: the CRL is not valid yet; check the clock of this machine',
  CRL_SIGNATURE_FAILURE: 'cannot be checked: the CRL in tls.clientCrlFile is not signed by its CA',
  UNABLE_TO_GET_CRL: 'cannot be checked: tls.clientCrlFile has no CRL of the issuing CA; add one',
  UNABLE_TO_GET_ISSUER_CERT: UNKNOWN_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
}
