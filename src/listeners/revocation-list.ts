/**
 * Reads certificates and CRLs (RFC 5280) as far as revocation checks need; Node has no API for CRLs. The JavaScript ASN.1 libraries
 * build an object for every element, which takes seconds for a CRL with thousands of entries and milliseconds for each client.
 */
import { constants, verify, type X509Certificate } from 'node:crypto'

/** A DER element. `encoded` includes the tag and length. */
interface Element {
  readonly tag: number
  readonly content: Buffer
  readonly encoded: Buffer
}

const BOOLEAN = 0x01
const INTEGER = 0x02
const UTC_TIME = 0x17
const GENERALIZED_TIME = 0x18
const SEQUENCE = 0x30
/** The context-specific tags `[0]` and `[3]`, constructed. */
const FIELD_0 = 0xa0
const FIELD_3 = 0xa3

/** An object identifier. This file writes each one as its DER content in hexadecimal, without tag and length. */
const ISSUING_DISTRIBUTION_POINT = '551d1c'
const CRL_DISTRIBUTION_POINTS = '551d1f'
const AUTHORITY_KEY_IDENTIFIER = '551d23'
const RSA_PSS = '2a864886f70d01010a'
/** Digest names by object identifier, for signature algorithms (RSA, ECDSA, EdDSA) and for the hashes of RSA-PSS. */
const DIGESTS: Readonly<Record<string, string | null>> = {
  '2a864886f70d010105': 'sha1',
  '2a864886f70d01010b': 'sha256',
  '2a864886f70d01010c': 'sha384',
  '2a864886f70d01010d': 'sha512',
  '2a8648ce3d0401': 'sha1',
  '2a8648ce3d040302': 'sha256',
  '2a8648ce3d040303': 'sha384',
  '2a8648ce3d040304': 'sha512',
  '2b6570': null,
  '2b6571': null,
  '608648016503040201': 'sha256',
  '608648016503040202': 'sha384',
  '608648016503040203': 'sha512',
}

/** Identifies a certificate. `issuer` and `subject` are normalized by `nameOf`; `serial` is hexadecimal. */
export interface CertificateId {
  readonly issuer: string
  readonly serial: string
  readonly subject: string
}

export function certificateId(certificate: X509Certificate): CertificateId {
  const [serial, , issuer, , subject] = signedFields(certificate).filter(({ tag }) => tag !== FIELD_0)
  return { issuer: nameOf(issuer), serial: hexOf(serial), subject: nameOf(subject) }
}

export class RevocationList {
  readonly issuer: string
  /** Start of the CRL's validity, in wall-clock ms. */
  readonly thisUpdateMs: number
  /** End of the CRL's validity, in wall-clock ms; Infinity if the CRL states none. */
  readonly nextUpdateMs: number
  readonly #serials = new Set<string>()
  readonly #parts: readonly Element[]
  readonly #extensions: readonly Element[]
  /** Fingerprints of the CAs whose signature has been verified. Cached, because verifying hashes the whole CRL. */
  readonly #signers = new Set<string>()

