import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { CoordinationEntry, CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { rowsUnder } from '../../core/key-ranges.ts'
import { keyOf } from '../store/store-calls.ts'
import type { RevisionEvents } from './event-history.ts'

/** Key of the persisted upper bound on all revisions ever assigned. */
const REVISION_KEY = 'coordination/revision'
const ENTRY_PREFIX = 'coordination/key/'
/** Revisions reserved in advance, so that writes that are not persisted need not update the bound. */
const REVISIONS_AHEAD = 100_000
const REVISION_BYTES = 8

/**
 * The state a restart would find: the keys on disk, and an upper bound on all assigned revisions.
 *
 * Leased and volatile keys are never persisted, since they end with the process. This class only returns the operations
 * to write; its owner writes all of them in order. Invariant: once they are written, no revision is reused after a
 * restart.
 */
export class DiskImage {
  readonly entries: readonly CoordinationEntry[]
  readonly #keys: Set<string>
  #revisionsUpTo: number

  /** Throws STORE_CORRUPT if the stored data is damaged. */
  static async read(store: Store): Promise<DiskImage> {
    const stored = await store.get(REVISION_KEY)
    const entries: CoordinationEntry[] = []
    for await (const [storeKey, value] of rowsUnder(store, ENTRY_PREFIX)) {
      entries.push(decodeEntry(storeKey, value))
    }
    if (stored === undefined && entries.length > 0) throw corrupt(REVISION_KEY)
    const revision = stored === undefined ? 0 : new ByteReader(stored).readAll(readRevision)
    if (revision === undefined) throw corrupt(REVISION_KEY)
    for (const entry of entries) if (entry.modRevision > revision) throw corrupt(ENTRY_PREFIX + entry.key)
    return new DiskImage(entries, revision)
  }

  private constructor(entries: readonly CoordinationEntry[], revision: number) {
    this.entries = entries
    this.#keys = new Set(entries.map(({ key }) => key))
    this.#revisionsUpTo = revision
  }

  /** A revision above all assigned so far. After a restart, unpersisted keys count as deleted at this revision. */
  get nextRevision(): number {
    return this.#revisionsUpTo + 1
  }

  /** True if these operations at `revision` need no disk write. Nested transactions and all non-volatile puts count as needing one. */
  isUntouchedBy(operations: readonly CoordinationOperation[], revision: number): boolean {
    return (
      revision <= this.#revisionsUpTo &&
      operations.every(operation => {
        if (operation.type === 'transaction') return false
        if (operation.type === 'get') return true
        const isKept = operation.type === 'put' && operation.isVolatile !== true
        return !isKept && !this.#keys.has(operation.key)
      })
    )
  }

  /** Returns the disk operations, often none, for the state's changes up to `revision`. */
  follow(changes: readonly RevisionEvents[], revision: number): StoreOperation[] {
    const operations: StoreOperation[] = []
    for (const { events } of changes) {
      for (const event of events) {
        const key = keyOf(event)
        if (event.type === 'put' && event.entry.leaseId === '0' && event.isVolatile !== true) {
          this.#keys.add(key)
          operations.push({ type: 'put', key: ENTRY_PREFIX + key, value: encodeEntry(event.entry) })
        } else if (this.#keys.delete(key)) {
          operations.push({ type: 'del', key: ENTRY_PREFIX + key })
        }
      }
    }
    if (revision > this.#revisionsUpTo) {
      this.#revisionsUpTo = revision + REVISIONS_AHEAD
      const bound = new ByteWriter(REVISION_BYTES).uint64(this.#revisionsUpTo).bytes()
      operations.push({ type: 'put', key: REVISION_KEY, value: bound })
    }
    return operations
  }
}

/** Encodes create revision, mod revision and value. The key and lease are not included. */
function encodeEntry({ createRevision, modRevision, value }: CoordinationEntry): Uint8Array {
  const writer = new ByteWriter(2 * REVISION_BYTES + value.length)
  return writer.uint64(createRevision).uint64(modRevision).raw(value).bytes()
}

function decodeEntry(storeKey: string, bytes: Uint8Array): CoordinationEntry {
  const stored = new ByteReader(bytes).readAll(reader => ({
    createRevision: readRevision(reader),
    modRevision: readRevision(reader),
    value: reader.rest(),
  }))
  if (stored === undefined || stored.createRevision > stored.modRevision) throw corrupt(storeKey)
  return { ...stored, key: storeKey.slice(ENTRY_PREFIX.length), leaseId: '0' }
}

function readRevision(reader: ByteReader): number {
  const revision = reader.uint64()
  return revision >= 1 ? revision : malformed()
}

function corrupt(storeKey: string): GrapevineError {
  return new GrapevineError(
    'STORE_CORRUPT',
    `the local store's entry ${JSON.stringify(storeKey)} is not a coordination record; restore the data directory from a backup, or remove it to start empty`,
  )
}
