import type { CredentialSource } from '../../core/ports/access-policy.ts'
import { denied, UNKNOWN } from './verdicts.ts'

const FIELDS = { cn: 'commonName', san: 'alternativeName', fingerprint: 'fingerprint' } as const

/** mTLS authentication: takes the user name from the client certificate. The listener checks validity and revocation. */
export function certificateCredentials(clientUsername: keyof typeof FIELDS): CredentialSource {
  const field = FIELDS[clientUsername]
  return {
    check({ certificate }, done) {
      if (certificate === undefined) return done(UNKNOWN)
      const { fault, [field]: username = '' } = certificate
      if (fault !== undefined) done(denied(fault))
      else if (username === '') done(denied(NAMELESS[field]))
      else done({ type: 'allowed', username })
    },
  }
}

const NAMELESS = {
  commonName: 'the client certificate must have exactly one common name for tls.clientUsername: cn',
  alternativeName:
    'the first subject alternative name of the client certificate is missing or has no text form; set tls.clientUsername to cn or fingerprint',
  fingerprint: '',
}
