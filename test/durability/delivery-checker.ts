/** One publisher's history. Its messages are numbered from 0. */
export interface PublisherHistory {
  readonly publisher: string
  readonly qos: 1 | 2
  /** Number of distinct messages sent; their numbers are 0 to `sent - 1`. */
  readonly sent: number
  /** Numbers of the messages whose PUBACK or PUBCOMP arrived. */
  readonly acknowledged: ReadonlySet<number>
}

/** Returns the payload that identifies a message. */
export function payloadOf(publisher: string, sequence: number): string {
  return `${publisher}-${sequence}`
}

/**
 * Checks a subscriber's deliveries against the publishers' histories. Returns one line per violation: a lost
 * acknowledged message, a QoS 2 duplicate, a message never sent, or a publisher's first deliveries out of order. QoS 1
 * duplicates are allowed.
 */
export function deliveryViolations(
  histories: readonly PublisherHistory[],
  deliveries: readonly string[],
): string[] {
  const violations: string[] = []
  const seen = new Set<string>()
  const lastOf = new Map<string, number>()
  const byPublisher = new Map(histories.map(history => [history.publisher, history]))
  for (const payload of deliveries) {
    const separator = payload.lastIndexOf('-')
    const publisher = payload.slice(0, separator)
    const sequence = Number(payload.slice(separator + 1))
    const history = byPublisher.get(publisher)
    const isSequence = Number.isSafeInteger(sequence) && payload === payloadOf(publisher, sequence)
    if (history === undefined || !isSequence || sequence >= history.sent) {
      violations.push(`phantom: ${payload} was never sent`)
      continue
    }
    if (seen.has(payload)) {
      if (history.qos === 2) violations.push(`doubled: ${payload} at QoS 2`)
      continue
    }
    seen.add(payload)
    const last = lastOf.get(publisher) ?? -1
    if (sequence < last) violations.push(`reordered: ${payload} after ${payloadOf(publisher, last)}`)
    lastOf.set(publisher, Math.max(last, sequence))
  }
  for (const { publisher, acknowledged } of histories) {
    for (const sequence of acknowledged) {
      const payload = payloadOf(publisher, sequence)
      if (!seen.has(payload)) violations.push(`lost: ${payload} was acknowledged`)
    }
  }
  return violations
}
