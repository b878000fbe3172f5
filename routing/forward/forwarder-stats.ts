import type { NodeId } from '../../src/core/ids.ts'
import type { OutboxStats } from './peer-queue.ts'

export interface ForwarderStats extends OutboxStats {
  /** Publications passed to the transport, including retransmissions. */
  sent: number
  /** QoS 0 publications dropped because the link was down or its queue was full. */
  dropped: number
  /** QoS ≥ 1 publications discarded because their node left holding no sessions or was forgotten. */
  abandoned: number
  /** Malformed frames. */
  rejected: number
  /** Times a peer lagged and was switched to its outbox. */
  lateness: number
  /** Publications added to a full queue, which paused reading from their publishers. */
  heldBack: number
  /** Pending forwards adopted from a migrating publisher's old node, to be sent before its new publications. */
  pendingForwardsAdopted: number
  /** Publishers that migrated without their pending forwards because there were too many. These may arrive out of order. */
  pendingForwardsSkipped: number
}

export function newForwarderStats(): ForwarderStats {
  return {
    sent: 0,
    dropped: 0,
    abandoned: 0,
    rejected: 0,
    lateness: 0,
    heldBack: 0,
    pendingForwardsAdopted: 0,
    pendingForwardsSkipped: 0,
    stored: 0,
    outboxDropped: 0,
    outboxExpired: 0,
  }
}

/** The state of the forward queue for one node. */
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
