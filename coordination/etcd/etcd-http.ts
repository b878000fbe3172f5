import type { IncomingMessage } from 'node:http'
import type { EtcdAccess } from './etcd-access.ts'

const TIMEOUT_MS = 2000

/** Requests one of etcd's plain HTTP pages, on a connection of its own. The timeout includes the body, which the caller must consume. */
export function getPage(endpoint: string, path: string, { tls }: EtcdAccess): Promise<IncomingMessage> {
  const url = new URL(path, endpoint)
  const { get } = process.getBuiltinModule(url.protocol === 'https:' ? 'node:https' : 'node:http')
  const { rootCertificate: ca, certChain: cert, privateKey: key } = tls ?? {}
  const options = { ca, cert, key, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) }
  return new Promise((resolve, reject) => {
    get(url, options, resolve).on('error', reject)
  })
}
