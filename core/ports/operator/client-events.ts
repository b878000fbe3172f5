import type { EndCause } from '../../logging/connection-end-log.ts'
import type { ClientId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'

interface ClientEndpoint {
  readonly clientId: ClientId
  /** The authenticated user name, or else the one that the client sent, unless that looks like a JWT. */
  readonly username: string | undefined
  /** The client's `address:port`. */
  readonly remote: string
}

export interface ClientConnected extends ClientEndpoint {
  readonly kind: 'connected'
  /** 3 = MQTT 3.1, 4 = 3.1.1, 5 = 5.0 */
  readonly protocolVersion: number
  readonly sessionPresent: boolean
  readonly keepAliveSeconds: number
  readonly expirySeconds: number
}

export interface ClientDisconnected extends ClientEndpoint {
  /** `taken-over`: a later connection replaced this one, or the node lost the session. `refused`: the connection was never accepted. */
  readonly kind: 'disconnected' | 'taken-over' | 'refused'
  /** `left`: the client sent DISCONNECT. */
  readonly cause: EndCause | 'left'
  readonly detail: string
  /** Number of QoS 0 messages dropped for this connection. */
  readonly dropped: number
}

/**
 * `dropping`: messages for a client are being dropped, as when its queue is full. `dropped` follows, except for QoS 0 messages, when the
 * client has caught up or its session has ended or left this node.
 */
export interface ClientDropping {
  readonly kind: 'dropping' | 'dropped'
  readonly clientId: ClientId
  readonly detail: string
}

export interface SessionEnded {
  readonly kind: 'session-ended'
  readonly clientId: ClientId
  /**
   * `connection`: the session ended with its connection. `anew`: this node discarded its state of the session, as when the client starts a
   * new session on any node, or the session ended or was taken over while this node was down. `deleted`: by an operator. `shortage` and
   * `quota`: the session was abandoned, and made room on its node or in etcd, or in its tenant's quota (PROTOCOL 7.6).
   */
  readonly why: 'connection' | 'expired' | 'anew' | 'deleted' | 'shortage' | 'quota'
}

/**
 * A client subscribed or unsubscribed, or the broker rolled back a subscription that its peers did not confirm in time. Not emitted for
 * subscriptions that end with their session.
 */
export interface SubscriptionChanged {
  readonly kind: 'subscribed' | 'unsubscribed'
  readonly clientId: ClientId
  /** The filter as the client sent it, including `$share/<group>/`. */
  readonly filter: string
  /** The granted QoS; undefined for an unsubscribe. */
  readonly qos: QoS | undefined
}

/** The client exceeds its publish rate limit. Not emitted again for a connection until it has stayed within the limit for ten seconds. */
export interface ClientLimited {
  readonly kind: 'limited'
  readonly clientId: ClientId
  readonly detail: string
}

/** The client may not publish to the topic of its PUBLISH or will. */
export interface PublishDenied extends ClientEndpoint {
  readonly kind: 'publish-denied'
  readonly topic: string
}

export type ClientEvent =
  | ClientConnected
  | ClientDisconnected
  | ClientDropping
  | ClientLimited
  | PublishDenied
  | SessionEnded
  | SubscriptionChanged

/** Receives client lifecycle events. Never throws or blocks. */
export interface ClientEvents {
  record(event: ClientEvent): void
}
