import { MeshStats } from '../../core/mesh-stats.ts'
import { PeerCapabilities } from '../../core/capabilities.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Gossip } from '../../core/ports/gossip.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'

/** A node's connections to the other members. */
export interface Mesh {
  readonly transport: PeerTransport
  readonly stats: Readonly<MeshStats>
  readonly gossip: Gossip
  readonly questions: MemberRequests
  close(): Promise<void>
}

/** Returns the mesh of a standalone node. No other node can join its embedded coordination store, so the mesh does not listen. */
export function standaloneMesh(): Mesh {
  return {
    transport: {
      self: { peerId: '', addresses: [] },
      capabilities: new PeerCapabilities(),
      start: () => undefined,
      setMembers: () => undefined,
      isReachable: () => false,
      isUp: () => false,
      send: () => false,
      sendPiece: () => false,
      onFrame: () => undefined,
      onDrain: () => undefined,
      addPeerListener: () => undefined,
      disconnect: () => undefined,
      close: () => Promise.resolve(),
    },
    stats: new MeshStats(),
    gossip: { publish: () => true, onMessage: () => undefined },
    questions: {
      ask: nodeId =>
        Promise.reject(
          new GrapevineError(
            'MEMBER_SILENT',
            `cannot query ${nodeId}: this node uses the embedded coordination store and has no peers`,
          ),
        ),
      serve: () => undefined,
    },
    close: () => Promise.resolve(),
  }
}
