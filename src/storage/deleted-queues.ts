import { runSlice } from '../../core/collections/run-slice.ts'
import type { JournalWriter } from './journal-writer.ts'
import type { StoreSharedPayloads } from './payloads/store-shared-payloads.ts'
import { queuedKey, sessionKey } from './session-keys.ts'
import { encodeTombstone } from './session-record-codec.ts'
import type { SessionRows } from './session-rows.ts'

/** A few milliseconds of work, and a quarter of the store's budget per commit. */
const BATCH_ROWS = 2048
/** Applies instead while the store is backlogged, as when many sessions end together, whose deletes would all wait in memory. */
const BACKLOGGED_BATCH_ROWS = 16

/**
 * Deletes sessions from the store without a batch that grows with their queues (PROTOCOL 1.17).
 *
 * A short queue is deleted with its session. A longer one stays behind a tombstone, which replaces the session's record, and is deleted
 * in the background, one batch per commit. Invariant: the tombstone is deleted last, and no other session uses its slot until then.
 */
export class DeletedQueues {
  readonly #writer: JournalWriter
  readonly #payloads: StoreSharedPayloads
  readonly #onSlotFree: (rows: SessionRows) => void
  /** The sessions that have a tombstone, oldest first. */
  readonly #pending = new Set<SessionRows>()
  #isRunning = false

  constructor(writer: JournalWriter, payloads: StoreSharedPayloads, onSlotFree: (rows: SessionRows) => void) {
    this.#writer = writer
    this.#payloads = payloads
    this.#onSlotFree = onSlotFree
  }

  /** Ends the session with one batch. Call within `JournalWriter.atomically`. Returns true if a tombstone now occupies its slot. */
  delete(rows: SessionRows): boolean {
    const writer = this.#writer
    if ((rows.positions?.size ?? 0) <= (writer.isBacklogged ? BACKLOGGED_BATCH_ROWS : BATCH_ROWS)) {
      writer.write(rows.deletes())
      this.#payloads.releaseAll(rows)
      return false
    }
    const key = sessionKey(rows.prefix)
    writer.write([{ type: 'put', key, value: encodeTombstone(key) }, ...rows.deletesBesideQueue()])
    this.#pending.add(rows)
    this.resume()
    return true
  }

  /** Registers a tombstone that the journal has loaded. Writes nothing. */
  restore(rows: SessionRows): void {
    this.#pending.add(rows)
  }

  resume(): void {
    if (this.#isRunning || this.#pending.size === 0) return
    this.#isRunning = true
    // It rejects only if the store has failed or is closed. The next start then finds the tombstones.
    this.#deleteAll().catch(() => undefined)
  }

  async #deleteAll(): Promise<void> {
    const steps = this.#steps()
    while (this.#pending.size > 0) {
      await this.#writer.flush()
      this.#writer.atomically(() => runSlice(steps, BATCH_ROWS, () => 1))
    }
    this.#isRunning = false
  }

  /** Deletes one row per step. */
  *#steps(): Generator<void, void> {
    for (const rows of this.#pending) {
      for (const position of rows.positions ?? []) {
        this.#writer.delete(queuedKey(rows.prefix, position))
        this.#payloads.release(rows, position)
        yield
      }
      this.#writer.delete(sessionKey(rows.prefix))
      this.#pending.delete(rows)
      this.#onSlotFree(rows)
      yield
    }
  }
}
