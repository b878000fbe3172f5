interface ReasonFacts {
  /** Completes "discarded, because …". */
  readonly because: string
  /** True if a client or an operator has asked for it, if only by choosing QoS 0, so that it causes no warning. */
  readonly isRequested: boolean
}

/** Why the broker discards a message that it has routed to a receiver. The names are stored, and shown to users. */
export const discardReasons = {
  expired: { because: 'the Message Expiry Interval had passed', isRequested: true },
  full: { because: 'the backlog was at its limit', isRequested: false },
  trimmed: { because: 'the stream log was at its size', isRequested: true },
  'too-large': { because: 'the message exceeded the client’s Maximum Packet Size', isRequested: false },
  'too-slow': { because: 'the client was reading too slowly for QoS 0', isRequested: true },
  denied: { because: 'access was denied after the message had been accepted', isRequested: true },
  outdated: { because: 'a newer retained message had arrived first', isRequested: true },
  offline: { because: 'the client was offline, and QoS 0 is not queued', isRequested: true },
  'session-closed': { because: 'the session ended with its connection', isRequested: true },
  'session-expired': { because: 'the session expired', isRequested: true },
  'session-replaced': { because: 'the client started a new session', isRequested: true },
  'session-evicted': {
    because: 'the session was abandoned, and ended early for a shortage or a quota',
    isRequested: false,
  },
  deleted: { because: 'an operator deleted the session, the queue or the message', isRequested: true },
  excluded: { because: 'the connector’s definition excluded the message', isRequested: true },
  purged: { because: 'an operator purged the queue', isRequested: true },
  'group-empty': {
    because: 'the shared subscription had no member, or none that may read the topic',
    isRequested: true,
  },
  'node-forgotten': { because: 'that node was offline, and was forgotten', isRequested: false },
  damaged: { because: 'the disk was damaged, and no replica had the message', isRequested: false },
} as const satisfies Record<string, ReasonFacts>

export type DiscardReason = keyof typeof discardReasons

/** A reason that only a newer version knows counts as not requested. */
export function isRequested(reason: DiscardReason): boolean {
  return (discardReasons[reason] as ReasonFacts | undefined)?.isRequested === true
}
