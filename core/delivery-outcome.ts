/** What became of a message, as `trace` and `explain` report it. */

/** Why one recipient does not get a message. */
const UNDELIVERED = {
  offline: 'the client is offline, and QoS 0 messages are not queued',
  denied: 'the ACL does not let the client read the topic',
  'no-local': 'it is the client’s own message (No Local)',
  'no-member': 'no member of the shared subscription can take it',
  'too-large': 'it exceeds the client’s Maximum Packet Size',
  expired: 'it has expired',
  'queue-full': 'the queue is full',
} as const

export type UndeliveredReason = keyof typeof UNDELIVERED

/** `sent`: written to the client's connection. `queued`: stored for a later delivery. Any other value is a reason for not delivering. */
export type DeliveryOutcome = 'sent' | 'acknowledged' | 'queued' | UndeliveredReason

interface OutcomeFields {
  readonly outcome: 'sent' | 'acknowledged' | 'queued' | 'not-delivered'
  readonly reason?: UndeliveredReason
  /** The reason in words. */
  readonly detail?: string
}

export function fieldsOfOutcome(outcome: DeliveryOutcome): OutcomeFields {
  if (outcome === 'sent' || outcome === 'acknowledged' || outcome === 'queued') return { outcome }
  return { outcome: 'not-delivered', reason: outcome, detail: UNDELIVERED[outcome] }
}

/** Why a message was not routed at all. `refused` covers limits, invalid messages and missing queues. */
export interface PublishStop {
  readonly reason: 'denied' | 'hook' | 'rule' | 'refused'
  /** The reason in words. It never quotes the payload, because viewers read it. */
  readonly detail: string
}
