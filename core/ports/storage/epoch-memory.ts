import type { NodeId } from '../../ids.ts'

/** For each other node, the latest epoch in which it reported having claimed all its sessions. */
export type OwnerClaims = readonly (readonly [nodeId: NodeId, epoch: number])[]

/** The epoch and generation of the replica record that named a disk as the node's primary. */
export interface PrimaryDiskMark {
  readonly epoch: number
  readonly generation: number
}

/** A node's persisted knowledge of its coordination store; see `ClusterEpoch`. */
export interface EpochMark {
  readonly epoch: number
  /** The highest store revision seen in this epoch. It is saved periodically, so it may be stale. */
  readonly revision: number
  /**
   * The node's latest write of its `last-claim/` key in this epoch, if any. Other nodes can take a restored store past `revision`, but do
   * not write that key.
   */
  readonly lastClaim?: { readonly nodeId: NodeId; readonly revision: number }
  /** The epoch in which all sessions on this node's disk were last claimed or verified. Defaults to `epoch`. */
  readonly claimedEpoch?: number
  /** Empty or absent if nothing is known about other nodes. */
  readonly owners?: OwnerClaims
  /** The latest replica record that named this disk as the node's primary; absent if unknown. */
  readonly title?: PrimaryDiskMark
  /** The latest queue resize (`QueueDeclaration.resizeNumber`) to which this node has switched its routing, if any. */
  readonly resizeNumber?: number
}

/** Persists the `EpochMark` across restarts. */
export interface EpochMemory {
  /** Resolves to undefined if nothing was ever saved. */
  load(): Promise<EpochMark | undefined>
  /** Saves in the background; after a crash `load` may return an earlier value. */
  save(mark: EpochMark): void
}
