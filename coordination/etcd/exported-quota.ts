import { text } from 'node:stream/consumers'
import type { Clock } from '../../core/ports/clock.ts'
import type { CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'
import type { EtcdAccess } from './etcd-access.ts'
import { getPage } from './etcd-http.ts'

const CACHE_MS = 60_000

/** Caches the quota in etcd's metrics, which are too large to fetch with every status request. */
export class ExportedQuota {
  readonly #read: () => Promise<number | undefined>
  readonly #clock: Pick<Clock, 'now'>
  #bytes: number | undefined
  #readAtMs = -Infinity
  #firstRead: Promise<void> | undefined

  constructor(read: () => Promise<number | undefined>, clock: Pick<Clock, 'now'>) {
    this.#read = read
    this.#clock = clock
  }

  /** Replaces an assumed quota, or a configured one that exceeds etcd's own. */
  async correct(status: CoordinationStoreStatus): Promise<CoordinationStoreStatus> {
    const { quotaBytes, quotaSource } = status
    if (quotaBytes === undefined || quotaSource === 'reported') return status
    if (this.#clock.now() - this.#readAtMs >= CACHE_MS) {
      const reading = this.#refresh()
      this.#firstRead ??= reading
    }
    // Later reads run in the background, because an unreachable member delays them.
    await this.#firstRead
    if (this.#bytes === undefined || (quotaSource === 'configured' && quotaBytes < this.#bytes)) return status
    return { ...status, quotaBytes: this.#bytes, quotaSource: 'reported' }
  }

  async #refresh(): Promise<void> {
    this.#readAtMs = this.#clock.now()
    this.#bytes = (await this.#read()) ?? this.#bytes
  }
}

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

async function quotaOf(endpoint: string, access: EtcdAccess): Promise<number> {
  const response = await getPage(endpoint, '/metrics', access)
  return Number(/^etcd_server_quota_backend_bytes (\S+)$/m.exec(await text(response))?.[1])
}
