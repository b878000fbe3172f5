/** The steps that prepare a pod of the Helm chart. They run before every start of a pod, and in all pods at once. */
import { randomBytes } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { GrapevineError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { loadConfig, type ConfigSources } from '../../src/config/load-config.ts'
import {
  createAuthority,
  issueCertificate,
  type CertificateRequest,
} from '../../src/managed-etcd/certificate-authority.ts'
import type { Secret } from './secret.ts'

export async function ensureAdminToken(secret: Secret): Promise<void> {
  await secret.ensure('token', present => ({ token: present['initial-token'] || randomToken() }))
}

/** Writes `ca.crt`, `tls.crt` and `tls.key` to `dir`. The first pod creates the CA in the secret. */
export async function writeCertificate(
  dir: string,
  request: CertificateRequest,
  { secret, name }: { readonly secret: Secret; readonly name: string },
  nowMs: number,
): Promise<void> {
  const { 'ca.crt': caCert = '', 'ca.key': caKey = '' } = await secret.ensure('ca.key', () => {
    const created = createAuthority(name, nowMs)
    return { 'ca.crt': created.cert, 'ca.key': created.key }
  })
  const { cert, key } = issueCertificate({ cert: caCert, key: caKey }, request, nowMs)
  await mkdir(dir, { recursive: true })
  await writeFile(join(dir, 'ca.crt'), caCert)
  await writeFile(join(dir, 'tls.crt'), cert)
  await writeFile(join(dir, 'tls.key'), key, { mode: 0o600 })
}

/**
 * Runs `etcd init` once per installation. The secret records it, so that this voter joins the others after the loss of its volume, even if
 * they are down at that moment.
 */
export async function ensureEtcdCluster(secret: Secret, sources: ConfigSources, clock: Clock): Promise<void> {
  await secret.ensure('initialized', async () => {
    // The configuration is invalid without a token, which this container's environment may not have yet.
    const { config } = await loadConfig({ ...sources, flags: { 'admin.token': randomToken() } })
    const { submitRequest } = await import('../../src/managed-etcd/operator-commands.ts')
    await submitRequest(config, 'init', clock).catch((error: unknown) => {
      // The volumes of an earlier installation already have a cluster.
      if (!(error instanceof GrapevineError && error.code === 'CLUSTER_CONFLICT')) throw error
    })
    return { initialized: 'true' }
  })
}

function randomToken(): string {
  return randomBytes(24).toString('hex')
}
