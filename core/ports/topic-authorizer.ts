/** An external service that must allow a client's publishes and subscriptions, in addition to the ACLs. */
import type { ClientId } from '../ids.ts'
import type { QoS } from '../qos.ts'

/** A tenant's client has its full names here, and so has the topic of its `TopicRequest`. */
export interface RequestingClient {
  readonly clientId: ClientId | undefined
  /** The authenticated user; undefined for an anonymous client. */
  readonly username: string | undefined
  /** The user name in the CONNECT, which may be unverified. */
  readonly claimedUsername?: string | undefined
  /** The client's `address:port`. */
  readonly remote: string
  /** True once the connection has closed, so that pending work can be skipped. */
  readonly isAbandoned: boolean
}

export interface TopicRequest {
  readonly action: 'publish' | 'subscribe' | 'receive'
  /** A topic, or a filter without `$share/…`. */
  readonly topic: string
  /** The group of a shared subscription. */
  readonly group?: string | undefined
  readonly qos: QoS
  /** False for a subscription. */
  readonly retain: boolean
}

/** True allows, and false denies. `fault` tells the operator why the service gave no decision, and must not be sent to the client. */
export type AuthorizationAnswer = boolean | { readonly fault: string }

export interface TopicAuthorizer {
  /** How long a decision may be reused for the same connection. */
  readonly cacheMs: number
  /** True if the service must also allow `receive` for the topic of each delivery. */
  readonly checksDeliveries?: boolean
  /** Never rejects. May never resolve once `client.isAbandoned`. Answers can arrive in any order. */
  authorize(client: RequestingClient, request: TopicRequest): Promise<AuthorizationAnswer>
}
