import type { Refusal } from '../../core/ports/local-publisher.ts'
import { reason } from './reason-codes.ts'

export type { Refusal }

const refusal = (reasonCode: number, detail: string): Refusal => ({ reasonCode, detail })
const failure = (reasonCode: number, detail: string): Refusal => ({ reasonCode, detail, isFailure: true })

/** The refusals that have a fixed text. Callers may compare them by identity. */
export const refusals = {
  reservedTopic: refusal(reason.notAuthorized, 'the topic is below $SYS, which is reserved for the broker'),
  denied: refusal(reason.notAuthorized, 'the ACL does not allow the topic'),
  noTenant: refusal(reason.notAuthorized, 'the topic belongs to no tenant, or is reserved for the broker'),
  tooLongInTenant: refusal(reason.topicNameInvalid, "the topic is too long with its tenant's prefix"),
  notUtf8: refusal(reason.payloadFormatInvalid, 'the payload is declared as UTF-8, but is not'),
  controlInTopic: refusal(
    reason.topicNameInvalid,
    'the topic contains a control character or non-character (mqtt.allowControlCharacters)',
  ),
  /** A bridge or link gives a message up at this reason code, but would retry it after 0x83 Implementation specific error. */
  controlInProperty: refusal(
    reason.payloadFormatInvalid,
    'a property contains a control character or non-character (mqtt.allowControlCharacters)',
  ),
  overRateLimit: refusal(reason.quotaExceeded, 'the client exceeds its publish rate limit'),
  retainUnavailable: refusal(
    reason.retainNotSupported,
    'retained messages are disabled (mqtt.retainAvailable)',
  ),
  retainedFull: refusal(reason.quotaExceeded, 'the store of retained messages is full; retry later'),
  noSpace: refusal(
    reason.quotaExceeded,
    'a backlog is at its share of the disk or not available yet, or a node is low on disk space or memory; retry later',
  ),
  queueFull: refusal(reason.quotaExceeded, 'the queue is full; retry later'),
  queueTooSmall: failure(reason.quotaExceeded, 'the message is larger than the maxBytes of its queue'),
  queueUnknown: failure(reason.topicNameInvalid, 'the queue does not exist; create it first'),
  reservedQueueTopic: refusal(reason.topicNameInvalid, 'a $queue/ topic must not end with /$grown'),
  deniedAck: refusal(reason.notAuthorized, 'acknowledging a message requires read access to its queue'),
  closedQueue: refusal(
    reason.notAuthorized,
    'the topic belongs to the queue of a connector, or to a default dead-letter queue',
  ),
  invalidDelay: refusal(
    reason.topicNameInvalid,
    'expected $delayed/N/TOPIC, where N is at most 4294967 seconds or a Unix time that close to now, and TOPIC does not begin with $',
  ),
  noDelayConnector: failure(
    reason.topicNameInvalid,
    'delayed publishing is not enabled; create a connector of type delay',
  ),
  tooLongToDelay: refusal(
    reason.topicNameInvalid,
    'the topic, client id and user name together are too long to be delayed',
  ),
  delayQueueFull: refusal(
    reason.quotaExceeded,
    "the delay connector is full, or the tenant has used its share; retry later, or raise the connector's messagesMax or maxBytes",
  ),
  delayQueueUnrouted: refusal(reason.quotaExceeded, 'the delay connector has no owner yet; retry later'),
  invalidAck: refusal(
    reason.implementationSpecificError,
    'the topic is for acknowledgements, and the message does not name a delivery that it can settle',
  ),
  hookFailed: {
    ...failure(reason.implementationSpecificError, "the onPublish hook failed; see the node's log"),
    isPolicy: true,
  },
  hookBusy: {
    ...failure(reason.quotaExceeded, 'the onPublish hook is too slow; retry later'),
    isPolicy: true,
  },
} as const

/** True if the publisher should retry once the node has more disk space or memory. */
export function lacksSpace(outcome: Refusal | undefined): boolean {
  return outcome === refusals.noSpace || outcome === refusals.retainedFull
}
