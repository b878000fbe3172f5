import type {
  ClientConnected,
  ClientDisconnected,
  SessionEnded,
} from '../../core/ports/operator/client-events.ts'
import type { WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { DropReceipt, Receipt } from '../../core/ports/operator/receipts.ts'
import type { QoS } from '../../core/qos.ts'

type ClientFields<Event> = Omit<Event, 'kind' | 'username'> & { readonly username: string | null }

interface EventFieldsByName {
  'client.connected': ClientFields<ClientConnected>
  'client.disconnected': ClientFields<ClientDisconnected>
  'client.taken-over': ClientFields<ClientDisconnected>
  'client.refused': ClientFields<ClientDisconnected>
  'session.ended': Omit<SessionEnded, 'kind'>
  'subscription.made': { readonly clientId: string; readonly filter: string; readonly qos: QoS }
  'subscription.removed': { readonly clientId: string; readonly filter: string }
  'node.joined': { readonly member: string }
  'node.left': { readonly member: string }
  'message.published': {
    readonly topic: string
    readonly payload: Buffer
    readonly qos: QoS
    readonly retain: boolean
    /** Null unless a network client published the message. */
    readonly clientId: string | null
  }
  'message.acknowledged': Receipt
  'message.dropped': DropReceipt
}

export type NodeEventName = WebhookEvent

/** An event with the fields that a webhook receives, except that a message's payload is a Buffer and has no `encoding`. */
export type NodeEvent<Name extends NodeEventName = NodeEventName> = {
  [Each in Name]: {
    readonly event: Each
    /** Unix time in milliseconds. */
    readonly atMs: number
    readonly nodeId: string
  } & EventFieldsByName[Each]
}[Name]

export type NodeEventListener<Name extends NodeEventName> = (event: NodeEvent<Name>) => unknown

export interface ListenerOptions {
  /** For the `message.` events: the topic filters that select them. Default: every topic, including those that begin with `$`. */
  readonly topics?: readonly string[]
}

/** The events of one node. Listeners run asynchronously, in order, and are not awaited; their errors are logged. */
export interface NodeEventSource {
  /**
   * Adds a listener; adding the same one again only replaces its options. Throws a `TypeError` for an unknown event name or invalid
   * `topics`.
   */
  on<Name extends NodeEventName>(
    name: Name,
    listener: NodeEventListener<Name>,
    options?: ListenerOptions,
  ): this
  off<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this
}
