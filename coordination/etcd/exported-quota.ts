import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import type { EtcdAccess } from './etcd-access.ts'

const TIMEOUT_MS = 2000

/**
 * Returns the smallest quota in the metrics of these etcd members, the only place where versions before 3.6 reveal it. Returns undefined if
 * no member exports a quota. Never rejects.
 */
export async function exportedQuota(
  endpoints: readonly string[],
  access: EtcdAccess,
): Promise<number | undefined> {
  const results = await Promise.all(endpoints.map(endpoint => quotaOf(endpoint, access).catch(() => NaN)))
  const quotas = results.filter(bytes => bytes > 0)
  return quotas.length === 0 ? undefined : Math.min(...quotas)
}

async function quotaOf(endpoint: string, { tls }: EtcdAccess): Promise<number> {
  const url = new URL('/metrics', endpoint)
  const { get } = process.getBuiltinModule(url.protocol === 'https:' ? 'node:https' : 'node:http')
  const { rootCertificate: ca, certChain: cert, privateKey: key } = tls ?? {}
  const options = { ca, cert, key, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, options, resolve).on('error', reject)
  })
  return Number(/^etcd_server_quota_backend_bytes (\S+)$/m.exec(await text(response))?.[1])
}
