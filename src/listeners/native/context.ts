import { createPrivateKey, type X509Certificate } from 'node:crypto'
import { getCACertificates } from 'node:tls'
import { completeChain } from '../../../core/pem-certificates.ts'
import { certificatesOf, type LoadedTls } from '../tls-files.ts'
import type { Addon, Context } from './addon.ts'

/** Returns the addon's equivalent of Node's secure context. Throws if the addon cannot use the files. */
export function createContext(
  addon: Addon,
  tls: LoadedTls,
  requiresCertificate: boolean,
  alpnProtocol?: string,
): Context {
  const chain = serverChain(tls)
  const key = createPrivateKey(tls.key)
  if (chain[0]?.checkPrivateKey(key) !== true) throw new Error('tls.certFile has an unusual PEM format')
  return new addon.Context({
    chain: chain.map(({ raw }) => raw),
    key: key.export({ type: 'pkcs8', format: 'der' }),
    clientCa: tls.ca,
    crls: tls.crl?.map(String) ?? [],
    requiresCertificate,
    alpnProtocol,
  })
}

/** Like OpenSSL, completes a single certificate with its issuers from the trusted CAs. */
function serverChain({ cert, ca }: LoadedTls): X509Certificate[] {
  const chain = certificatesOf(cert)
  if (chain.length > 1) return chain
  return completeChain(chain, certificatesOf(ca ?? getCACertificates('extra').join('\n')))
}
