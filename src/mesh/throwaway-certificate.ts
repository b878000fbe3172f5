import { generateKeyPairSync } from 'node:crypto'
import { signCertificate } from './sign-certificate.ts'

const FOREVER = [new Date('2000-01-01T00:00:00Z'), new Date('9999-12-31T23:59:59Z')] as const

/** Generates a PEM key and a self-signed certificate. TLS requires one, but peers do not verify it. */
export function throwawayCertificate(): { readonly key: string; readonly cert: string } {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return {
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    cert: signCertificate(
      { subject: 'grapevine', issuer: 'grapevine', publicKey, validity: FOREVER },
      privateKey,
    ),
  }
}
