import type { ClientId, NodeId } from '../../ids.ts'

/** A message stored on disk for a peer that has not accepted it yet. */
export interface OutboxRecord {
  /** Increases by one per record for each peer. */
  readonly position: number
  /** Expiry time on the node's timeline; undefined if the message never expires. */
  readonly expiresAtMs: number | undefined
  /** The publisher's client id; may be empty. */
  readonly publisher: ClientId
  /** The frame passed to `put`. Must not be modified. */
  readonly frame: Uint8Array
}

/**
 * Finds the records of a publisher in a long outbox. It consists of segments, each of which covers a range of positions and is named after
 * the last. It does not outlive the process: `OutboxJournal.load` empties it.
 */
export interface OutboxIndex {
  put(nodeId: NodeId, segment: number, positions: Iterable<readonly [ClientId, Iterable<number>]>): void
  delete(nodeId: NodeId, segment: number): void
  /** Yields the publisher's positions in the segments up to `lastSegment`, in order. Rarely, another publisher's are among them. */
  find(nodeId: NodeId, publisher: ClientId, lastSegment: number): AsyncIterable<readonly number[]>
}

/**
 * Publications stored for other nodes (PROTOCOL 1.2), ordered per node.
 *
 * Ordering, loss, failure: as for `SessionJournal`. Each call is atomic and, inside `SessionJournal.atomically` on the same store, part of
 * that batch. Sequence numbers are shared with that journal.
 */
export interface OutboxJournal {
  readonly index: OutboxIndex
  /** Stores a copy of the record's frame. Returns the sequence that must be committed. */
  put(nodeId: NodeId, record: OutboxRecord): number
  /** Deletes a record, if it exists. */
  delete(nodeId: NodeId, position: number): number
  /**
   * Yields committed records from `first` on, in order. Records committed during the read may be skipped. Like `load`, it pauses while many
   * deletes are uncommitted.
   */
  read(nodeId: NodeId, first: number): AsyncIterable<OutboxRecord>
  /** Returns the committed records that exist at these positions. */
  get(nodeId: NodeId, positions: readonly number[]): Promise<readonly OutboxRecord[]>
  /** Restores a committed record that `read` did not yield. Resolves with false if it is lost. */
  recover(nodeId: NodeId, position: number): Promise<boolean>
  /** Yields every committed record, in order per node. Throws `GrapevineError` STORE_CORRUPT naming the key. */
  load(): AsyncIterable<{ readonly nodeId: NodeId; readonly record: OutboxRecord }>
}
