/** The checkers of the retained topics that have two writers (contested-workload.ts). */
import {
  type ConnectionRecord,
  type DeliveryRecord,
  History,
  payloadOf,
  type PublishRecord,
  type SubscriptionRecord,
} from '../clients/history.ts'
import { acknowledgedMeansKept } from './acknowledged-means-kept.ts'
import { type Checker, seconds, type Span, type Violation } from './checker.ts'
import { noNeedlessDuplicates } from './duplicates.ts'
import { exactlyOnce } from './exactly-once.ts'
import { noPhantoms } from './no-phantoms.ts'
import { inOrder } from './order.ts'
import { AHEAD_MAX_MS } from './retained-converges.ts'

/** The time in which a healthy cluster delivers a write or its repeat (PROTOCOL 10.8). */
const DELIVERY_MS = 10_000

/**
 * Invariant 28: at the end, the last write that a subscription has received on a topic is the stored one. Exempt: a stored write for which
 * `isExempt` holds; and, as in invariant 10, runs with a large clock jump and a large payload whose holders were all lost.
 */
export const lastValueIsStored: Checker = ({ contested, clockAheadMs, faultPeriods, endMs }) => {
  if (contested === undefined || contested.values.length === 0 || clockAheadMs > AHEAD_MAX_MS) return []
  const { history, values, lostMachines, holderCount } = contested
  const writesByTopic = Map.groupBy(history.publishes, ({ topic }) => topic)
  const violations: Violation[] = []
  for (const subscription of new Map(history.subscriptions.map(each => [each.clientId, each])).values()) {
    const { clientId, connection } = subscription
    const connections = history.connections.filter(each => each.clientId === clientId)
    const wasConnected = (dueMs: number): boolean => staysConnected(connections, faultPeriods, dueMs)
    const deliveries = history.deliveries.filter(
      each =>
        each.clientId === clientId && each.connection.number >= connection.number && !each.isRetransmission,
    )
    for (const [topic, received] of Map.groupBy(deliveries, each => each.topic)) {
      const last = received.at(-1)
      const stored = values.map(node => node.get(topic) ?? '').find(value => value !== last?.payload)
      if (last === undefined || stored === undefined) continue
      const writes = writesByTopic.get(topic) ?? []
      const isLost = stored === '' && lostMachines >= holderCount && writes.some(({ isLarge }) => isLarge)
      // Deletions have no payload, so any that was not overwritten for certain may be the stored one.
      const candidates = writes.filter(
        write =>
          contentOf(write) === stored && (stored !== '' || !writes.some(other => isNewer(other, write))),
      )
      if (isLost || candidates.some(write => isExempt(write, subscription, received, wasConnected))) continue
      const detail =
        `${clientId} last received ${last.payload || 'a deletion'} on ${topic} at ${seconds(last.atMs)} ` +
        `from ${last.connection.nodeId}, but ${stored || 'nothing'} is stored`
      violations.push({ invariant: 28, atMs: endMs, detail })
    }
  }
  return violations
}

/**
 * True if a repeat would duplicate a QoS 2 delivery, or if the subscriber was not connected when the write or its repeat was due at QoS 0,
 * which is not queued.
 */
function isExempt(
  write: PublishRecord,
  { qos }: SubscriptionRecord,
  received: readonly DeliveryRecord[],
  wasConnected: (dueMs: number) => boolean,
): boolean {
  const copies = received.filter(({ payload }) => payload === contentOf(write))
  if (Math.min(write.qos, qos) > 0) return copies.some(copy => copy.qos === 2)
  // A received deletion may be another one.
  const mayBeMissed = copies.length === 0 || write.isEmpty
  return (
    (mayBeMissed && !wasConnected(write.sends[0]?.atMs ?? 0)) || !wasConnected(received.at(-1)?.atMs ?? 0)
  )
}

