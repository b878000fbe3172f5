import type { ClientId, Incarnation, NodeId } from '../../ids.ts'
import type { MessageId } from '../../publication.ts'

/** Message numbers in (`above`, `upTo`] of one incarnation that a node received before the session migrated to it. */
export interface IngressGap {
  /** The session's previous owner, which had not received the messages in this range. */
  readonly from: NodeId
  readonly incarnation: Incarnation
  readonly above: number
  readonly upTo: number
}

/** The messages that a session received on its previous owners. */
export interface WatermarkRecord {
  /** Per origin incarnation, the message number up to which the session has received everything, except for `gaps`. */
  readonly watermarks?: readonly MessageId[]
  /** Ids of messages that the session received above its watermarks. */
  readonly beyond?: readonly MessageId[]
  /** Ranges of message numbers that the session may have missed, even if they are below its watermarks. */
  readonly gaps?: readonly IngressGap[]
}

/**
 * Keeps the deduplication watermarks of migrated sessions on disk, apart from their session records (PROTOCOL 6.5).
 *
 * Sessions are archived in groups. Only a group's *ceilings* stay in memory: per incarnation, the highest number in any of its records.
 * The session journal deletes a record together with its session.
 */
export interface WatermarkArchive {
  /** Stores or replaces the session's record, and returns its group. Store that as `SessionRecord.watermarkGroup` in the same batch. */
  put(clientId: ClientId, record: WatermarkRecord): number
  delete(clientId: ClientId): void
  /** False if the id is above the group's ceiling, so that no record of the group covers it or has it in a gap. */
  mayInclude(group: number, id: MessageId): boolean
  /** Returns the last record put, committed or not; an empty one if its row is damaged or lost. Blocks while it reads the disk. */
  read(clientId: ClientId): WatermarkRecord
  /** Prepares a `read`: brings the row into the store's cache, and waits for its repair if it is damaged. Never rejects. */
  prefetch(clientId: ClientId): Promise<void>
}
