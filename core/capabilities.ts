/**
 * The level of the cluster protocol that this release speaks. A member announces it in its member record and in each link's hello.
 * Releases up to 0.3.0 announce none, which is level 0, and are told apart by `peerFeatures`.
 */
export const PROTOCOL_LEVEL = 1

/** The protocol level that introduced each capability. */
const capabilities = {
  /** The member compiles the expressions and JSON Schemas that version 0.3.0 refuses. */
  extendedSyntax: 1,
  /** The member reads ACL rules with the semantics of Mosquitto's dynamic security plugin. */
  dynsecRules: 1,
  /** A member that is low on space defers forwards, instead of accepting and dropping them. */
  defersForwards: 1,
  /** The member reads the identity stamp of a migrating session. */
  identityStamps: 1,
  /** As a replica host, the member reports a replica's position, and sets aside a replica that is newer than its node. */
  replicaPositions: 1,
  /** The member understands the replication frames `fetch` and `fetched`. */
  rowRepair: 1,
} as const

export type Capability = keyof typeof capabilities

/** In the `features` of a link, the protocol level follows the 16 `peerFeatures` bits. */
export const LEVEL_SHIFT = 16

export function supports(member: { readonly protocolLevel?: number }, capability: Capability): boolean {
  return (member.protocolLevel ?? 0) >= capabilities[capability]
}

/** Like `supports`, for the `features` that `onPeerUp` reports. */
export function linkSupports(features: number, capability: Capability): boolean {
  return features >> LEVEL_SHIFT >= capabilities[capability]
}
