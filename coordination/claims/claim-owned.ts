import type { FencingToken, NodeId } from '../../core/ids.ts'

/** This node's cached view of the record of a session it owns. */
export interface OwnedRecord {
  readonly token: FencingToken
  /**
   * The record's mod revision. It equals the token's until the record is rewritten, and may be stale after a rewrite of
   * unknown outcome.
   */
  modRevision: number
  /** The expiry interval stored in the record. */
  expirySeconds: number
  /** True if the coordination store may hold a will for the session under this node's incarnation. */
  hasWill: boolean
  /** Bytes that the stored or in-flight will counts against the will budget. */
  willBytes: number
  /** The tag of the user that the session is bound to, if any. */
  user?: string | undefined
  /** The dead node that the session was taken from without a failover, if any. Its disk may have an unpublished will. */
  takenFrom?: NodeId
}
