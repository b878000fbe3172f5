import type { ApplicationLogger } from '../../core/ports/logger.ts'
import type { AccessHooks } from '../auth/access-hooks.ts'
import type { OutgoingMessage, ReceivedMessage } from '../mqtt/in-process/messages.ts'
import type { NodeEventListener, NodeEventName } from './event-api.ts'

export interface PublishContext {
  /** Empty unless a network client published the message or left it as its will. */
  readonly clientId: string
  /** The authenticated user. */
  readonly username: string | undefined
  /** The tenant that owns the topic. The topic, client id and user name are then without their prefixes. */
  readonly tenant: string | undefined
  readonly source: 'client' | 'will' | 'admin' | 'bridge' | 'kafka' | 'embedded'
}

/** Undefined publishes the message unchanged. `properties` replaces all properties, including the expiry. */
export type PublishResult =
  | undefined
  | Partial<Omit<OutgoingMessage, 'qos'>>
  | { readonly drop: true }
  | { readonly reject: 'not-authorized' | 'topic-invalid' | 'payload-invalid' | 'error' }

export interface HookServices {
  /** Like `node.publish()`, but skips `onPublish`. During `start` it resolves at once, and publishes when the node is ready. */
  readonly publish: (message: OutgoingMessage) => Promise<void>
  readonly logger: ApplicationLogger
}

/** The default export of `hooks.file`, or the `hooks` component of `createNode`. docs/use/HOOKS.md describes it. */
export interface Hooks extends AccessHooks {
  /** The topic filters whose messages `onPublish` gets. Required with it. */
  readonly publishFilters?: readonly string[]
  /** Gets a copy of the message, with its QoS and retain flag as published. */
  readonly onPublish?: (
    message: ReceivedMessage,
    context: PublishContext,
  ) => PublishResult | Promise<PublishResult>
  readonly events?: { readonly [Name in NodeEventName]?: NodeEventListener<Name> }
  /** Runs before any other hook. If it throws, the node does not start. */
  readonly start?: (services: HookServices) => unknown
  /** Runs after the broker has stopped, if `start` succeeded. */
  readonly stop?: () => unknown
}
