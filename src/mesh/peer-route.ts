import type { PeerAddress, PeerChannel } from '../../core/ports/peer-transport.ts'
import type { ChannelStream } from './channel-stream.ts'

/** A means of reaching peers: libp2p, or Unix sockets between the nodes on one machine. */
export interface PeerRoute {
  /** Opens a stream for each of `peerChannels`, in order. Rejects if the peer is unreachable or `signal` aborts. */
  openChannels(peer: PeerAddress, signal: AbortSignal): Promise<readonly ChannelStream[]>
  /** Opens an extra stream after `openChannels`. Absent if the route supports only `peerChannels`. */
  openChannel?(peer: PeerAddress, channel: PeerChannel): Promise<ChannelStream>
  /** Dials a peer so that it can open the link's streams from its end. Rejects like `openChannels`. */
  connect(peer: PeerAddress, signal: AbortSignal): Promise<unknown>
  /** True if `connect` is unnecessary, because the peer can already open streams. */
  isConnected(peerId: string): boolean
  /** Closes the connections underneath the links to the peer. */
  dropConnections(peerId: string): void
}