  /** Throws if `der` is malformed. */
  constructor(der: Buffer) {
    this.#parts = children(children({ content: der })[0])
    const [, issuer, ...fields] = children(this.#parts[0]).filter(({ tag }) => tag !== INTEGER)
    const [thisUpdate, nextUpdate] = fields.filter(({ tag }) => tag === UTC_TIME || tag === GENERALIZED_TIME)
    if (thisUpdate === undefined) throw new Error('it has no date')
    this.issuer = nameOf(issuer)
    this.thisUpdateMs = timeOf(thisUpdate)
    this.nextUpdateMs = nextUpdate === undefined ? Infinity : timeOf(nextUpdate)
    for (const entry of elements(fields.find(({ tag }) => tag === SEQUENCE)))
      this.#serials.add(hexOf(children(entry)[0]))
    this.#extensions = children(children(fields.find(({ tag }) => tag === FIELD_0))[0])
  }

  revokes({ issuer, serial }: CertificateId): boolean {
    return issuer === this.issuer && this.#serials.has(serial)
  }

  /** True if the CA signed this CRL. False for a signature algorithm that is not supported. */
  isSignedBy(authority: X509Certificate): boolean {
    if (this.#signers.has(authority.fingerprint256)) return true
    const [signed, algorithm, signature] = this.#parts
    const [id, parameters] = children(algorithm)
    const isPss = hexOf(id) === RSA_PSS
    const digest = DIGESTS[hexOf(isPss ? children(children(children(parameters)[0])[0])[0] : id)]
    if (digest === undefined || signed === undefined || signature === undefined) return false
    const key = { key: authority.publicKey, ...(isPss && { padding: constants.RSA_PKCS1_PSS_PADDING }) }
    // Skip the signature's first byte: a BIT STRING begins with its count of unused bits.
    if (!verify(digest, signed.encoded, key, signature.content.subarray(1))) return false
    this.#signers.add(authority.fingerprint256)
    return true
  }

  /**
   * False for a delta or indirect CRL, and for one that has an unknown critical extension, covers only some revocation reasons, or has a
   * scope that excludes the certificate.
   */
  isCompleteFor(certificate: X509Certificate): boolean {
    return this.#extensions.every(extension => {
      const fields = children(extension)
      const id = hexOf(fields[0])
      if (id !== ISSUING_DISTRIBUTION_POINT)
        return id === AUTHORITY_KEY_IDENTIFIER || fields[1]?.tag !== BOOLEAN
      return children(children(fields.at(-1))[0]).every(scope => {
        if (scope.tag === FIELD_0)
          return distributionPointsOf(certificate).some(name => pointNames(scope).includes(name))
        // [1] is onlyContainsUserCerts, [2] is onlyContainsCACerts.
        return scope.tag === (certificate.ca ? 0x82 : 0x81)
      })
    })
  }
}

function signedFields({ raw }: X509Certificate): Element[] {
  const [signed] = children(children({ content: raw })[0])
  return children(signed)
}

/** Returns the names of all CRL distribution points of a certificate. */
function distributionPointsOf(certificate: X509Certificate): string[] {
  const [extensions] = children(signedFields(certificate).find(({ tag }) => tag === FIELD_3))
  const extension = children(extensions)
    .map(children)
    .find(([id]) => hexOf(id) === CRL_DISTRIBUTION_POINTS)
  const [points] = children(extension?.at(-1))
  return children(points)
    .flatMap(children)
    .filter(({ tag }) => tag === FIELD_0)
    .flatMap(pointNames)
}

/** Returns each name of a `distributionPoint` field as DER in hexadecimal. */
function pointNames(point: Element): string[] {
  return children(children(point)[0]).map(({ encoded }) => encoded.toString('hex'))
}

/** Normalizes a distinguished name for comparison, ignoring ASCII case, redundant spaces and string type tags. Text is not transcoded. */
function nameOf(name: Element | undefined): string {
  const attributes = children(name).flatMap(children).map(children)
  return JSON.stringify(
    attributes.map(([type, value]) => [
      hexOf(type),
      value?.content
        .toString('latin1')
        .replace(/[A-Z]/g, letter => letter.toLowerCase())
        .split(' ')
        .filter(word => word !== ''),
    ]),
  )
}

function timeOf({ tag, content }: Element): number {
  const text = content.toString('latin1')
  const century = tag === UTC_TIME ? (text < '50' ? '20' : '19') : ''
  const ms = Date.parse((century + text).replace(/^(\d{4})(..)(..)(..)(..)(.*)$/, '$1-$2-$3T$4:$5:$6'))
  if (Number.isNaN(ms)) throw new Error('it has an invalid date')
  return ms
}

function hexOf(element: Element | undefined): string {
  return element?.content.toString('hex') ?? ''
}

function children(parent: Pick<Element, 'content'> | undefined): Element[] {
  return [...elements(parent)]
}

function* elements(parent: Pick<Element, 'content'> | undefined): Iterable<Element> {
  const der = parent?.content ?? Buffer.alloc(0)
  for (let start = 0; start < der.length;) {
    const first = der[start + 1] ?? Infinity
    const lengthBytes = first < 0x80 ? 0 : first - 0x80
    const at = start + 2 + lengthBytes
    if (first === 0x80 || lengthBytes > 4 || at > der.length) throw new Error('it is not valid DER')
    const end = at + (lengthBytes === 0 ? first : der.readUIntBE(start + 2, lengthBytes))
    if (end > der.length) throw new Error('it is truncated')
    yield { tag: der[start] ?? 0, content: der.subarray(at, end), encoded: der.subarray(start, end) }
    start = end
  }
}
