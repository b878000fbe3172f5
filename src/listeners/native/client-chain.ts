import { X509Certificate } from 'node:crypto'
import type { ClientChain } from '../peer-certificate.ts'
import type { HandshakeResult } from './addon.ts'

/** Node's names for the `X509_V_ERR` codes that peer-certificate.ts explains. For all others, the log has OpenSSL's description. */
const VERIFY_CODES: Readonly<Record<number, string>> = {
  2: 'UNABLE_TO_GET_ISSUER_CERT',
  3: 'UNABLE_TO_GET_CRL',
  8: 'CRL_SIGNATURE_FAILURE',
  9: 'CERT_NOT_YET_VALID',
  10: 'CERT_HAS_EXPIRED',
  11: 'CRL_NOT_YET_VALID',
  12: 'CRL_HAS_EXPIRED',
  18: 'DEPTH_ZERO_SELF_SIGNED_CERT',
  19: 'SELF_SIGNED_CERT_IN_CHAIN',
  20: 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  21: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  22: 'CERT_CHAIN_TOO_LONG',
  23: 'CERT_REVOKED',
  26: 'INVALID_PURPOSE',
}

/** Returns undefined if the client presented no certificate. The addon has checked that each one parses. */
export function clientChain({
  chain: [leaf, ...issuers],
  verifyError,
  verifyReason,
}: HandshakeResult): ClientChain | undefined {
  if (leaf === undefined) return undefined
  return {
    leaf: fromDer(leaf),
    issuers: { [Symbol.iterator]: () => parsed(issuers) },
    issuersDer: issuers,
    isChainLost: false,
    code: verifyError === 0 ? undefined : (VERIFY_CODES[verifyError] ?? 'UNSPECIFIED'),
    reason: verifyReason,
  }
}

function* parsed(certificates: readonly Buffer[]): Generator<X509Certificate> {
  for (const der of certificates) yield fromDer(der)
}

/** `X509Certificate` searches its input for PEM first, so given DER it would return an unverified certificate embedded in any field. */
function fromDer(der: Buffer): X509Certificate {
  const lines = der.toString('base64').replace(/.{1,64}/g, '$&\n')
  return new X509Certificate(`-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`)
}
