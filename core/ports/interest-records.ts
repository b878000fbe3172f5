import type { Incarnation, NodeId } from '../ids.ts'

/** A named value that belongs to one incarnation of a node. Names are paths of `[a-z0-9/]`. */
export interface InterestRecord {
  readonly name: string
  readonly value: Uint8Array
}

/** An undefined `value` deletes the record. */
export interface InterestRecordChange {
  readonly name: string
  readonly value: Uint8Array | undefined
}

export interface InterestRecordWatcher {
  /** Called initially and after the watch loses continuity, with all records in name order. */
  onReset(records: readonly InterestRecord[]): void
  /** Called with written records in order; deletions are not reported. Records from one `write` arrive together. */
  onPut(records: readonly InterestRecord[]): void
}

/**
 * Stores the subscriptions (interest) of each node incarnation under `routes/` in the coordination store, for other
 * nodes to read. The records are deleted when the incarnation's lease ends.
 */
export interface InterestRecords {
  /**
   * Deletes all of this incarnation's records so that `write` can start over. Retries until it succeeds and resolves to
   * true; resolves to false only after `close`.
   */
  clear(): Promise<boolean>
  /**
   * Applies the changes atomically, after all earlier ones. Pass at most limits.routeWriteChangesMax changes and
   * limits.routeWriteBytesMax bytes, and make one call at a time. Retries while the store is unreachable. `lost`: earlier records
   * may be gone, as after losing the lease, so call `clear` and start over; also returned after `close`. `full`: the store is
   * out of space, and the changes may or may not have been applied.
   */
  write(changes: readonly InterestRecordChange[]): Promise<'done' | 'lost' | 'full'>
  /** Returns an incarnation's records under `prefix` in name order, or undefined if the store cannot be read. */
  read(
    nodeId: NodeId,
    incarnation: Incarnation,
    prefix: string,
  ): Promise<readonly InterestRecord[] | undefined>
  watch(
    nodeId: NodeId,
    incarnation: Incarnation,
    prefix: string,
    watcher: InterestRecordWatcher,
  ): { close(): void }
}
