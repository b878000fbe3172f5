/** Reads and rewrites the whole directory in the coordination store. */
import { batches } from '../../core/collections/batches.ts'
import { GrapevineError } from '../../core/errors.ts'
import { isCount } from '../../core/json-value.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { directoryLimits, type DirectoryHead } from '../../core/ports/directory.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { encodeRecord, parseRecord } from '../records/json-record.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import type { SettingKind } from '../settings/setting-kind.ts'
import { isAbsent, isAtRevision, resultOf } from '../store/store-calls.ts'
import type { RecordTexts } from './directory-cache.ts'

type StoreContext = Pick<CoordinationContext, 'store' | 'keys'>

export interface DirectoryContents {
  /** Records without a head are the remains of an interrupted rewrite, and do not count. */
  readonly head: DirectoryHead | undefined
  readonly texts: RecordTexts
}

const LOCK_TTL_MS = 15_000

/** Two directories are never merged, because that would revive deleted users. */
export const directorySetting: SettingKind = {
  name: 'directory',
  prefix: keys => keys.directory,
  merge(imported, stored) {
    const [ours, theirs] = [decodeHead(imported), decodeHead(stored)]
    return ours && theirs && ours.id !== theirs.id ? { conflict: ours.id } : {}
  },
  whole: {
    head: keys => keys.directoryHead,
    async replace(context, settings, headRevision) {
      const contents = decodeDirectory(context.keys, settings)
      if (contents.head !== undefined || headRevision > 0)
        await rewriteDirectory(context, contents, headRevision)
    },
  },
}

/** Returns undefined if the value is absent or malformed. */
export function decodeHead(value: Uint8Array | undefined): DirectoryHead | undefined {
  const { id, sequence, nonce, parent, changes } = (value && parseRecord(value)) ?? {}
  if (typeof id !== 'string' || typeof nonce !== 'string' || typeof parent !== 'string') return undefined
  if (!isCount(sequence) || !Array.isArray(changes)) return undefined
  return { id, sequence, nonce, parent, changes }
}

/** Extracts the directory from keys and values of the coordination store. Malformed records are left out. */
export function decodeDirectory(
  keys: CoordinationKeys,
  entries: Iterable<readonly [key: string, value: Uint8Array]>,
): DirectoryContents {
  const decoder = new TextDecoder()
  const texts: RecordTexts = new Map()
  let head: DirectoryHead | undefined
  for (const [key, value] of entries) {
    if (key === keys.directoryHead) head = decodeHead(value)
    else if (key.startsWith(keys.directory) && parseRecord(value) !== undefined)
      texts.set(key.slice(keys.directory.length), decoder.decode(value))
  }
  return { head, texts }
}

export async function readDirectory({ store, keys }: StoreContext): Promise<DirectoryContents> {
  const { entries } = await store.range(keys.directory)
  return decodeDirectory(
    keys,
    entries.map(({ key, value }) => [key, value]),
  )
}

/** Returns the operation that stores a record, or deletes it if `text` is undefined. */
export function recordOperation(
  keys: CoordinationKeys,
  path: string,
  text: string | undefined,
): CoordinationOperation {
  const key = keys.directory + path
  return text === undefined ? { type: 'delete', key } : { type: 'put', key, value: Buffer.from(text) }
}

/**
 * Makes the stored directory equal to `contents`, head last, under a leased lock that excludes all other writers. Rejects with
 * COORDINATION_UNAVAILABLE, also if the lock is taken or the head's mod revision is no longer `headRevision`.
 */
export async function rewriteDirectory(
  { store, keys }: StoreContext,
  { head, texts }: DirectoryContents,
  headRevision: number,
): Promise<void> {
  const { leaseId } = await store.grantLease(LOCK_TTL_MS)
  let lock = isAbsent(keys.directoryLock)
  const commit = async (success: readonly CoordinationOperation[]): Promise<number> => {
    const compare = [lock, isAtRevision(keys.directoryHead, headRevision)]
    const { succeeded, revision } = resultOf(await store.transact({ compare, success, failure: [] }))
    if (succeeded) return revision
    throw new GrapevineError('COORDINATION_UNAVAILABLE', 'another node is rewriting the directory; try again')
  }
  try {
    const lockedAt = await commit([{ type: 'put', key: keys.directoryLock, value: Buffer.of(), leaseId }])
    lock = isAtRevision(keys.directoryLock, lockedAt)
    const stored = (await readDirectory({ store, keys })).texts
    const paths = new Set([...stored.keys(), ...texts.keys()])
    const differing = [...paths].filter(path => stored.get(path) !== texts.get(path))
    const { writeRecords, writeBytes } = directoryLimits
    for (const batch of batches(differing, writeRecords, writeBytes, path => texts.get(path)?.length ?? 0)) {
      await store.keepAlive(leaseId)
      await commit(batch.map(path => recordOperation(keys, path, texts.get(path))))
    }
    if (head !== undefined)
      await commit([{ type: 'put', key: keys.directoryHead, value: encodeRecord(head) }])
  } finally {
    await store.revokeLease(leaseId).catch(() => undefined)
  }
}
