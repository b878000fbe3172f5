import type { Checker, Violation } from './checker.ts'

/** Invariant 21: at the end, no node has pending forwards or unmatched shared payloads, and each session is on only one node. */
export const backToBaseline: Checker = ({ nodes, unsettled, endMs }) => {
  const violations: Violation[] = []
  if (unsettled.length > 0) return violations // already reported by `comesToRest`
  const found = (detail: string): number => violations.push({ invariant: 21, atMs: endMs, detail })
  const places = new Map<string, string[]>()
  for (const { nodeId, pendingForwards, unmatchedPayloads, sessions } of nodes) {
    if (pendingForwards > 0) found(`${nodeId} still has ${pendingForwards} pending forwards`)
    if (unmatchedPayloads > 0) found(`${nodeId} has ${unmatchedPayloads} leaked or missing shared payloads`)
    for (const clientId of sessions) places.getOrInsert(clientId, []).push(nodeId)
  }
  for (const [clientId, at] of places) {
    if (at.length > 1) found(`the session of ${clientId} is on ${at.join(' and ')}`)
  }
  return violations
}
