/** Mosquitto completes a single server certificate from `cafile` and `capath`. `chainFile` replaces only the former. */
import { X509Certificate } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { completeChain, parseCertificates } from '../../../core/pem-certificates.ts'
import type { Endpoint } from './endpoints.ts'
import { readText } from './read-text.ts'
import type { Report } from './report.ts'

/** OpenSSL finds the CAs in a directory only under these names. */
const HASHED_NAME = /^[\da-f]{8}\.\d+$/

export async function checkChain({ tls, caPath }: Endpoint, report: Report): Promise<void> {
  if (tls === undefined || caPath === undefined) return
  const remedy = 'append the intermediate certificates to certfile'
  try {
    const given = await readCertificates(tls.certFile)
    if (given.length > 1) return
    const caFile = tls.chainFile ?? tls.clientCaFile
    const served = completeChain(given, caFile === undefined ? [] : await readCertificates(caFile))
    const directory = String(caPath.value)
    const authorities: X509Certificate[] = []
    for (const name of await readdir(directory))
      if (HASHED_NAME.test(name))
        authorities.push(...(await readCertificates(join(directory, name)).catch(() => [])))
    const missing = completeChain(served, authorities).slice(served.length)
    if (missing.some(link => !link.checkIssued(link)))
      report.fault(caPath, `Mosquitto completes the server's chain from this directory; ${remedy}`)
  } catch {
    report.note(
      caPath,
      `the certificates cannot be read; if the server's chain is in this directory, ${remedy}`,
    )
  }
}

async function readCertificates(path: string): Promise<X509Certificate[]> {
  const certificates = parseCertificates((await readText(path)) ?? '', X509Certificate)
  if (certificates.length === 0) throw new Error(`${path} has no certificate`)
  return certificates
}
