import type { NodeId } from '../../ids.ts'

/** A complete replica of this node's store. It gets a new name after being incomplete, or after a host reboot that may lose commits. */
export interface NamedReplica {
  readonly nodeId: NodeId
  readonly name: string
}

/**
 * The record of which replicas hold every acknowledged write of this node, and are therefore eligible for failover.
 *
 * `possible` lists every replica that the record might currently name, allowing for writes with an unknown outcome. An
 * acknowledgement must wait for all of them.
 */
export interface InSyncRecord {
  readonly possible: readonly NamedReplica[]
  /** True if the record, as last read or written, names an in-sync replica. */
  readonly hasInSyncReplica: boolean
  /** Records `replicas` as the in-sync replicas, with retries. Meanwhile, `possible` keeps any that the record may still name. */
  want(replicas: readonly NamedReplica[]): void
  onChanged(listener: () => void): void
}
