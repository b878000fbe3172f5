/**
 * Certificate revocation for one listener.
 *
 * Node makes OpenSSL demand a CRL from every CA in a chain, and reports only the last verification error, so a missing CRL cannot be
 * tolerated afterwards. OpenSSL therefore gets the CRLs only if they cover whole chains. Otherwise it verifies the chain without them,
 * and `check` checks the CRLs. In both cases `revokes` checks established connections after a reload.
 */
import type { X509Certificate } from 'node:crypto'
import { certificateId, type CertificateId, type RevocationList } from './revocation-list.ts'

/** Maximum intermediate certificates examined per client, which bounds the signature checks that a client can cause. */
export const SENT_CERTIFICATES_MAX = 10

interface ChainCertificate extends CertificateId {
  readonly certificate: X509Certificate
}

export interface ChainCheck {
  /** The client's certificate and the CAs above it. */
  readonly ids: readonly CertificateId[]
  /** True if the chain leads to a root in the CA file. */
  readonly isAnchored: boolean
  /** An OpenSSL verification code; undefined if the chain is acceptable. */
  readonly code: string | undefined
}

export class Revocations {
  /** True if each CA that has a CRL, and each CA above it, is in the CA file and has a CRL. */
  readonly coversWholeChains: boolean
  readonly #lists: readonly RevocationList[]
  readonly #authorities: readonly ChainCertificate[]

  constructor(lists: readonly RevocationList[], authorities: readonly X509Certificate[]) {
    this.#lists = lists
    this.#authorities = authorities.map(identified)
    const issuers = new Set(lists.map(({ issuer }) => issuer))
    this.coversWholeChains = [...issuers].every(name => {
      const own = this.#authorities.filter(({ subject }) => subject === name)
      return own.length > 0 && own.every(({ issuer }) => issuers.has(issuer))
    })
  }

  revokes(ids: readonly CertificateId[]): boolean {
    return this.#lists.some(list => ids.some(id => list.revokes(id)))
  }

  /** Checks the revocation of a client certificate that OpenSSL has accepted, and of the chain that the client sent. */
  check(leaf: X509Certificate, sentIssuers: Iterable<X509Certificate>, nowMs: number): ChainCheck {
    const sent: X509Certificate[] = []
    for (const issuer of sentIssuers) if (sent.push(issuer) > SENT_CERTIFICATES_MAX) break
    const isTooLong = sent.length > SENT_CERTIFICATES_MAX
    const candidates = [...this.#authorities, ...sent.slice(0, SENT_CERTIFICATES_MAX).map(identified)]
    // Every possible issuer is added to the chain and visited, so that an extra certificate cannot hide a revoked one.
    const first = identified(leaf)
    const chain = new Set([first])
    let code: string | undefined
    for (const link of chain) {
      if (link !== first && link.issuer === link.subject && this.#authorities.includes(link)) continue
      const issuers = candidates.filter(candidate => this.#isIssuer(candidate, link))
      for (const issuer of issuers) chain.add(issuer)
      if (!this.coversWholeChains) code ??= this.#listFault(link, issuers, link === first, nowMs)
    }
    const isAnchored = this.#authorities.some(root => root.issuer === root.subject && chain.has(root))
    if (!this.coversWholeChains && isTooLong) code ??= 'CERT_CHAIN_TOO_LONG'
    if (!this.coversWholeChains && !isAnchored) code ??= 'UNABLE_TO_GET_ISSUER_CERT'
    const ids = [...chain].map(({ issuer, serial, subject }) => ({ issuer, serial, subject }))
    return { ids, isAnchored, code: this.revokes(ids) ? 'CERT_REVOKED' : code }
  }

  #isIssuer(candidate: ChainCertificate, { issuer, certificate }: ChainCertificate): boolean {
    if (candidate.subject !== issuer || !certificate.checkIssued(candidate.certificate)) return false
    // Unless `coversWholeChains`, `#listFault` verifies CRLs with the candidate's key, so that key must have signed the certificate.
    return this.coversWholeChains || certificate.verify(candidate.certificate.publicKey)
  }

  /** Returns an OpenSSL code if the issuer's CRLs are unusable. A missing CRL is an error only for the leaf. */
  #listFault(
    { issuer, certificate }: ChainCertificate,
    issuers: readonly ChainCertificate[],
    isLeaf: boolean,
    nowMs: number,
  ): string | undefined {
    const named = this.#lists.filter(list => list.issuer === issuer && list.isCompleteFor(certificate))
    if (named.length === 0) return isLeaf ? 'UNABLE_TO_GET_CRL' : undefined
    if (issuers.length === 0) return undefined // no issuer to verify the CRLs with; `check` fails unless some path reaches a root
    const signed = named.filter(list => issuers.some(each => list.isSignedBy(each.certificate)))
    if (signed.length === 0) return 'CRL_SIGNATURE_FAILURE'
    const issued = signed.filter(list => list.thisUpdateMs <= nowMs)
    if (issued.length === 0) return 'CRL_NOT_YET_VALID'
    return issued.some(list => nowMs < list.nextUpdateMs) ? undefined : 'CRL_HAS_EXPIRED'
  }
}

function identified(certificate: X509Certificate): ChainCertificate {
  return { ...certificateId(certificate), certificate }
}
