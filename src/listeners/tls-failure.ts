import type { TLSSocket } from 'node:tls'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { certificateFault, MISSING_CERTIFICATE } from './peer-certificate.ts'
import { remoteOf } from './remote-address.ts'
import type { ListenerComponents } from './listener.ts'

type EndLog = ListenerComponents['ended']

/** Records a failed handshake of Node's TLS, described for the operator. */
export function noteTlsFailure(
  ended: EndLog,
  error: Error & { readonly reason?: unknown },
  socket: TLSSocket,
): void {
  const remote = remoteOf(socket)
  const code = systemErrorCode(error)
  // If OpenSSL rejects a required client certificate, Node closes the connection itself and records the reason only on the socket.
  const fault = certificateFault(socket)
  if (fault !== undefined) return ended.note('tls', { remote, detail: fault })
  const reason = typeof error.reason === 'string' ? error.reason : (code ?? errorMessage(error)) // OpenSSL errors have a reason
  noteHandshakeFailure(ended, reason, remote)
}

/** `reason` is one of Node's error codes, or a message of OpenSSL or rustls. */
export function noteHandshakeFailure(ended: EndLog, reason: string, remote: string): void {
  ended.note(reason === 'ECONNRESET' ? 'silent' : 'tls', { remote, detail: explained(reason) })
}

function explained(reason: string): string {
  switch (reason) {
    case 'ECONNRESET':
      return 'the client disconnected during the TLS handshake'
    case 'ERR_TLS_HANDSHAKE_TIMEOUT':
      return 'the handshake timed out'
    case 'http request':
      return 'received an HTTP request without TLS'
    case 'peer did not return a certificate':
    case 'peer sent no certificates':
      return MISSING_CERTIFICATE
    case 'wrong curve':
    case 'wrong signature type':
    case 'unexpected error: wrong signature type':
      return 'the client used a key type, curve or signature algorithm that is not allowed in this TLS version'
    case 'wrong version number':
      return 'the input is not TLS: for plain MQTT, connect to mqtt.port'
    default:
      return /unknown ?ca|certificate ?unknown|bad ?certificate/i.test(reason)
        ? `the client does not trust the certificate of this node: configure it with the issuing CA certificate (${reason})`
        : reason
  }
}
