import type { NodeId } from '../../core/ids.ts'

export type ForwarderStats = ReturnType<typeof newForwarderStats>

export function newForwarderStats() {
  return {
    /** Publications passed to the transport, including retransmissions. */
    sent: 0,
    /** QoS 0 publications dropped because the link was down or its queue was full. */
    dropped: 0,
    /** QoS ≥ 1 publications discarded because their node left holding no sessions or was forgotten. */
    abandoned: 0,
    /** Malformed frames. */
    rejected: 0,
    /** Times a peer lagged and was switched to its outbox. */
    lateness: 0,
    /** Times a peer's queue was full after an addition. If a client was publishing the added message, that client is paused. */
    heldBack: 0,
    /** Pending forwards that migrated to this node with their publisher's session and were added to a peer's queue. */
    pendingForwardsAdopted: 0,
    /** Publishers that migrated without their pending forwards, which exceeded the count or byte limit. Their messages may be reordered. */
    pendingForwardsSkipped: 0,
    /** Publications written to an outbox. */
    stored: 0,
    /** QoS ≥ 1 publications for an offline node that were dropped because its outbox was full or this node was short of memory or disk. */
    outboxDropped: 0,
    outboxExpired: 0,
  }
}

export interface ForwardQueueStatus {
  readonly nodeId: NodeId
  readonly presence: 'member' | 'away' | 'forgotten'
  /** QoS ≥ 1 publications that the node has not accepted. */
  readonly waiting: number
  readonly isThroughOutbox: boolean
  /** While true, local clients are paused if they publish QoS ≥ 1 messages that are forwarded to `nodeId`. */
  readonly isFull: boolean
  readonly outboxMessages: number
  readonly outboxBytes: number
}
