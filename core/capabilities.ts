/** The features of the cluster protocol that a member of the previous release lacks, and the checks for them. */
import type { NodeId } from './ids.ts'

/** Announced in the member record and in each link's hello. Releases up to 0.3.0 announce none, which is level 0. */
export const PROTOCOL_LEVEL = 4

/** The oldest release that can share a cluster with this one, and its protocol level. */
export const OLDEST_PEER_RELEASE = '0.6.0'
const OLDEST_PEER_LEVEL = 3

/** A new capability takes the next release's `protocolLevel`. Delete it, with its checks, once `OLDEST_PEER_RELEASE` has it. */
export const capabilities = {
  /** The member refuses members that are older than release 0.6.0 (PROTOCOL 2.4). */
  releaseCheck: { protocolLevel: 4 },
  /** The member gives a moved backlog only to clients that receive it at QoS ≥ 1 and accept its size (PROTOCOL 12.6). */
  backlogRecipients: { protocolLevel: 4 },
  /** The member reads the filters in a HOLD frame (routing/WIRE.md). */
  holdFilters: { protocolLevel: 4 },
  /** The member can load a replica in which shared payloads include their messages' properties (PROTOCOL 1.15). */
  sharedProperties: { protocolLevel: 4 },
  /** The member reads the latest join in the last frame of a migration tail (coordination/WIRE.md). */
  tailJoin: { protocolLevel: 4 },
  /** The member reads the records of former members, and stops if the leader has ended its incarnation (PROTOCOL 7.5). */
  memberHorizon: { protocolLevel: 4 },
  /** The member reads merged acknowledgements among relayed frames (PROTOCOL 8.8). */
  mergedAcknowledgements: { protocolLevel: 4 },
  /** The member reads ABSENT frames from the source of its retained index (routing/WIRE.md). */
  absentBytes: { protocolLevel: 4 },
} as const

export type Capability = keyof typeof capabilities

interface Announced {
  readonly protocolLevel?: number
}

/** In the `features` of a hello, the protocol level follows 16 bits that are no longer used. */
export const LEVEL_SHIFT = 16

export const ownFeatures = PROTOCOL_LEVEL << LEVEL_SHIFT

export function isSupportedRelease({ protocolLevel = 0 }: Announced): boolean {
  return protocolLevel >= OLDEST_PEER_LEVEL
}

/** Checks a member record, which is available while the link is down. */
export function supports({ protocolLevel = 0 }: Announced, capability: Capability): boolean {
  return protocolLevel >= capabilities[capability].protocolLevel
}

/** The capabilities in each peer's latest hello. A transport makes it its first `PeerListener`, so the others find it current. */
export class PeerCapabilities {
  /** The protocol level of each peer that has had a link; 0 while the link is down. */
  readonly #levels = new Map<NodeId, number>()

  onPeerUp({ nodeId }: { readonly nodeId: NodeId }, features: number): void {
    this.#levels.set(nodeId, features >> LEVEL_SHIFT)
  }

  onPeerDown({ nodeId }: { readonly nodeId: NodeId }): void {
    if (this.wasLinked(nodeId)) this.#levels.set(nodeId, 0)
  }

  /** Forgets a peer that has left permanently. */
  remove(nodeId: NodeId): void {
    this.#levels.delete(nodeId)
  }

  wasLinked(nodeId: NodeId): boolean {
    return this.#levels.has(nodeId)
  }

  /** False while the link is down. */
  supports(nodeId: NodeId, capability: Capability): boolean {
    return supports({ protocolLevel: this.#levels.get(nodeId) ?? 0 }, capability)
  }
}
