import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { GrapevineError } from '../../core/errors.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { checkClock, readToken } from './cluster-token.ts'
import { assertOwner, replaceFile, whileLocked } from './node-directory.ts'
import { CERTIFICATE_FOLDERS, certificateRequest, CONFIG_FILE } from './node-files.ts'
import { hostOf, voterHost, type SetupOptions } from './node-plan.ts'
import { namesOf } from './tls-names.ts'

/**
 * Replaces those certificates of a node that the token issued, and returns their paths. The keys stay, so a running node never reads a
 * certificate and a key that do not match.
 */
export async function renewCertificates(
  { dir, tokenFile, host, tlsNames = [] }: SetupOptions,
  nowMs: number,
): Promise<string[]> {
  const token = await readToken(tokenFile)
  checkClock(token, nowMs)
  const { authorities } = token
  const { config } = await loadConfig({ file: join(dir, CONFIG_FILE), env: {}, flags: {} })
  const renewed = new Map<string, string>()
  for (const folder of CERTIFICATE_FOLDERS) {
    const file = join(dir, folder, 'node.pem')
    if (!existsSync(file)) continue
    const current = new X509Certificate(await readFile(file))
    if (!current.verify(new X509Certificate(authorities[folder].cert).publicKey)) continue
    assertOwner(file)
    const [formerHost, ...formerNames] = namesOf(current)
    const request = certificateRequest(
      folder,
      config.node.id,
      hostOf(config, host ?? voterHost(config) ?? formerHost),
      [...formerNames, ...(token.tlsNames ?? []), ...tlsNames],
    )
    const key = await readFile(join(dir, folder, 'node.key'), 'utf8')
    renewed.set(file, issueCertificate(authorities[folder], { ...request, key }, nowMs).cert)
  }
  if (renewed.size === 0)
    throw new GrapevineError(
      'CLUSTER_TOKEN_INVALID',
      `${tokenFile} did not issue the certificates in ${dir}; use the token of this node's cluster`,
    )
  await whileLocked(dir, async () => {
    for (const [file, cert] of renewed) await replaceFile(file, cert)
  })
  return [...renewed.keys()]
}
