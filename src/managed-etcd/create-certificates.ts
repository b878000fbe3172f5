/** Creates the CA and the certificates for mTLS between the nodes and a managed etcd. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { Voter } from '../config/etcd-voters.ts'
import {
  createAuthority,
  ETCD_CA_NAME,
  issueCertificate,
  voterRequest,
  type Credentials,
} from './certificate-authority.ts'

/**
 * Creates whatever `dir` lacks: the CA, `voters/NODE` for each voter, and `client` for all other nodes. Overwrites nothing. Returns the
 * folders that it has created. Throws ETCD_FILES_UNUSABLE.
 */
export async function createCertificates(
  dir: string,
  voters: readonly Pick<Voter, 'nodeId' | 'host'>[],
  nowMs: number,
): Promise<string[]> {
  const wanted = [
    ...voters.map(({ nodeId, host }) => ({
      folder: join(dir, 'voters', nodeId),
      ...voterRequest(nodeId, host),
    })),
    { folder: join(dir, 'client'), subject: 'client', hosts: [], isClient: true },
  ]
  const missing = wanted.filter(({ folder }) => !existsSync(join(folder, 'node.pem')))
  try {
    if (missing.length === wanted.length && !existsSync(join(dir, 'ca.pem')))
      await save(dir, 'ca', createAuthority(ETCD_CA_NAME, nowMs))
    const ca = new X509Certificate(await readFile(join(dir, 'ca.pem')))
    const authority = { cert: ca.toString(), key: await readFile(join(dir, 'ca.key'), 'utf8') }
    if (ca.subject !== `CN=${ETCD_CA_NAME}` || !ca.checkPrivateKey(createPrivateKey(authority.key)))
      throw new Error('ca.pem and ca.key are not a CA that this command created')
    for (const { folder, ...request } of missing) {
      await save(folder, 'node', issueCertificate(authority, request, nowMs))
      await writeFile(join(folder, 'ca.pem'), authority.cert)
    }
  } catch (error) {
    throw new GrapevineError(
      'ETCD_FILES_UNUSABLE',
      `cannot create certificates in ${dir} (${errorMessage(error)}); use a new directory, or the one with the cluster's ca.pem and ca.key`,
    )
  }
  return missing.map(({ folder }) => folder)
}

async function save(folder: string, name: string, { cert, key }: Credentials): Promise<void> {
  await mkdir(folder, { recursive: true })
  await writeFile(join(folder, `${name}.key`), key, { flag: 'wx', mode: 0o600 })
  await writeFile(join(folder, `${name}.pem`), cert, { flag: 'wx' })
}