/** True if one connection lasted from `dueMs` until a message had time to arrive, which includes the faults that may have delayed it. */
function staysConnected(
  connections: readonly ConnectionRecord[],
  faults: readonly Span[],
  dueMs: number,
): boolean {
  let untilMs = dueMs + DELIVERY_MS
  for (const { fromMs, toMs } of faults.toSorted((a, b) => a.fromMs - b.fromMs))
    if (fromMs < untilMs) untilMs = Math.max(untilMs, toMs + DELIVERY_MS)
  return connections.some(
    ({ connackMs = Infinity, lastWrittenMs = 0, closedMs }) =>
      connackMs < dueMs && (closedMs === undefined || lastWrittenMs > untilMs),
  )
}

/** Invariants 1 to 5 hold on these topics too. The only additional duplicates are the repeats for which `isRepeat` holds. */
export const onlyStoredWritesRepeat: Checker = (outcome, onExempt) => {
  if (outcome.contested === undefined) return []
  const { history } = outcome.contested
  const writes = new Map(history.publishes.map(write => [contentOf(write), write]))
  const qos0Writes = Map.groupBy(
    history.publishes.filter(({ qos }) => qos === 0),
    ({ topic }) => topic,
  )
  const previous = new Map<string, string>()
  const seen = new Set<string>()

  /** True for a second delivery, at QoS 1, that directly follows another write of its topic which may be older. */
  const isRepeat = ({ clientId, connection, topic, payload, qos }: DeliveryRecord): boolean => {
    const before = previous.get(`${clientId} ${topic}`)
    const wasSeen = seen.has(`${clientId} ${payload}`)
    previous.set(`${clientId} ${topic}`, payload)
    seen.add(`${clientId} ${payload}`)
    const write = writes.get(payload)
    if (!wasSeen || qos !== 1 || write === undefined || before === undefined) return false
    // A deletion cannot be identified.
    const mayBeOlder = (other: PublishRecord | undefined): boolean =>
      other !== undefined &&
      other !== write &&
      (other.isEmpty || outcome.clockAheadMs > 0 || !isNewer(other, write))
    // A queued repeat survives a reconnect, but an older write that was sent at QoS 0 before it does not.
    const mayBeLost = (other: PublishRecord): boolean =>
      (other.isEmpty || !seen.has(`${clientId} ${contentOf(other)}`)) &&
      [other, write].every(({ sends: [first] }) => (first?.atMs ?? 0) < (connection.connackMs ?? 0))
    return [writes.get(before), ...(qos0Writes.get(topic) ?? []).filter(mayBeLost)].some(mayBeOlder)
  }

  // A new session gets the stored messages again, also at QoS 2.
  const deliveries = history.deliveries.filter(each => !isRepeat(each) && !each.isRetained)
  const all = { ...outcome, history }
  const live = { ...outcome, history: Object.assign(new History(), history, { deliveries }) }
  return [
    ...[acknowledgedMeansKept, noPhantoms, inOrder].flatMap(check => check(all, onExempt)),
    ...[exactlyOnce, noNeedlessDuplicates].flatMap(check => check(live)),
  ]
}

/** True if `write` was acknowledged, and has a later stamp than `other` whichever nodes received them. */
function isNewer(write: PublishRecord, other: PublishRecord): boolean {
  const [first] = write.sends
  if (first === undefined || write.acknowledgedMs === undefined) return false
  if (other.sends.every(({ connection }) => connection === first.connection))
    return write.sequence > other.sequence
  // A node may read a QoS 0 write long after it was sent, and never acknowledges it.
  const stampedMs = other.acknowledgedMs ?? other.sends.at(-1)?.readMs ?? Infinity
  return other.sends.length === 1 && first.atMs > stampedMs + AHEAD_MAX_MS
}

function contentOf({ publisher, sequence, isEmpty }: PublishRecord): string {
  return isEmpty ? '' : payloadOf(publisher, sequence)
}
