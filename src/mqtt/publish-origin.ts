/** The sources of messages, and the checks that `PublishIngress` applies to each. */
import type { HeldPublisher } from '../../core/ports/routing.ts'
import type { ClientId } from '../../core/ids.ts'
import type { ClientRights } from '../../core/ports/access-policy.ts'
import type { StoredIdentity, StoredLogin } from '../../core/ports/storage/session-journal.ts'
import type { PublishObserver } from '../../core/ports/tracing.ts'
import type { LateWill } from '../../core/retained/late-will.ts'
import type { QueueDeliveries } from './session/session-client.ts'
import type { LoginFacts } from './session/stored-login.ts'
import type { Subscriber } from './session/slow-subscribers.ts'

export interface PublishSource {
  readonly kind: 'client' | 'link' | 'will' | 'admin' | 'bridge' | 'kafka' | 'embedded' | 'queue' | 'broker'
  /**
   * `new`: the message is arriving now, so it is counted, validated and subject to the configured limits. `stored`: it met the limits when
   * it arrived, and is only validated. `internal`: the broker built it, and may use `$SYS` and the topics of connectors' queues.
   */
  readonly message: 'new' | 'stored' | 'internal'
  /**
   * When a message that cannot be retained is refused, instead of only being routed. `acknowledged`: at QoS 1 and 2. `never`: no publisher
   * could retry it, so it may exceed the limits a little.
   */
  readonly retainRefusal: 'never' | 'acknowledged' | 'always'
  /** When a full or unknown queue may refuse a message. Otherwise a full queue drops its oldest one. */
  readonly queueRefusal: 'never' | 'unretained' | 'always'
  /** True if no publisher could retry a message, so it is stored even while the node is low on disk or memory. */
  readonly usesReserve?: true
  /** True if a message does not pass the operator's rules and hook. */
  readonly skipsPipeline?: true
  /** True if another system has already accepted a message, so `mqtt.packetBytesMax` does not apply to it. */
  readonly isImport?: true
}

export const sources = {
  client: { kind: 'client', message: 'new', retainRefusal: 'acknowledged', queueRefusal: 'unretained' },
  link: {
    kind: 'link',
    skipsPipeline: true,
    message: 'new',
    retainRefusal: 'acknowledged',
    queueRefusal: 'unretained',
  },
  bridge: {
    kind: 'bridge',
    isImport: true,
    message: 'new',
    retainRefusal: 'acknowledged',
    queueRefusal: 'unretained',
  },
  kafka: {
    kind: 'kafka',
    isImport: true,
    message: 'new',
    retainRefusal: 'acknowledged',
    queueRefusal: 'unretained',
  },
  embedded: { kind: 'embedded', message: 'new', retainRefusal: 'acknowledged', queueRefusal: 'unretained' },
  /** The `publish` that the hooks are given. Its messages pass the rules, but not `onPublish`. */
  hook: { kind: 'embedded', message: 'new', retainRefusal: 'acknowledged', queueRefusal: 'unretained' },
  admin: { kind: 'admin', message: 'new', retainRefusal: 'always', queueRefusal: 'always' },
  /** An operator deletes a retained message by the topic under which it is stored. */
  adminDeletion: {
    kind: 'admin',
    skipsPipeline: true,
    message: 'new',
    retainRefusal: 'always',
    queueRefusal: 'always',
  },
  will: { kind: 'will', usesReserve: true, message: 'stored', retainRefusal: 'never', queueRefusal: 'never' },
  /** A queue's message that returns to its original topic. */
  republish: {
    kind: 'queue',
    skipsPipeline: true,
    message: 'stored',
    retainRefusal: 'acknowledged',
    queueRefusal: 'always',
  },
  /** A redriven MQTT 3 message that had failed at every attempt. It passed the ACL when it arrived. */
  refused: { kind: 'client', message: 'stored', retainRefusal: 'acknowledged', queueRefusal: 'always' },
  /** A delayed message that is due. It passed the hook and the rules when it arrived, and its scheduler has checked its publisher. */
  delayed: {
    kind: 'queue',
    skipsPipeline: true,
    message: 'stored',
    retainRefusal: 'acknowledged',
    queueRefusal: 'never',
  },
  /** A move between queues: a dead letter, a redrive, or a message of a replaced partition. */
  transfer: {
    kind: 'queue',
    skipsPipeline: true,
    message: 'internal',
    retainRefusal: 'never',
    queueRefusal: 'always',
  },
  /** Presence events, resize markers and the interest of cluster links. */
  broker: {
    kind: 'broker',
    usesReserve: true,
    skipsPipeline: true,
    message: 'internal',
    retainRefusal: 'never',
    queueRefusal: 'never',
  },
} as const satisfies Record<string, PublishSource>

/** The source and identity of a publisher. For a client or a link, it is the connection itself. */
export interface PublishOrigin extends LoginFacts {
  readonly source: PublishSource
  readonly clientId?: ClientId | undefined
  /** Absent if no ACL applies. */
  readonly rights?:
    (Pick<ClientRights, 'mayWrite' | 'mayWriteDelayed'> & { record?(): StoredIdentity }) | undefined
  /** Set for a will. */
  readonly login?: StoredLogin | undefined
  /** If set, the outcome does not wait for slow subscribers. They hold this instead. */
  readonly backpressure?: HeldPublisher | undefined
  /** Set for a will or other message that is published some time after its connection ended. */
  readonly late?: LateWill | undefined
  /** Set if the publisher wants to know what the hook and the rules do with its message. */
  readonly observer?: PublishObserver | undefined
  /** The session of a connected client. */
  readonly session?:
    | (Subscriber & {
        readonly queueDeliveries: QueueDeliveries | undefined
        mayRead(topic: string): boolean
      })
    | undefined
}
