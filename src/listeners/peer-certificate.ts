import { hash, type X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import type { Server, TLSSocket } from 'node:tls'
import { errorMessage } from '../../core/errors.ts'
import type { PeerCertificate } from '../../core/ports/byte-stream.ts'
import { parentOf, verifyReasonOf } from '../system/socket-internals.ts'
import type { ClientAuthorities, Lineage, SentCertificates } from './client-authorities.ts'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'
import type { CertificateId } from './revocation-list.ts'
import type { Revocations } from './revocations.ts'

export const MISSING_CERTIFICATE = 'the client presented no certificate, which tls.clientCertificate requires'

/** The certificates that a client sent, and OpenSSL's verdict on them. */
export interface ClientChain extends SentCertificates {
  /** The verification error; undefined if the chain is valid. */
  readonly code: string | undefined
  /** OpenSSL's description of the error, which Node has no code for in many cases. */
  readonly reason: string | undefined
}

/** The part of a client's chain that is kept while the client is connected. */
export interface Presented {
  readonly certificate: PeerCertificate
  readonly chain: readonly CertificateId[]
  /** Undefined if the certificate was invalid at the handshake. */
  readonly lineage: Lineage | undefined
  readonly screen: CertificateScreen
}

/** A listener's policy for client certificates, under either TLS engine. */
export class CertificateScreen {
  readonly isRequired: boolean
  /** The listener's current CAs; a reload replaces them. */
  authorities: ClientAuthorities | undefined
  /** The listener's current CRLs; a reload replaces them. */
  revocations: Revocations | undefined
  readonly components: ListenerComponents

  constructor(
    isRequired: boolean,
    { authorities, revocations }: Partial<Pick<CertificateScreen, 'authorities' | 'revocations'>>,
    components: ListenerComponents,
  ) {
    this.isRequired = isRequired
    this.authorities = authorities
    this.revocations = revocations
    this.components = components
  }

  /** `verifiedBy` are the CAs at the start of the handshake, which a reload may have replaced since. */
  inspect(sent: ClientChain | undefined, verifiedBy = this.authorities): Presented | undefined {
    if (sent === undefined) return undefined
    const { leaf, issuers, code, reason } = sent
    let fault = code === undefined ? undefined : faultOf(code, reason)
    let chain: readonly CertificateId[] = []
    const nowMs = this.components.clock.wallNow()
    // For a resumed session, OpenSSL repeats the verdict of the first handshake.
    if (sent.isChainLost && nowMs > leaf.validToDate.getTime()) fault ??= faultOf('CERT_HAS_EXPIRED')
    try {
      const checked = fault === undefined ? this.revocations?.check(leaf, issuers, nowMs) : undefined
      chain = checked?.ids ?? []
      if (checked?.code !== undefined) fault = faultOf(checked.code)
      // OpenSSL reports only its last error, and an untrusted CA has no CRL either.
      if (code === 'UNABLE_TO_GET_CRL' && this.revocations?.check(leaf, issuers, nowMs).isAnchored === false)
        fault = faultOf(
          leaf.issuer === leaf.subject ? 'DEPTH_ZERO_SELF_SIGNED_CERT' : 'SELF_SIGNED_CERT_IN_CHAIN',
        )
    } catch (error) {
      fault = `the client certificate cannot be checked against tls.clientCrlFile (${errorMessage(error)})`
    }
    const { raw } = leaf
    const certificate = {
      fault,
      commonName: commonNameOf(leaf),
      alternativeName: firstAlternativeName(leaf),
      fingerprint: hash('sha256', raw),
      raw,
    }
    const lineage = fault === undefined ? verifiedBy?.lineageOf(sent) : undefined
    return { certificate, chain, lineage, screen: this }
  }

  /** Returns false, and records why, if a required certificate is missing or invalid. */
  admits(found: Presented | undefined, remote: string): boolean {
    const detail = found === undefined ? MISSING_CERTIFICATE : currentCertificate(found).fault
    if (detail === undefined || !this.isRequired) return true
    this.components.ended.note('tls', { remote, detail })
    return false
  }
}

interface Captured {
  readonly screen: CertificateScreen
  readonly leaf?: X509Certificate | undefined
  readonly reason?: string | undefined
}

const presented = new WeakMap<Socket, Presented>()
/** Saved by `captureChain`, and kept until `chainOf` reads it after the handshake. */
const captured = new WeakMap<Socket, Captured>()

/** The client's certificate, valid or not, checked against the current CAs and CRLs. Must be cheap: a reload calls it for every client. */
export function currentCertificate({ certificate, chain, lineage, screen }: Presented): PeerCertificate {
  if (lineage !== undefined && screen.authorities?.trusts(lineage) !== true)
    return { ...certificate, fault: `the client certificate ${UNKNOWN_AUTHORITY}` }
  return screen.revocations?.revokes(chain) === true
    ? { ...certificate, fault: faultOf('CERT_REVOKED') }
    : certificate
}

export function certificateOf(socket: Socket): PeerCertificate | undefined {
  const found = presented.get(socket)
  return found && currentCertificate(found)
}

/** Records each client's certificate before other handlers run; closes the socket if a required one is invalid. */
export function screenCertificates(server: Server, screen: CertificateScreen): void {
  /** By TCP socket, during its handshake. */
  const verifiers = new WeakMap<Socket, ClientAuthorities | undefined>()
  if (screen.authorities !== undefined) {
    server.on('connection', (socket: Socket) => verifiers.set(socket, screen.authorities))
    server.on('keylog', (_line, socket) => captureChain(socket, screen))
  }
  const handlers = server.listeners('secureConnection')
  server.removeAllListeners('secureConnection')
  server.on('secureConnection', socket => {
    const tcpSocket = parentOf(socket) ?? socket
    const found = screen.inspect(chainOf(socket), verifiers.get(tcpSocket))
    verifiers.delete(tcpSocket)
    if (found !== undefined) presented.set(socket, found)
    if (screen.admits(found, remoteOf(socket))) for (const handler of handlers) handler.call(server, socket)
    else socket.destroy()
  })
}

/**
 * Only the first call of `getPeerX509Certificate` returns the intermediate certificates that the client sent, and some Node versions make
 * that call themselves before `secureConnection`. Node also destroys a refused socket before it reports the failure.
 * `keylog` is the one event that exposes every socket earlier; the keys are not used.
 */
function captureChain(socket: TLSSocket, screen: CertificateScreen): void {
  if (captured.has(socket)) return
  captured.set(socket, { screen })
  socket.prependOnceListener('secure', () =>
    captured.set(socket, { screen, leaf: socket.getPeerX509Certificate(), reason: verifyReasonOf(socket) }),
  )
}

function chainOf(socket: TLSSocket): ClientChain | undefined {
  const saved = captured.get(socket)
  captured.delete(socket)
  const leaf = saved?.leaf ?? socket.getPeerX509Certificate()
  if (leaf === undefined) return undefined
  const reason = saved?.reason ?? verifyReasonOf(socket)
  const issuers = [...issuersOf(leaf)]
  const issuersDer = issuers.map(({ raw }) => raw)
  const isChainLost = socket.isSessionReused()
  return { leaf, issuers, issuersDer, isChainLost, code: verificationCode(socket), reason }
}

function* issuersOf(leaf: X509Certificate): Generator<X509Certificate> {
  for (let sent = leaf.issuerCertificate; sent !== undefined; sent = sent.issuerCertificate) yield sent
}

/**
 * Returns the certificate's common name; undefined if there are several, because none of them identifies the client.
 */
function commonNameOf(leaf: X509Certificate): string | undefined {
  const { subject } = leaf.toLegacyObject() as { readonly subject?: { readonly CN?: unknown } }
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
  const code = verificationCode(socket)
  if (code === undefined) return undefined
  return captured.get(socket)?.screen.inspect(chainOf(socket))?.certificate.fault ?? faultOf(code)
}

function verificationCode(socket: TLSSocket): string | undefined {
  // Declared as an Error, but on a server socket it is the verification code.
  return (socket.authorizationError as unknown as string | null | undefined) ?? undefined
}

function faultOf(code: string, reason = code): string {
  return `the client certificate ${FAULTS[code] ?? `is not accepted (${reason})`}`
}

const UNKNOWN_AUTHORITY = 'was issued by a CA that is not in tls.clientCaFile'
const UNKNOWN_ISSUER = `${UNKNOWN_AUTHORITY}, or the client omitted an intermediate certificate`

const FAULTS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'has expired, or a CA certificate in its chain has',
  CERT_NOT_YET_VALID: 'is not valid yet; check the clock of this machine',
  CERT_REVOKED: 'was revoked',
  CRL_HAS_EXPIRED: 'cannot be checked: the CRL has expired; renew tls.clientCrlFile',
  CRL_NOT_YET_VALID: 'cannot be checked: the CRL is not valid yet; check the clock of this machine',
  CRL_SIGNATURE_FAILURE: 'cannot be checked: the CRL in tls.clientCrlFile is not signed by its CA',
  UNABLE_TO_GET_CRL: 'cannot be checked: tls.clientCrlFile has no CRL of the issuing CA; add one',
  UNABLE_TO_GET_ISSUER_CERT:
    'has a chain that ends at an intermediate CA; add the root CA, and any CA between them, to tls.clientCaFile',
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_ISSUER,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_ISSUER,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: 'is self-signed and not in tls.clientCaFile',
  INVALID_PURPOSE: 'is not valid for client authentication; check the key usage and CA flags in its chain',
  CERT_CHAIN_TOO_LONG: 'has too many certificates in its chain',
}
