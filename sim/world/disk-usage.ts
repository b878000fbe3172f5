/** Measures simulated disks from their rows, without asking a broker. */
import type { ClientId } from '../../core/ids.ts'
import { sessionKeyOf } from '../../src/storage/integrity/damage-log.ts'
import { SESSIONS_PREFIX } from '../../src/storage/session-keys.ts'
import { decodeQueueEntry } from '../../src/storage/session-record-codec.ts'
import { OUTBOX_PREFIX } from '../../src/storage/store-outbox-journal.ts'
import type { CrashDisk } from './crash-disk.ts'

/** The stored messages of one session, queue partition or outbox on one disk. */
export interface StoredBacklog {
  /** The session's or queue partition's id; undefined for an outbox. */
  readonly clientId: ClientId | undefined
  /** A shared payload counts for each message that refers to it. */
  bytes: number
}

interface MessageRow extends StoredBacklog {
  readonly backlogKey: string
}

/** Decoded rows by value, because a long backlog is measured many times. */
const messageRows = new WeakMap<Uint8Array, MessageRow | undefined>()

export function backlogsOn({ entries }: CrashDisk): StoredBacklog[] {
  const backlogs = new Map<string, StoredBacklog>()
  for (const [key, value] of entries) {
    const row = messageRows.getOrInsertComputed(value, () => messageRowOf(key, value))
    if (row === undefined) continue
    const backlog = backlogs.getOrInsert(row.backlogKey, { clientId: row.clientId, bytes: 0 })
    backlog.bytes += row.bytes
  }
  return [...backlogs.values()]
}

function messageRowOf(key: string, value: Uint8Array): MessageRow | undefined {
  const backlogKey = key.slice(0, key.lastIndexOf('/'))
  const bytes = key.length + value.length
  if (key.startsWith(OUTBOX_PREFIX)) return { backlogKey, clientId: undefined, bytes }
  const parsed = key.startsWith(SESSIONS_PREFIX) ? sessionKeyOf(key) : undefined
  if (parsed?.type !== 'queued') return undefined
  return { backlogKey, clientId: parsed.clientId, bytes: bytes + sharedPayloadBytes(key, value) }
}

function sharedPayloadBytes(key: string, value: Uint8Array): number {
  try {
    const row = decodeQueueEntry(key, value, 0)
    return 'reference' in row ? row.reference.length : 0
  } catch {
    return 0 // a fault has damaged the row
  }
}
