import { payloadOf } from '../clients/history.ts'
import { type Checker, filterMatches, type Violation } from './checker.ts'

/** Invariant 2: every delivered message was published on that topic, and its recipient subscribed to it at some time. */
export const noPhantoms: Checker = ({ history }) => {
  const attempts = new Map<string, string>()
  for (const { publisher, sequence, topic } of history.publishes)
    attempts.set(payloadOf(publisher, sequence), topic)
  for (const { will } of history.connections) if (will !== undefined) attempts.set(will.payload, will.topic)
  const filters = new Map<string, Set<string>>()
  // A SUBSCRIBE takes effect even if its SUBACK was lost.
  for (const { clientId, filter } of [...history.subscriptions, ...history.attempts]) {
    const known = filters.get(clientId) ?? new Set()
    filters.set(clientId, known.add(filter))
  }
  const violations: Violation[] = []
  for (const { clientId, payload, topic, atMs, isRetained } of history.deliveries) {
    const published = attempts.get(payload)
    // Deleting a retained message delivers an empty message to subscribers.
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
