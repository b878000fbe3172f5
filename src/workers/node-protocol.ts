import type { ConfigOrigin } from '../config/config-reload.ts'
import type { NodeConfig } from '../config/schema.ts'
import type { ErrorCode } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { SiblingOptions } from '../mesh/sibling-options.ts'

/** The first IPC message to a node or worker process. Closing the IPC channel tells the process to stop. */
export interface ToNodeProcess {
  readonly config: NodeConfig
  readonly configOrigin?: ConfigOrigin | undefined
  /** Unix socket on which the primary process or `grapevine dev` serves the embedded coordination store. Undefined with etcd. */
  readonly coordinationSocket?: string | undefined
  /** Set for a worker: the ids of all workers of its node, beginning with the node's id. A retiring worker gets only its own id. */
  readonly workers?: readonly NodeId[]
  /** Set for a worker: the former workers that had data when the node started. `FormerWorkersUpdate` supersedes it. */
  readonly awaitedWorkers?: readonly NodeId[]
  /** Set for a worker: how it reaches the other workers. */
  readonly siblings?: SiblingOptions
}

/** A worker's end of the Unix socket on which it receives the descriptors of `HandedBatch.clients`. */
export const DESCRIPTOR_CHANNEL = 4

/** Describes a client's socket. Where descriptors cannot be passed in batches, it is an IPC message that carries the socket. */
export interface HandedClient {
  /** The `listenerKey` of the listener that accepted the connection. */
  readonly listener: string
  /** The bytes that the primary process has already read from the socket. */
  readonly read: Uint8Array
  /** Index of the worker that issued the TLS session ticket in `read`. */
  readonly ticketIssuer: number | undefined
}

/** The IPC message that ends a batch of connections. The worker responds with `clients-taken`. */
export interface HandedBatch {
  /** Empty if each has been sent in a message of its own. */
  readonly clients: readonly HandedClient[]
  /** The longest time that a connection, including these, has waited for this worker. */
  readonly backlogMs: number
}

/** The IPC message that gives a worker the secret from which it derives its TLS session ticket keys. */
export interface TicketSecret {
  readonly ticketSecret: Uint8Array
}

/** The IPC message that tells a worker which former workers do not hand over their sessions yet. */
export interface FormerWorkersUpdate {
  readonly awaitedWorkers: readonly NodeId[]
}

/** The IPC message that lets a stopping worker exit; see `StopBarrier`. */
export interface StopRelease {
  readonly mayExit: true
}

/** IPC messages from a node or worker process to its parent. */
export type FromNodeProcess =
  | { readonly type: 'listening'; readonly listeners: readonly string[]; readonly adminUrl: string }
  | { readonly type: 'ready' }
  /** A worker has received a `HandedBatch`. The next may have `wantedCount` connections. */
  | { readonly type: 'clients-taken'; readonly wantedCount: number }
  /** A worker has reloaded a listener's TLS files. */
  | { readonly type: 'tls-reloaded' }
  /** A worker has applied this configuration; see `ConfigOrigin.reloaded`. */
  | { readonly type: 'config-reloaded'; readonly config: NodeConfig }
  /** The process is stopping and has migrated all its sessions. */
  | { readonly type: 'drained' }
  /** Sent periodically by a stopping worker until its `StopRelease`. `isPrepared`: its drain has ended. */
  | { readonly type: 'stopping'; readonly isPrepared: boolean }
  /** The process is exiting. `code` is set if the error is a `GrapevineError`. */
  | { readonly type: 'failed'; readonly code: ErrorCode | undefined; readonly message: string }
