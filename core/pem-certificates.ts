/** Reads the certificates of a PEM bundle. OpenSSL stops at the first damaged block without an error, which would hide the rest. */

/** Also finds a marker whose dashes are damaged. */
const MARKER = /(BEGIN|END) (?:[A-Z0-9]+ )*(?:CERTIFICATE|KEY|CRL|PARAMETERS)\b/
const INTACT_MARKER = /^-----(BEGIN|END) ([A-Z0-9 ]+)-----$/

/**
 * Returns the certificates in their order, and throws an error that names the line of a damaged one. Other blocks, the text between
 * blocks, and a block whose BEGIN line is commented out with `#` are skipped. Pass Node's `X509Certificate` as `Certificate`.
 */
export function parseCertificates<Parsed>(pem: string, Certificate: new (block: string) => Parsed): Parsed[] {
  const lines = pem.split('\n').map(line => line.trim())
  const certificates: Parsed[] = []
  let open: { readonly index: number; readonly label: string } | undefined
  let isCommentedOut = false
  for (const [index, line] of lines.entries()) {
    if (line.startsWith('#')) {
      if (line.includes('-----')) isCommentedOut = line.includes('-BEGIN ')
      continue
    }
    if (!MARKER.test(line)) continue
    if (/-END .*-BEGIN /.test(line))
      throw new Error(`line ${index + 1} joins two PEM blocks; insert a line break before -----BEGIN`)
    const [, kind, label = ''] = INTACT_MARKER.exec(line) ?? []
    if (kind === undefined) throw damaged(index, 'is not a complete BEGIN or END line')
    if (open === undefined) {
      if (kind === 'BEGIN') open = { index, label }
      else if (!isCommentedOut) throw damaged(index, 'ends a block that has no BEGIN line')
      isCommentedOut = false
      continue
    }
    if (kind !== 'END' || label !== open.label) break
    try {
      if (label.endsWith('CERTIFICATE'))
        certificates.push(new Certificate(lines.slice(open.index, index + 1).join('\n')))
    } catch {
      throw damaged(open.index, 'begins a damaged certificate')
    }
    open = undefined
  }
  if (open !== undefined) throw damaged(open.index, 'begins a block that has no END line')
  return certificates
}

function damaged(index: number, what: string): Error {
  return new Error(`line ${index + 1} ${what}; copy that certificate again from its source, or remove it`)
}

interface Issued<Certificate> {
  readonly validToDate: Date
  checkIssued(issuer: Certificate): boolean
}

/** Appends the issuers of the chain's last certificate, as far as `authorities` has them. */
export function completeChain<Certificate extends Issued<Certificate>>(
  given: readonly Certificate[],
  authorities: readonly Certificate[],
): Certificate[] {
  // Of a CA's renewed certificates, prefer the one that expires last.
  const candidates = authorities.toSorted((a, b) => b.validToDate.getTime() - a.validToDate.getTime())
  const chain = [...given]
  for (let link = chain.at(-1); link !== undefined && !link.checkIssued(link);) {
    const issued = link
    link = candidates.find(candidate => !chain.includes(candidate) && issued.checkIssued(candidate))
    if (link !== undefined) chain.push(link)
  }
  return chain
}
