import type { PeerChannel } from './ports/peer-transport.ts'

/** Totals since the transport was created. Output is counted without handshakes, heartbeats and length prefixes. */
export class MeshStats {
  /** Attempts to open a link or a connection. */
  dials = 0
  dialsFailed = 0
  /** Established links that went down, excluding those that this node closed on a membership change or its own shutdown. */
  linksLost = 0
  /** The frames to one peer in one event loop turn count as one write. */
  writes = 0
  readonly channels: Record<PeerChannel, { frames: number; bytes: number }> = {
    forward: { frames: 0, bytes: 0 },
    interest: { frames: 0, bytes: 0 },
    session: { frames: 0, bytes: 0 },
    retained: { frames: 0, bytes: 0 },
    copies: { frames: 0, bytes: 0 },
  }

  countFrame(channel: PeerChannel, bytes: number): void {
    // A named property keeps the path of every forwarded message free of a keyed lookup.
    const sent = channel === 'forward' ? this.channels.forward : this.channels[channel]
    sent.frames++
    sent.bytes += bytes
  }
}
