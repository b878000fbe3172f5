import { payloadOf } from '../clients/history.ts'
import { type Checker, filterMatches, seconds, type Violation } from './checker.ts'

/**
 * Invariant 12, for groups of persistent members that hang and are replaced: once faults have ended, the group has received every
 * acknowledged message that was sent after its first SUBACK. A QoS 2 message arrives once in the whole group, unless its publisher
 * retransmitted it (PROTOCOL 12.4).
 */
export const replacedConsumersReceive: Checker = ({ consumers, unsettled }) => {
  if (consumers === undefined) return []
  const received = Map.groupBy(consumers.deliveries, ({ payload }) => payload)
  const violations: Violation[] = []
  for (const { publisher, sequence, topic, qos, sends, acknowledgedMs } of consumers.publishes) {
    const payload = payloadOf(publisher, sequence)
    const deliveries = received.get(payload) ?? []
    const [first, second] = deliveries.filter(({ isRetransmission }) => !isRetransmission)
    if (qos === 2 && sends.length === 1 && first !== undefined && second !== undefined) {
      const detail = `${payload} (QoS 2) was delivered to ${first.clientId} at ${seconds(first.atMs)}, and again to ${second.clientId}`
      violations.push({ invariant: 12, atMs: second.atMs, detail })
    }
    if (deliveries.length > 0 || acknowledgedMs === undefined || unsettled.length > 0) continue
    const sentMs = sends[0]?.atMs ?? 0
    if (
      !consumers.subscriptions.some(
        ({ filter, subackMs }) => subackMs < sentMs && filterMatches(filter, topic),
      )
    )
      continue
    const detail = `${payload} (QoS ${qos}), sent ${seconds(sentMs)} and acknowledged, reached no consumer of the group`
    violations.push({ invariant: 12, atMs: acknowledgedMs, detail })
  }
  return violations
}
