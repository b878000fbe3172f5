import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { failureOf } from '../../src/http/http-client.ts'

/** The token, scheme or certificate is wrong, so a retry would not help. */
export class AdminAccessError extends GrapevineError {
  constructor(message: string, cause?: unknown) {
    super('ADMIN_UNREACHABLE', message, { cause })
  }
}

/** Explains why a request to `url` got no response. */
export function connectionError(url: string, error: unknown): GrapevineError {
  if (error instanceof AdminAccessError) return error
  const code = systemErrorCode(error)
  const fault = tlsFault(code ?? '', error)
  if (fault !== undefined) return new AdminAccessError(`${url} ${fault}`, error)
  return new GrapevineError(
    'ADMIN_UNREACHABLE',
    `no node answers at ${url} (${failureOf(error)}); check that it is running, or set its admin address with --admin URL`,
    { cause: error },
  )
}

/** A timeout does not show that no node runs at `url`, or that a change has failed. */
export function timeoutError(url: string, method: string, timeoutMs: number): GrapevineError {
  const outcome = method === 'GET' ? '' : '; the request may still take effect'
  return new GrapevineError(
    'ADMIN_UNREACHABLE',
    `${url} did not respond within ${timeoutMs / 1000} s; the node may be overloaded or paused, or the network may be dropping packets${outcome}`,
  )
}

function tlsFault(code: string, error: unknown): string | undefined {
  if (/wrong version number|packet length too long/.test(errorMessage(error)))
    return 'does not serve HTTPS; use http:// in --admin, or set admin.tls on the node'
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const { host, cert } = error as { host: string; cert?: { subjectaltname?: string } }
    return `has a certificate for ${cert?.subjectaltname ?? 'another name'}, not for ${host}; connect with a name from the certificate, or issue one that includes ${host}`
  }
  if (code === 'CERT_HAS_EXPIRED')
    return 'has a certificate or CA that has expired; replace the files of admin.tls, which the node reloads within a minute'
  if (code === 'CERT_NOT_YET_VALID')
    return 'has a certificate that is not valid yet; check the clocks of this machine and of the issuer'
  if (/SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY)|^CERT_SIGNATURE_FAILURE/.test(code))
    return `has a certificate from an unknown CA (${code}); pass that CA with --admin-ca FILE, or set GRAPEVINE_ADMIN_CA`
  if (/^CERT_|^INVALID_(CA|PURPOSE)/.test(code))
    return `has an unusable certificate (${errorMessage(error)}); put a TLS server certificate in admin.tls.certFile`
  return undefined
}
