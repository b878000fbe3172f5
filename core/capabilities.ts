/** The features of the cluster protocol that a member of an older release may lack, and the checks for them. */
import type { NodeId } from './ids.ts'

/** Announced in the member record and in each link's hello. Releases up to 0.3.0 announce none, which is level 0. */
export const PROTOCOL_LEVEL = 3

/**
 * How a member announces each capability. A new one takes the next release's `protocolLevel`. Releases up to 0.3.0 use a `bit` of the
 * hello, or a version in the member record.
 */
export const capabilities = {
  /** The member pauses and resumes a publisher for a peer's slow subscriber (the HOLD and GO frames in routing/WIRE.md). */
  hold: { bit: 0 },
  /** The member can host durable queues and handle requests for them (coordination/WIRE.md). */
  queues: { bit: 1 },
  /** The member exchanges notices that all nodes now route to a migrated session's new owner (coordination/WIRE.md). */
  routed: { bit: 2 },
  /** The member has the `copies` channel, which carries replication. */
  copies: { bit: 3 },
  /** The member supports durable queues with several partitions. */
  partitions: { bit: 4 },
  /** The member's consumer groups ignore a dead letter that is redriven to another queue, such as their base queue. */
  redrive: { bit: 5 },
  /** The member can apply updates to all mutable options of an existing queue. */
  queueUpdates: { bit: 5 },
  /** As a replica host, the member postpones failover while a restart notice (the `restarting/<node>` key) exists. */
  restartNotice: { bit: 6 },
  /** The member runs the senders of the connectors whose partitions it owns. */
  connectors: { bit: 7 },
  /** The member understands the frame that gives the publisher's client id for forwarded messages (PUBLISHER in routing/WIRE.md). */
  publisher: { bit: 8 },
  /** The member reads the client's identity in the snapshot of a migrating session (coordination/WIRE.md). */
  identity: { bit: 9 },
  /** The member announces what it knows of the retained messages' history (COVERAGE in routing/WIRE.md). */
  retainedCoverage: { bit: 12 },
  /** The member supports batches of retained messages, settled checksums, narrowed comparisons and bulk transfers (routing/WIRE.md). */
  retainedBatches: { bit: 13 },
  /** The member applies the bridge keys `relay`, `queueWhileOffline`, `preferFirstUrl` and `notifications`, which older nodes ignore. */
  bridgeOptions: { bit: 14 },
  /** The member applies rules and connector mappings. */
  pipeline: { bit: 14 },
  /** The member caches the directory of users and roles. */
  directory: { bit: 14 },
  /** A promoted replica can itself fail over, members are found by their configured ids, and workers may use different hosts (PROTOCOL 16.6, 16.7). */
  repeatedFailover: { failoverVersion: 2 },
  /** A node can have two replicas (PROTOCOL 16.14). */
  twoReplicas: { failoverVersion: 3 },
  /** The member can load a replica that has subscription lists (PROTOCOL 16.12). */
  subscriptionLists: { journalVersion: 2 },
  /** The member compiles the expressions and JSON Schemas that version 0.3.0 refuses. */
  extendedSyntax: { protocolLevel: 1 },
  /** The member reads ACL rules with the semantics of Mosquitto's dynamic security plugin. */
  dynsecRules: { protocolLevel: 1 },
  /** A member that is low on space defers forwards, instead of accepting and dropping them. */
  defersForwards: { protocolLevel: 1 },
  /** The member can load a replica that has archived watermarks (PROTOCOL 6.5). */
  watermarkArchive: { protocolLevel: 1 },
  /** The member reads more than 255 gaps in the snapshot of a migrating session. */
  extraGaps: { protocolLevel: 1 },
  /** The member reads the identity stamp of a migrating session. */
  identityStamps: { protocolLevel: 1 },
  /** As a replica host, the member reports a replica's position, and sets aside a replica that is newer than its node. */
  replicaPositions: { protocolLevel: 1 },
  /** The member passes on and answers relayed deltas and flush requests (PROTOCOL 8.8). */
  controlRelay: { protocolLevel: 1 },
  /** The member understands the replication frames `fetch` and `fetched`. */
  rowRepair: { protocolLevel: 1 },
  /** The member knows `Member.retainedRole`, and serves its retained index to workers that have none (PROTOCOL 10.11). */
  sharedRetainedIndex: { protocolLevel: 1 },
  /** The member's Clean Start waits for a failed node's replica, which may have the only copy of the will (PROTOCOL 11.1). */
  journalWills: { protocolLevel: 2 },
  /** The member chooses the holders of large retained payloads by zone and replication factor (PROTOCOL 10.3). */
  zonedHolders: { protocolLevel: 2 },
  /** The member responds to a READ frame with cursor 0 (routing/WIRE.md). */
  topicQueries: { protocolLevel: 2 },
  /** The member understands NO_SPACE and HAS_SPACE (routing/WIRE.md). */
  backlogReports: { protocolLevel: 2 },
  /** The member responds to INSPECT (routing/WIRE.md), and places bridges and links only on members with a retained index. */
  retainedUsage: { protocolLevel: 2 },
  /** The member responds to `confirm-routes` (coordination/WIRE.md). */
  routeConfirmation: { protocolLevel: 2 },
} as const

