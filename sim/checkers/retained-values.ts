/** The checkers of the retained workload (retained-workload.ts), in which each topic has one writer. */
import { type ConnectionRecord, type History, payloadOf, type PublishRecord } from '../clients/history.ts'
import { acknowledgedMeansKept } from './acknowledged-means-kept.ts'
import { type Checker, seconds, type Violation } from './checker.ts'

/**
 * Invariant 10: at the end, every node has each topic's last acknowledged retained message, or one that may be later. That holds after a
 * long shutdown, after a long absence that outlasts a deletion's tombstone, and at `retained.bytesMax`. Exempt: runs with a clock jump,
 * after which stamps need not follow the order of publication; and a large payload after the permanent loss of as many machines as it has
 * holders (PROTOCOL 10.3).
 */
export const retainedSurvives: Checker = ({ longLived, clockAheadMs, endMs }) => {
  if (longLived === undefined || clockAheadMs > 0) return []
  const violations: Violation[] = []
  const retained = longLived.history.publishes.filter(({ retain }) => retain)
  for (const [topic, publishes] of Map.groupBy(retained, publish => publish.topic)) {
    const last = publishes.findLast(({ acknowledgedMs }) => acknowledgedMs !== undefined)
    if (last === undefined) continue
    const allowed = publishes
      .filter(
        publish => !publish.isRefused && (publish.sequence >= last.sequence || mayBeAfter(publish, last)),
      )
      .map(publish => (publish.isEmpty ? undefined : nameOf(publish)))
    if (last.isLarge && longLived.lostMachines >= longLived.holderCount) allowed.push(undefined)
    for (const [index, values] of longLived.values.entries()) {
      const value = values.get(topic)
      if (allowed.includes(value)) continue
      const expected = `${last.isEmpty ? 'the deletion ' : ''}${nameOf(last)}`
      const detail = `${topic} is ${value ?? 'nothing'} on node-${index}, although ${expected} was acknowledged at ${seconds(last.acknowledgedMs)}`
      violations.push({ invariant: 10, atMs: endMs, detail })
    }
  }
  return violations
}

/**
 * Invariant 24: on one connection, a topic's stored message never arrives after a newer live one, and every live message still reaches a
 * persistent subscription. Exempt: retransmissions, and runs with a clock jump.
 */
export const retainedInOrder: Checker = outcome => {
  if (outcome.longLived === undefined) return []
  const { history } = outcome.longLived
  const violations = [...acknowledgedMeansKept({ ...outcome, history })]
  if (outcome.clockAheadMs > 0) return violations
  const publishes = new Map(history.publishes.map(publish => [nameOf(publish), publish]))
  const newestLive = new Map<string, PublishRecord>()
  for (const { connection, topic, payload, isRetained, isDuplicateFlagged, atMs } of history.deliveries) {
    const publish = publishes.get(payload)
    if (publish === undefined || isDuplicateFlagged) continue
    const key = `${connection.number} ${topic}`
    const live = newestLive.get(key)
    if (!isRetained)
      newestLive.set(key, live !== undefined && live.sequence > publish.sequence ? live : publish)
    else if (live !== undefined && live.sequence > publish.sequence && !mayBeAfter(publish, live)) {
      // After a refused SUBSCRIBE, the next one is a new subscription. A message without RETAIN has not replaced its stored message.
      const wasResubscribed = history.attempts.some(
        ({ clientId, refusedMs = 0 }) =>
          clientId === connection.clientId && refusedMs > (live.sends[0]?.atMs ?? 0) && refusedMs < atMs,
      )
      if (!live.retain && (wasResubscribed || followsLostSuback(history, connection, live, atMs))) continue
      const detail = `${connection.clientId} received the stored ${payload} on ${topic} after the live ${nameOf(live)}`
      violations.push({ invariant: 24, atMs, detail })
    }
  }
  return violations
}

/**
 * True if the connection repeated a SUBSCRIBE whose SUBACK was lost, after `live` was published. The resumed session delivers the messages
 * that the first SUBSCRIBE queued, and the second one must still send the stored messages [MQTT-3.8.4-4].
 */
function followsLostSuback(
  history: History,
  connection: ConnectionRecord,
  live: PublishRecord,
  atMs: number,
): boolean {
  const { clientId, sessionPresent, connectSentMs } = connection
  const attempts = history.attempts.filter(attempt => attempt.clientId === clientId)
  const first = attempts.findLast(attempt => attempt.atMs < connectSentMs)
  if (!sessionPresent || first === undefined) return false
  const wasGranted = history.subscriptions.some(
    granted =>
      granted.clientId === clientId && granted.subackMs >= first.atMs && granted.subackMs < connectSentMs,
  )
  const fromMs = Math.max(connectSentMs, live.sends[0]?.atMs ?? 0)
  return (
    !wasGranted &&
    attempts.some(second => second.filter === first.filter && second.atMs > fromMs && second.atMs < atMs)
  )
}

/** True if a broker may have stamped `earlier` after `later`: a retransmission, or a read from an old connection, came in between. */
function mayBeAfter(earlier: PublishRecord, later: PublishRecord): boolean {
  const [first] = later.sends
  return earlier.sends.some(
    ({ connection, readMs }) =>
      readMs !== undefined &&
      (earlier.sends.length > 1 || connection !== first?.connection) &&
      Math.max(readMs, earlier.acknowledgedMs ?? Infinity) >= (first?.atMs ?? 0),
  )
}

function nameOf({ publisher, sequence }: PublishRecord): string {
  return payloadOf(publisher, sequence)
}
