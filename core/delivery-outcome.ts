/** What became of a message, as `trace` and `explain` report it. */
import { discardReasons } from './losses/discard-reasons.ts'

/** Why one recipient does not get a message. Besides discards, these include the subscribers that routing skips. */
const undeliveredReasons = {
  ...discardReasons,
  denied: { because: 'the client may not read the topic' },
  'no-local': { because: 'it is the client’s own message (No Local)' },
  rejected: { because: 'the client responded with an error code' },
}

export type UndeliveredReason = keyof typeof undeliveredReasons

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
  return { outcome: 'not-delivered', reason: outcome, detail: undeliveredReasons[outcome].because }
}

/** Why a message was not routed at all. `refused` covers limits, invalid messages and missing queues. */
export interface PublishStop {
  readonly reason: 'denied' | 'hook' | 'rule' | 'refused'
  /** The reason in words. It never quotes the payload, because viewers read it. */
  readonly detail: string
}
