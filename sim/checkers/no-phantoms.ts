import { payloadOf } from '../clients/history.ts'
import { type Checker, filterMatches, type Violation } from './checker.ts'

/** Invariant 2: every delivered message was published on the same topic, and its recipient subscribed to a matching filter at some time. */
export const noPhantoms: Checker = ({ history }) => {
  const attempts = new Map<string, string>()
  for (const { publisher, sequence, topic } of history.publishes)
    attempts.set(payloadOf(publisher, sequence), topic)
  for (const { will } of history.connections) if (will !== undefined) attempts.set(will.payload, will.topic)
  const filters = new Map<string, Set<string>>()
  // Include every SUBSCRIBE that was sent, because it can take effect even if its SUBACK is lost.
  for (const { clientId, filter } of [...history.subscriptions, ...history.attempts]) {
    filters.getOrInsert(clientId, new Set()).add(filter)
  }
  const violations: Violation[] = []
  for (const { clientId, payload, topic, atMs, isRetained } of history.deliveries) {
    const published = attempts.get(payload)
    // Skip the empty message that subscribers receive when a retained message is deleted: it has no payload to identify it.
    if (payload === '' && !isRetained) continue
    if (
      published === topic &&
      [...(filters.get(clientId) ?? [])].some(filter => filterMatches(filter, topic))
    )
      continue
    violations.push({
      invariant: 2,
      atMs,
      detail: `${clientId} received ${payload} on ${topic}; published on ${published ?? 'nothing'}`,
    })
  }
  return violations
}
