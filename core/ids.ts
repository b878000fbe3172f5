/** Unique name of a broker in the cluster: 1–64 characters of `[A-Za-z0-9._-]`, a letter or digit first. */
export type NodeId = string

/** MQTT client identifier; at most `limits.clientIdBytesMax` bytes of UTF-8. */
export type ClientId = string

/**
 * Identifies one run of a broker process. It is derived from the coordination store's epoch and revision, so a later run of the same node
 * has a higher number. 0 is never a valid incarnation.
 */
export type Incarnation = number

/** Messages moved between queues or partitions, such as dead letters, have a synthetic incarnation from here up. No node reaches it. */
export const DEAD_LETTERS_FROM = 8191 * 2 ** 40

/**
 * Fencing token of a session's ownership (PROTOCOL 2): ordered per client id only.
 * `epoch` changes when the coordination store was restored or emptied; `revision` is the store revision of the
 * last change of owner.
 */
export interface FencingToken {
  readonly epoch: number
  readonly revision: number
}

/** Returns a negative number, zero or a positive number if `a` is older than, equal to or newer than `b`. */
export function compareTokens(a: FencingToken, b: FencingToken): number {
  return a.epoch - b.epoch || a.revision - b.revision
}

const NODE_ID = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

export function isNodeId(text: string): boolean {
  return NODE_ID.test(text)
}

export const isNodeIdValue = (value: unknown): value is NodeId => typeof value === 'string' && isNodeId(value)

/** The owner of a data directory. Data of another cluster, node or coordination store must never be mixed in. */
export interface DataDirIdentity {
  readonly cluster: string
  readonly node: string
  readonly coordination: 'embedded' | 'etcd'
}

/** Returns a worker's configured id; its member id may add a failover suffix. The first worker uses the node's id. */
export function workerId(nodeId: NodeId, index: number): NodeId {
  return index === 0 ? nodeId : `${nodeId}.${workerName(index)}`
}

export function workerName(index: number): string {
  return `w${index}`
}
