import type { Discard } from '../../losses/discards.ts'

/**
 * The messages that one process has discarded for one receiver and reason. It is stored and sent as JSON, so these keys must never change.
 */
export interface LossRecord extends Pick<Discard, 'kind' | 'name' | 'reason' | 'wasSent'> {
  /**
   * Unique in the cluster. Only the process that created a record adds to it, so of two copies the one with the higher count is current.
   */
  readonly id: string
  readonly count: number
  /** Wall clock ms. */
  readonly firstAtMs: number
  readonly lastAtMs: number
  /** The latest topics that are known, oldest first. */
  readonly topics: readonly string[]
}

/** Stores loss records beside the sessions, so that they share their batches and replicas. */
export interface LossJournal {
  /** Yields the stored records in any order. A damaged one is skipped. */
  load(): AsyncIterable<LossRecord>
  /** Within `SessionJournal.atomically`, the record is written once, as it is at the end of the batch. */
  put(record: LossRecord): void
  delete(id: string): void
}

/** The loss records that a member has. */
export interface LossSource {
  /** Returns the records of the receivers that match, the most recent first. */
  find(matches: (record: LossRecord) => boolean, max: number): readonly LossRecord[]
  /** Set while the member is at its limit: records whose last loss is older than this may have been removed. */
  readonly completeSinceMs: number | undefined
}
