/** The features of the cluster protocol that a member of the previous release lacks, and the checks for them. */
import type { NodeId } from './ids.ts'

/** Announced in the member record and in each link's hello. Releases up to 0.3.0 announce none, which is level 0. */
export const PROTOCOL_LEVEL = 5

/** The oldest release that can share a cluster with this one, and its protocol level. */
export const OLDEST_PEER_RELEASE = '0.7.0'
const OLDEST_PEER_LEVEL = 4

interface Requirement {
  readonly protocolLevel: number
}

/**
 * The features that `OLDEST_PEER_RELEASE` lacks. A row has the form `name: { protocolLevel: 5 }`, with the level of the release that
 * introduces it. Delete the row, with its checks, once `OLDEST_PEER_RELEASE` has the feature.
 */
export const capabilities = {
  /** The member keeps the order of a backlog whose parts come from several previous owners (PROTOCOL 5.10). */
  mergedBacklogs: { protocolLevel: 5 },
  /** The member accepts the waiting webhook events of a member that drains or has failed. */
  webhookHandover: { protocolLevel: 5 },
  /** The member reads the mark of a migrating session that no CONNACK has announced (PROTOCOL 15.8). */
  unannouncedSessions: { protocolLevel: 5 },
  /** The member responds to ASK_SPACE frames (routing/WIRE.md). */
  orphanSpace: { protocolLevel: 5 },
  /** The member does not limit a session's expiry interval by default (PROTOCOL 7.6). */
  uncappedExpiry: { protocolLevel: 5 },
  /** The member handles PROBE, STALLED and DISCARD frames (PROTOCOL 5.11). */
  qos0Order: { protocolLevel: 5 },
  /** As a session's owner, the member checks the user that a request names (PROTOCOL 5.12). */
  userChecks: { protocolLevel: 5 },
  /** The member reads the access part of a migrating session (coordination/WIRE.md). */
  accessParts: { protocolLevel: 5 },
  /** The member accepts the loss records of a member that drains or has failed (PROTOCOL 1.21). */
  lossHandover: { protocolLevel: 5 },
  /** The member reports and collects the outcomes of traced messages, and traces a client (routing/WIRE.md). */
  tracedOutcomes: { protocolLevel: 5 },
  /** The member's Bloom filter can be borrowed, and as a relay the member lends those of others (PROTOCOL 8.9). */
  sharedFilters: { protocolLevel: 5 },
} satisfies Record<string, Requirement>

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

/** True if the member refuses every release that this one refuses (PROTOCOL 2.4). */
export function refusesUnsupportedReleases({ protocolLevel = 0 }: Announced): boolean {
  return protocolLevel >= PROTOCOL_LEVEL
}

/** Checks a member record, which is available while the link is down. */
export function supports({ protocolLevel = 0 }: Announced, capability: Capability): boolean {
  const required: Requirement = capabilities[capability]
  return protocolLevel >= required.protocolLevel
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
