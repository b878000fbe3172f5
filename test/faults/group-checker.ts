import { payloadOf, type PublisherHistory } from '../durability/delivery-checker.ts'

/** The messages that one member of a shared subscription received. */
export interface MemberDeliveries {
  readonly name: string
  readonly deliveries: readonly string[]
  /** QoS 1 duplicates that arrived without the DUP flag. */
  readonly undeclaredCopies: readonly string[]
}

/**
 * Checks one shared subscription, whose member sessions outlast the test, against PROTOCOL 15.12 and PROTOCOL 12.
 * Returns one line per violation: an acknowledged message reached no member, a message reached several members, or a
 * message reached one member twice, either at QoS 2 or at QoS 1 without the DUP flag.
 * Messages in `inDoubt` may be duplicated, because they may have been in flight when a node was killed or their publisher
 * reconnected. They may be reassigned from a member on the failed node, or resent by the publisher; at QoS 2 the latter
 * is allowed (PROTOCOL 12.4).
 */
export function groupViolations(
  histories: readonly PublisherHistory[],
  members: readonly MemberDeliveries[],
  inDoubt: ReadonlySet<string>,
): string[] {
  const violations: string[] = []
  const holders = new Map<string, string[]>()
  const repeatedTo = new Map<string, string>()
  for (const { name, deliveries, undeclaredCopies } of members) {
    for (const payload of deliveries) {
      const names = holders.get(payload) ?? []
      if (names.includes(name)) repeatedTo.set(payload, name)
      else holders.set(payload, [...names, name])
    }
    for (const payload of undeclaredCopies)
      if (!inDoubt.has(payload)) violations.push(`twice: ${payload} came to ${name} again, without DUP`)
  }
  for (const { publisher, qos, sent, acknowledged } of histories) {
    for (let sequence = 0; sequence < sent; sequence++) {
      const payload = payloadOf(publisher, sequence)
      const names = holders.get(payload) ?? []
      if (names.length === 0 && acknowledged.has(sequence))
        violations.push(`lost: ${payload} was acknowledged and reached no member`)
      if (names.length > 1 && !inDoubt.has(payload))
        violations.push(`two members: ${payload} at QoS ${qos} came to ${names.join(' and ')}`)
      const repeated = repeatedTo.get(payload)
      if (qos === 2 && repeated !== undefined && !inDoubt.has(payload))
        violations.push(`twice: ${payload} at QoS 2 came to ${repeated} again`)
    }
  }
  return violations
}
