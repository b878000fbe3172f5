/**
 * One version of a listener's `clientCaFile`. It decides whether a client that was verified under an earlier version is still trusted.
 *
 * Node does not expose the chain that OpenSSL built, so this module traces it again. Clients with the same issuer and the same intermediate
 * certificates share a `Lineage`, so that neither a handshake nor a reload has to verify signatures for each client.
 * Dates are ignored, because expiry does not close a connection.
 */
import { hash, type X509Certificate } from 'node:crypto'
import { SENT_CERTIFICATES_MAX } from './revocations.ts'

/** Maximum number of distinct sets of intermediate certificates that are cached. */
const CACHED_CHAINS_MAX = 256

/** The certificates that a client sent. */
export interface SentCertificates {
  readonly leaf: X509Certificate
  /** Lazy, because parsing is expensive. */
  readonly issuers: Iterable<X509Certificate>
  readonly issuersDer: readonly Buffer[]
  /** True for a session that Node's TLS resumed, which has only the leaf. */
  readonly isChainLost: boolean
}

interface Authority {
  readonly certificate: X509Certificate
  readonly keyDigest: string
  /** The names and the key, which a renewal does not change. */
  readonly id: string
}

/** The basis on which a group of clients is trusted. */
export interface Lineage {
  /** The ids of the certificates in the CA file that the chain uses. */
  required: readonly string[]
  /** The chain of one of the clients, with which another path to a root can be found. */
  readonly sample?: { readonly leaf: X509Certificate; readonly sent: readonly Authority[] }
}

interface CachedChain {
  readonly sent: readonly Authority[]
  /** By the issuer of the leaf. */
  readonly lineages: Map<Authority, Lineage>
}

export class ClientAuthorities {
  readonly #authorities: readonly Authority[]
  readonly #ids: ReadonlySet<string>
  /** For a chain that cannot be traced. It may depend on any CA, so the removal of any CA ends its trust. */
  readonly #untraced: Lineage
  /** By the digest of the intermediate certificates, oldest first. */
  readonly #chains = new Map<string, CachedChain>()
  readonly #verdicts = new WeakMap<Lineage, boolean>()

  constructor(certificates: readonly X509Certificate[]) {
    this.#authorities = certificates.map(authorityOf)
    this.#ids = new Set(this.#authorities.map(({ id }) => id))
    this.#untraced = { required: [...this.#ids] }
  }

  /** Call only for certificates that OpenSSL has accepted under this version of the file. */
  lineageOf(client: SentCertificates): Lineage {
    if (client.issuersDer.length > SENT_CERTIFICATES_MAX) return this.#untraced
    const { leaf } = client
    const { sent, lineages } = this.#chainOf(client)
    const issuer = issuerAmong([...this.#authorities, ...sent], leaf)
    const recalled = client.isChainLost ? this.#recall(leaf, issuer) : undefined
    if (recalled !== undefined || issuer === undefined) return recalled ?? this.#untraced
    return lineages.getOrInsertComputed(issuer, () => {
      const required = this.#pathToRoot(leaf, sent)
      return required === undefined ? this.#untraced : { required, sample: { leaf, sent } }
    })
  }

  trusts(lineage: Lineage): boolean {
    return this.#verdicts.getOrInsertComputed(lineage, ({ required, sample }) => {
      if (required.every(id => this.#ids.has(id))) return true
      const path = sample && this.#pathToRoot(sample.leaf, sample.sent)
      if (path !== undefined) lineage.required = path
      return path !== undefined
    })
  }

  #chainOf({ issuers, issuersDer }: SentCertificates): CachedChain {
    const chain = this.#chains.getOrInsertComputed(hash('sha256', Buffer.concat(issuersDer)), () => ({
      sent: Array.from(issuers, authorityOf),
      lineages: new Map(),
    }))
    if (this.#chains.size > CACHED_CHAINS_MAX) this.#chains.delete(this.#chains.keys().next().value!)
    return chain
  }

  /** Finds the intermediate certificates of a resumed session among those that clients of the same issuer have sent. */
  #recall(leaf: X509Certificate, issuerInFile: Authority | undefined): Lineage | undefined {
    if (this.#authorities.length === 1) return undefined // every chain ends at that CA
    for (const { sent, lineages } of this.#chains.values()) {
      if (sent.length === 0) continue
      for (const [issuer, lineage] of lineages) {
        if (issuer === issuerInFile) return lineage
        if (issuerInFile === undefined && isIssuedBy(leaf, issuer)) return lineage
      }
    }
    return undefined
  }

  /** Returns the ids of the file's certificates on a path from `leaf` to a root in the file; undefined if there is no such path. */
  #pathToRoot(leaf: X509Certificate, sent: readonly Authority[]): string[] | undefined {
    const unvisited = new Set([...this.#authorities, ...sent.filter(({ certificate }) => certificate.ca)])
    const climb = (link: X509Certificate): string[] | undefined => {
      for (const issuer of unvisited) {
        if (!isIssuedBy(link, issuer)) continue
        unvisited.delete(issuer)
        const isInFile = this.#authorities.includes(issuer)
        const above = isInFile && isIssuedBy(issuer.certificate, issuer) ? [] : climb(issuer.certificate)
        if (above !== undefined) return isInFile ? [issuer.id, ...above] : above
      }
      return undefined
    }
    return climb(leaf)
  }
}

/**
 * OpenSSL has verified the signature, so it is verified again only to choose between several keys. A self-signed leaf is its own issuer.
 */
function issuerAmong(candidates: readonly Authority[], leaf: X509Certificate): Authority | undefined {
  const named = candidates.filter(
    ({ certificate }) => leaf.checkIssued(certificate) || leaf.raw.equals(certificate.raw),
  )
  const [first] = named
  if (named.every(({ keyDigest }) => keyDigest === first?.keyDigest)) return first
  return named.find(candidate => isIssuedBy(leaf, candidate))
}

function isIssuedBy(link: X509Certificate, { certificate, keyDigest }: Authority): boolean {
  // `checkIssued` alone rejects a CA that was renewed with another key identifier, and a self-signed leaf without `keyCertSign`.
  const isNamed = link.issuer === certificate.subject || link.checkIssued(certificate)
  return isNamed && keyDigest !== '' && link.verify(certificate.publicKey)
}

function authorityOf(certificate: X509Certificate): Authority {
  const keyDigest = keyDigestOf(certificate)
  return { certificate, keyDigest, id: JSON.stringify([certificate.subject, certificate.issuer, keyDigest]) }
}

/** Returns '' for a key that OpenSSL cannot read. */
function keyDigestOf(certificate: X509Certificate): string {
  try {
    return hash('sha256', certificate.publicKey.export({ type: 'spki', format: 'der' }))
  } catch {
    return ''
  }
}
