/** The parts of admin responses that the cores report. The others are inferred from their schemas, in src/schemas/admin. */
import type { ClientId, Incarnation, NodeId } from '../../ids.ts'
import type { CoordinationStoreStatus } from '../coordination-store.ts'

/** Current state of a session on the queried node. */
export interface LocalSession {
  readonly clientId: ClientId
  readonly connected: boolean
  /** The user of the last login, or the unverified user name of a connected anonymous client. */
  readonly username?: string | undefined
  /** The client's address and port; undefined while it is offline. */
  readonly remote: string | undefined
  /** True if the client has exceeded its publish rate limit in the last ten seconds. */
  readonly limited: boolean
  readonly subscriptions: number
  /** QoS ≥ 1 messages queued for the client, including those in flight. */
  readonly queued: number
  /** QoS ≥ 1 messages sent but not yet acknowledged. Unlike `queued`, it includes deliveries from durable queues. */
  readonly inflight: number
  /** Messages dropped since this process got the session, except QoS 0 messages while the client was offline. */
  readonly dropped: number
  /** Session Expiry Interval: 0 ends the session with its connection, 4294967295 never expires. */
  readonly expiryIntervalSeconds: number
  /** When the client disconnected, in wall clock ms; undefined while it is connected. */
  readonly disconnectedAtMs: number | undefined
}

/** The terms in effect on a client's connection. */
export interface SessionConnection {
  readonly protocol: string
  /** Wall clock ms. */
  readonly sinceMs: number
  readonly listener: string | undefined
  readonly keepAliveSeconds: number
  readonly inflightMax: number
  readonly packetBytesMax: number | undefined
  readonly topicAliasMax: number
  readonly authenticationMethod: string | undefined
}

/** Results of the leader's scan of the coordination store. */
export interface LeaderCensus {
  /** Session records per node, live or dead. Undefined until the first scan of the term ends, which takes seconds to minutes. */
  readonly sessionsOfNode: ReadonlyMap<NodeId, number> | undefined
  /** Wall clock ms at which the scan that produced `sessionsOfNode` ended. */
  readonly countedAtMs: number | undefined
  /** Undefined until the store has been queried. */
  readonly store: CoordinationStoreStatus | undefined
  /** Dead incarnations whose sessions, wills or keys still need cleanup, with the wall clock ms at which the death was recorded. */
  readonly dead: readonly {
    readonly nodeId: NodeId
    readonly incarnation: Incarnation
    readonly atMs: number
  }[]
}