type Table = typeof capabilities
type AnnouncedBy<Field> = {
  [Name in keyof Table]: keyof Table[Name] extends Field ? Name : never
}[keyof Table]
type Versions = Partial<Record<'protocolLevel' | 'failoverVersion' | 'journalVersion', number>>

/** A capability that a link's hello announces. */
export type Capability = AnnouncedBy<'bit' | 'protocolLevel'>

/** In the `features` of a hello, the protocol level follows 16 bits. */
export const LEVEL_SHIFT = 16

export const ownFeatures = Object.values(capabilities).reduce(
  (all, needed) => ('bit' in needed ? all | (1 << needed.bit) : all),
  PROTOCOL_LEVEL << LEVEL_SHIFT,
)

/** Checks a member record, which is available while the link is down. */
export function supports(member: Versions, capability: AnnouncedBy<keyof Versions>): boolean {
  const { protocolLevel = 0, failoverVersion = 0, journalVersion = 0 }: Versions = capabilities[capability]
  return (
    (member.protocolLevel ?? 0) >= protocolLevel &&
    (member.failoverVersion ?? 0) >= failoverVersion &&
    (member.journalVersion ?? 0) >= journalVersion
  )
}

export function helloSupports(features: number, capability: Capability): boolean {
  const needed = capabilities[capability]
  return 'bit' in needed
    ? (features & (1 << needed.bit)) !== 0
    : features >> LEVEL_SHIFT >= needed.protocolLevel
}

/** The capabilities in each peer's latest hello. A transport makes it its first `PeerListener`, so the others find it current. */
export class PeerCapabilities {
  readonly #features = new Map<NodeId, number>()
  readonly #linked = new Set<NodeId>()

  onPeerUp({ nodeId }: { readonly nodeId: NodeId }, features: number): void {
    this.#features.set(nodeId, features)
    this.#linked.add(nodeId)
  }

  onPeerDown({ nodeId }: { readonly nodeId: NodeId }): void {
    this.#linked.delete(nodeId)
  }

  /** Whether the peer had the capability when its link last came up; `unknown` if it never has. */
  lastKnown(nodeId: NodeId, capability: Capability): 'yes' | 'no' | 'unknown' {
    const features = this.#features.get(nodeId)
    if (features === undefined) return 'unknown'
    return helloSupports(features, capability) ? 'yes' : 'no'
  }

  /** False while the link is down. */
  supports(nodeId: NodeId, capability: Capability): boolean {
    return this.#linked.has(nodeId) && this.lastKnown(nodeId, capability) === 'yes'
  }

  /** Returns the linked peers that lack the capability. `Coordinator.lacking` also considers unreachable members. */
  outdated(capability: Capability): readonly NodeId[] {
    return [...this.#linked].filter(nodeId => !this.supports(nodeId, capability)).sort()
  }
}
