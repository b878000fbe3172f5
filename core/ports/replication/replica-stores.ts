import type { NodeId } from '../../ids.ts'
import type { Store } from '../storage/store.ts'

/** Local storage for the replicas that this node hosts, one store per source node. */
export interface ReplicaStores {
  /** Returns the nodes for which a replica store exists. */
  list(): Promise<readonly NodeId[]>
  /**
   * True if the closed store's log ends in an incomplete write. Opening the store discards that write, so the finding is kept on disk until
   * `clearTornLog`. Never rejects.
   */
  hasTornLog?(nodeId: NodeId): Promise<boolean>
  clearTornLog?(nodeId: NodeId): Promise<void>
  /** Opens or creates a replica store, which must not be open already. Rejects like `LevelStore.open`. */
  open(nodeId: NodeId): Promise<Store>
  /** Deletes a replica store, which must be closed. */
  delete(nodeId: NodeId): Promise<void>
}

/** Keeps the replicas that were set aside because they were newer than their node's disk. */
export interface ReplicaArchive {
  /** Copies a hosted replica, which may be open but must not be written meanwhile, and returns the copy's path. Idempotent. */
  add(nodeId: NodeId, name: string): Promise<string>
}
