import type { InSyncPolicy } from '../../in-sync-policy.ts'
import type { Incarnation, NodeId } from '../../ids.ts'
import type { HistoryGap, StorePosition } from '../../store-position.ts'
import type { Member } from '../membership.ts'
import type { InSyncRecord } from './in-sync-record.ts'
import type { Store } from '../storage/store.ts'

/** A complete replica of another node's store, hosted on this node. */
export interface HostedReplica {
  readonly nodeId: NodeId
  readonly name: string
  /** Identifies the replica's storage location, regardless of its state. */
  readonly disk: string
  /** Undefined if the replica's rows may have been altered. */
  readonly position?: StorePosition | undefined
  /**
   * The part of `position` that the node's own disk is known to have committed. A disk behind it has lost writes; one that is merely behind
   * `position` was interrupted in a write, which nobody has acknowledged.
   */
  readonly ownerPosition?: StorePosition | undefined
  /** True if the replica's log ended in an incomplete write, and it has not been resynced since. */
  readonly mayLackWrites?: boolean
  /** `Clock.now` when this process last received a replication frame from the replicated node; undefined if it never has. */
  readonly heardMs?: number | undefined
  /** The replicated node's last reported `Timeline` time (`atMs`), and when the report arrived (`heardMs`). */
  readonly line?: { readonly atMs: number; readonly heardMs: number } | undefined
  /** How far this host's wall clock has been set forward since its process started. */
  readonly clockChangeMs?: number | undefined
  /** Multiaddrs on which the replicated node was listening. */
  readonly addresses?: readonly string[] | undefined
}

/** Replicates this node's store to other nodes, and hosts replicas of theirs. */
export interface StoreReplication {
  /** True if replication is enabled for this node's store. */
  readonly isReplicated: boolean
  readonly inSyncPolicy: InSyncPolicy
  /** How many replicas a replicated store should have: the replication factor minus one. */
  readonly replicaCount: number
  /** The hosts of the replicas that hold every acknowledged write and keep up with new ones. */
  readonly inSyncHosts: readonly NodeId[]
  /** A position that every replica has reached that is or will be listed; undefined if none is known in this incarnation. */
  readonly checkpoint: StorePosition | undefined
  /** See `MemberDescription.gaps`. */
  readonly gaps: readonly HistoryGap[]
  /** Sets aside the hosted replicas that are newer than these members' data. Call before their links come up. */
  setMembers(members: readonly Member[]): void
  /** Estimates the disk space that this node's store, and so each of its replicas, takes. */
  storeBytes(): number
  /** Rows compared so far in a full resync with that host; 0 if none is running, as during a resync of changed rows only. */
  rowsCompared(host: NodeId): number
  /** Opens the hosted replicas that are not open yet. Call before links come up; it may be called again later. */
  restore(): Promise<void>
  /** Makes commits wait for every replica that the replica record may name. Call once, before links come up. */
  begin(incarnation: Incarnation, replicaRecord: InSyncRecord, timeline: { now(): number }): void
  /** Sets the host of each of the `replicaCount` replicas. A replica stays on its former host until the new one, if any, has caught up. */
  replicateTo(hosts: readonly (NodeId | undefined)[]): void
  /** While set, commits require an in-sync replica even if `inSyncPolicy` is not `always`. */
  requireReplica(isRequired: boolean): void
  /**
   * Tests the replicas' disks, even while the local one is stalled. If an in-sync replica has written all earlier probes, sends another and
   * returns true.
   */
  probeReplicas(): boolean
  isLinked(nodeId: NodeId): boolean
  held(): readonly HostedReplica[]
  /** Verifies a hosted replica before its promotion. Never rejects. */
  isDamaged(replica: HostedReplica): Promise<boolean>
  /** Stops hosting the replica and returns its store, or undefined if it is no longer open under that name. */
  release(replica: HostedReplica): Store | undefined
  stop(): void
}

/** Runs the promoted replicas of failed nodes on this machine until their data has migrated to other members. */
export interface PromotedReplicas {
  /** The nodes whose promoted replicas run here; absent if the implementation does not list them. */
  readonly nodes?: readonly NodeId[]
  /**
   * True if the replicated node accepts a TCP connection on one of `replica.addresses`, as a paused or overloaded process does. False if
   * they are unknown. Never rejects.
   */
  isOwnerRunning(replica: HostedReplica): Promise<boolean>
  /**
   * Promotes the replica. Once its data has migrated, calls `retire` with the promoted replica's last incarnation, then deletes the store.
   * `isGivenUp` is checked before each retry and returns true if the failed node has been retired; the store is then deleted too.
   */
  start(
    replica: HostedReplica,
    store: Store,
    retire: (last: Incarnation) => Promise<void>,
    isGivenUp: () => boolean,
  ): void
}
