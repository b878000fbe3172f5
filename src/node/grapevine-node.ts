import type { NodeId } from '../../core/ids.ts'
import type { DrainStatus } from '../schemas/admin/node-control.ts'
import type { NodeStatusSource } from '../schemas/admin/node-status.ts'
import type { NodeEventSource } from '../embedding/event-api.ts'
import type { Messaging } from '../embedding/messaging-api.ts'

export interface NodeDrainOptions {
  /**
   * How long to wait for the drain, which continues after the timeout. Default: 30 s, extended to at most ten minutes while connected
   * clients keep moving.
   */
  readonly timeoutMs?: number | undefined
  /**
   * The most clients to disconnect per second; the node slows down if the cluster takes fewer. Default: enough to disconnect all in half
   * the timeout (15 s without one) or 1 s, whichever is longer; at least 100.
   */
  readonly ratePerSecond?: number | undefined
  /** For `drain`: the node will not return, so wait until the cluster needs nothing on its disk, as `grapevine drain` does. */
  readonly isRemoval?: boolean | undefined
}

/** A running broker, as returned by `createNode`. */
export interface GrapevineNode extends Omit<NodeStatusSource, 'healthReport'>, Messaging, NodeEventSource {
  readonly nodeId: NodeId
  /** `host:port` of the first of `listeners`, with the actual port if port 0 was configured; empty if there is none. */
  readonly mqttAddress: string
  /** URLs of all listeners for clients, plain MQTT first, `mqtt.listeners` last: `mqtt://…`, `mqtts://…`, `ws://…`, `wss://…`. */
  readonly listeners: readonly string[]
  /** Empty with `admin.enabled: false`. */
  readonly adminUrl: string
  /** True while every readiness check passes. */
  readonly isReady: boolean
  /** Resolves when the node first serves clients, after any wait for its configured queues; rejects if it stops before that. */
  whenReady(): Promise<void>
  /** Resolves when the node has stopped: with the fatal error, or with undefined after `stop`. */
  readonly stopped: Promise<Error | undefined>
  /**
   * Refuses new clients, disconnects the connected ones and migrates all sessions to other nodes. Resolves with the drain status on
   * completion, timeout, cancellation or `stop`, when no other node can take the sessions, or when the drain waits only for offline nodes.
   * Once the drain has started, the node does not accept clients again, unless an operator cancels the drain. Resolves at once, without
   * draining, if the node does not serve clients yet or no other node is ready.
   */
  drain(options?: NodeDrainOptions): Promise<DrainStatus>
  /**
   * The alternative to `drain` before a restart: disconnects the clients gradually, leaves offline sessions on disk, and gives the node
   * `sessions.restartGraceMs` to return before failover. Call `stop` next. Resolves with false, having disconnected no client, if the node
   * has no in-sync replica, or is already draining.
   */
  prepareRestart(options?: NodeDrainOptions): Promise<boolean>
  /** Returns the progress of the current drain, however it was started. */
  drainStatus(): DrainStatus
  /**
   * Reloads users, ACLs and certificates. Resolves with the number of clients disconnected because they no longer authenticate. If a file
   * is invalid, nothing changes and it rejects with a `GrapevineError` that names the file.
   */
  reload(): Promise<number>
  /** Discards the cached results of `AccessHooks.authorize`, so that it is called again for every client. */
  reauthorize(): void
  /** Disconnects clients, leaves the cluster, flushes and closes. Idempotent. With a `fault`, the other nodes report this one as down. */
  stop(fault?: Error): Promise<void>
}
