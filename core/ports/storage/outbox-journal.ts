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
 * Publications stored for other nodes (PROTOCOL 1.2), ordered per node.
 *
 * Ordering, loss, failure: as for `SessionJournal`. Each call is atomic and, inside `SessionJournal.atomically` on the same store, part of
 * that batch. Sequence numbers are shared with that journal.
 */
export interface OutboxJournal {
  /** Stores a copy of the record's frame. Returns the sequence that must be committed. */
  put(nodeId: NodeId, record: OutboxRecord): number
  /** Deletes a record, if it exists. */
  delete(nodeId: NodeId, position: number): number
  /** Yields committed records from `first` to `last` or the end, in order. Records committed during the read may be skipped. */
  read(nodeId: NodeId, first: number, last?: number): AsyncIterable<OutboxRecord>
  /** Restores a committed record that `read` did not yield. Resolves with false if it is lost. */
  recover(nodeId: NodeId, position: number): Promise<boolean>
  /** Yields every committed record, in order per node. Throws `GrapevineError` STORE_CORRUPT naming the key. */
  load(): AsyncIterable<{ readonly nodeId: NodeId; readonly record: OutboxRecord }>
}
