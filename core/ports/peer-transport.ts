import type { PeerCapabilities } from '../capabilities.ts'
import type { Incarnation, NodeId } from '../ids.ts'

/** Each channel has its own bidirectional stream, so that a large snapshot does not block publishes. */
export type PeerChannel = 'forward' | 'interest' | 'session' | 'retained' | 'copies'

/** Identity and addresses of a member that this node may connect to. */
export interface PeerAddress {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  /** The libp2p peer id, authenticated by the encrypted handshake. */
  readonly peerId: string
  /** Multiaddrs to dial. */
  readonly addresses: readonly string[]
}

/** True if the nodes link over Unix sockets on one machine, as shown by a shared address (src/mesh/WIRE.md). */
export function areSiblings(a: Pick<PeerAddress, 'addresses'>, b: Pick<PeerAddress, 'addresses'>): boolean {
  return a.addresses.some(address => b.addresses.includes(address))
}

export interface PeerListener {
  /** Called when all channels that the link carries are open in both directions. `features` is from the peer's hello. */
  onPeerUp(peer: PeerAddress, features: number): void
  /**
   * Called when the link is lost; no more frames arrive. Follows every `onPeerUp` unless the transport closes.
   * The peer was last heard at most `silentMs` ago.
   */
  onPeerDown(peer: PeerAddress, silentMs: number): void
}

/**
 * Carries frames between brokers over long-lived streams in a full mesh.
 *
 * Ordering: per peer and channel, frames arrive in the order sent, between one `onPeerUp` and the next `onPeerDown`.
 * Loss: when a link goes down, any suffix of its frames may be lost, but never a frame in the middle. Duplication:
 * none. Identity: a peer is authenticated by peer id or, over Unix sockets, by a shared secret, and must be listed in `setMembers`.
 * Timeout: a peer that is silent for a few seconds is down. Failure: a bad frame closes the link, which is redialled
 * with backoff; nothing throws.
 */
export interface PeerTransport {
  readonly self: { readonly peerId: string; readonly addresses: readonly string[] }
  readonly capabilities: PeerCapabilities
  /** Sets this node's identity. Call once; no link comes up before then. */
  start(nodeId: NodeId, incarnation: Incarnation): void
  /**
   * Replaces the set of peers, excluding self. Closes links to removed peers and keeps dialling missing ones. The `probed` peers are
   * dialled and accepted too, but get no link.
   */
  setMembers(members: readonly PeerAddress[], probed?: readonly PeerAddress[]): void
  /** True if the peer is being probed, and a link to it could be opened. */
  isReachable(nodeId: NodeId): boolean
  /** True if the link is up, so `send` can succeed. */
  isUp(nodeId: NodeId): boolean
  /**
   * Queues a copy of a non-empty frame; queued frames are flushed once per tick. Returns false, without queueing, if the link is down or
   * lacks the channel, the frame is too large, or the queue would exceed `limits.peerQueueBytesMax`. In the last case `onDrain` follows,
   * unless the link goes down first. A bulk sender passes `highWaterBytes`: the queue may then count as full once it holds that much.
   */
  send(nodeId: NodeId, channel: PeerChannel, frame: Uint8Array, highWaterBytes?: number): boolean
  /**
   * Like `send`, for many small pieces: appends [start, end) of `source` to a frame that begins with `head`.
   * Consecutive pieces with the same `head` object may share a frame, in order and without gaps. `head` and `source`
   * must not change until the end of the tick, when pieces that are adjacent in `source` are copied in one operation.
   * Unlike `send`, it does not check the frame size limit.
   */
  sendPiece(
    nodeId: NodeId,
    channel: PeerChannel,
    head: Uint8Array,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean
  /** Sets the channel's only listener. Frames are immutable; keeping part of one can retain the whole network chunk. */
  onFrame(channel: PeerChannel, listener: (from: PeerAddress, frame: Uint8Array) => void): void
  /** The listener is called when a full queue to `nodeId` on `channel` drops below half of its limit. */
  onDrain(listener: (nodeId: NodeId, channel: PeerChannel) => void): void
  addPeerListener(listener: PeerListener): void
  /** Closes the link to a misbehaving peer. It is redialled after a backoff. */
  disconnect(nodeId: NodeId, reason: string): void
  close(): Promise<void>
}
