import type { NodeId } from '../ids.ts'
import type { PeerAddress } from './peer-transport.ts'

export type RelayedChannel = 'interest' | 'forward'

/**
 * Carries small requests and their responses over one link per pair of machines, where they share socket writes (PROTOCOL 8.8).
 *
 * Ordering: none, neither among relayed frames nor with the direct link. Loss: any frame may be lost, or delayed beyond the end of the
 * direct link. Identity: a frame passes only between the incarnations that were linked when it was sent, and only while they are linked.
 */
export interface ControlRelay {
  /** True if requests to this peer should be relayed now. */
  reaches(nodeId: NodeId): boolean
  /** Sends a frame to peers that the relay `reaches`. Calls `retry` once, later; it must repeat unanswered requests on the direct links. */
  request(nodeIds: readonly NodeId[], channel: RelayedChannel, frame: Uint8Array, retry: () => void): void
  /** Sends the response to a relayed request. Returns false if the peer is not linked. */
  respond(nodeId: NodeId, channel: RelayedChannel, frame: Uint8Array): boolean
  /** Sets the channel's only listener. */
  onFrame(channel: RelayedChannel, listener: (from: PeerAddress, frame: Uint8Array) => void): void
}
