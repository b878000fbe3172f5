import type { Store, StoreOperation, StorePage } from '../../../core/ports/storage/store.ts'
import { payloadKey, PAYLOADS_PREFIX } from '../payloads/payload-rows.ts'
import { corrupt, DamagedRecordError } from '../record-seal.ts'
import { SESSIONS_PREFIX } from '../session-keys.ts'
import { SessionLoader, type LoadedSession, type ResolveReference } from '../session-loader.ts'
import { isTombstone } from '../session-record-codec.ts'
import { ALL_KEYS, pagesIn } from '../../../core/key-ranges.ts'
import { compareTokens } from '../../../core/ids.ts'
import { isDamaged } from './row-kinds.ts'

/**
 * Deletes the rows that would keep the journals from loading: damaged ones, those of a session without a record, messages without
 * their shared payload, and those that a lost deletion has brought back beside their successors. Call before the journals load.
 */
export async function discardDamagedRows(store: Store, onDiscarded: (key: string) => void): Promise<void> {
  const discard = (operations: readonly StoreOperation[]): void => {
    for (const { key } of operations) onDiscarded(key)
    store.append(operations)
  }
  /** The last active and the last staged session. A client's sessions are adjacent. */
  const previous = new Map<boolean, LoadedSession>()
  const keepNewer = (loaded: LoadedSession): void => {
    if (loaded.isOver || isTombstone(loaded.stored)) return
    const isStaged = loaded.stored.staged !== undefined
    const other = previous.get(isStaged)
    const { clientId, token } = loaded.stored.session
    const isTwice = other?.stored.session.clientId === clientId
    if (isTwice && compareTokens(other.stored.session.token, token) > 0) return discard(loaded.rows.deletes())
    if (isTwice) discard(other.rows.deletes())
    previous.set(isStaged, loaded)
  }
  /** The keys of the intact shared payloads, which sort before the sessions. */
  const payloads = new Set<string>()
  const requirePayload: ResolveReference = (_rows, row) => {
    const key = payloadKey(row.reference)
    if (!payloads.has(key)) throw corrupt(key, 'it is missing')
    return row
  }
  const loader = new SessionLoader(keepNewer, requirePayload, 0, true)
  for await (const page of pagesIn(store, ALL_KEYS)) {
    for (const row of page)
      if (isDamaged(...row) || !isLoadable(loader, row)) discard([{ type: 'del', key: row[0] }])
      else if (row[0].startsWith(PAYLOADS_PREFIX)) payloads.add(row[0])
    // The loss of a session's record discards its whole queue, whose deletes must not pile up in memory.
    await store.flush()
  }
  loader.finish()
  await store.flush()
}

function isLoadable(loader: SessionLoader, row: StorePage[number]): boolean {
  try {
    if (row[0].startsWith(SESSIONS_PREFIX)) loader.take([row])
    return true
  } catch (error) {
    // A record of a newer version is not damage.
    if (error instanceof DamagedRecordError) return false
    throw error
  }
}
