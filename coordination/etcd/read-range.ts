import type { IRangeRequest, IRangeResponse } from 'etcd3'
import { errorMessage } from '../../core/errors.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { prefixRange, toEntry } from './etcd-messages.ts'

/** Default entries per page. This many maximum-size values fit within the client's message size limit. */
const PAGE_ENTRIES = 1000
const TRIES_MAX = 3
/** etcd's errors when the history was compacted between two pages, or etcd was restored from a backup. */
const REVISION_GONE = /required revision (has been compacted|is a future revision)/

/**
 * Returns every entry whose key starts with `prefix`, in key order, all at the first page's revision. `ask` fetches one
 * page and rejects on failure.
 */
export async function readRange(
  ask: (request: IRangeRequest) => Promise<IRangeResponse>,
  prefix: string,
  pageEntries = PAGE_ENTRIES,
): Promise<{ entries: readonly CoordinationEntry[]; revision: number }> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await readPages(ask, prefix, pageEntries)
    } catch (error) {
      if (attempt === TRIES_MAX || !REVISION_GONE.test(errorMessage(error))) throw error
    }
  }
}

async function readPages(
  ask: (request: IRangeRequest) => Promise<IRangeResponse>,
  prefix: string,
  limit: number,
): Promise<{ entries: readonly CoordinationEntry[]; revision: number }> {
  const entries: CoordinationEntry[] = []
  const request = prefixRange(prefix)
  // etcd returns key order by default.
  let page = await ask({ ...request, limit })
  const { revision } = page.header
  for (;;) {
    for (const kv of page.kvs) entries.push(toEntry(kv))
    const last = page.kvs.at(-1)
    if (!page.more || last === undefined) return { entries, revision: Number(revision) }
    const key = Buffer.concat([last.key, Buffer.from([0])])
    page = await ask({ ...request, key, limit, revision })
  }
}
