import type { QueueOptions } from '../../core/ports/queues.ts'
import { queueFeeds, queueNameOf } from '../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../core/queues/queue-partitions.ts'
import type { ConsumerAckRecord, DeliveryRecord, History } from '../clients/history.ts'
import { payloadOf } from '../clients/history.ts'
import {
  type Checker,
  filterMatches,
  type OwnershipChange,
  seconds,
  type Violation,
  type QueueOutcome,
} from './checker.ts'

/**
 * Invariant 22: every acknowledged message sent after a matching queue's `routedMs` is completed by a consumer of that queue or of its
 * dead-letter queue, or is dropped as unprocessable; under faults, queues that can fill up are exempt. Only one node delivers from a
 * partition, no consumer holds more than `inflightMax` messages, and ordered queues complete each topic's messages one at a time.
 * Without faults, a queue gives a message to a second consumer only for a reason such as a timeout or a migration. `comesToRest` checks
 * that the queues end empty.
 */
export const workIsDone: Checker = ({ work, faultPeriods, ownerships }) => {
  if (work === undefined) return []
  const { history, shared } = work
  const violations: Violation[] = shared.map(({ queue, nodes, atMs }) => {
    return { invariant: 22, atMs, detail: `${nodes.join(' and ')} deliver from the same queue ${queue}` }
  })
  for (const { connection, atMs, rule, detail } of history.breaches)
    violations.push({ invariant: 17, atMs, detail: `${connection.clientId}: ${rule}: ${detail}` })
  const published = new Set(
    history.publishes.map(({ publisher, sequence }) => payloadOf(publisher, sequence)),
  )
  for (const { payload, clientId, atMs } of history.deliveries)
    if (!published.has(payload))
      violations.push({
        invariant: 22,
        atMs,
        detail: `${clientId} received ${payload}, which was never published`,
      })
  violations.push(...outOfOrder(work), ...overInflightMax(work))
  // With faults, a small queue may lose messages: messages acknowledged while its node is unreachable can overflow the queue later.
  violations.push(...neverCompleted(work, faultPeriods.length > 0))
  return faultPeriods.length === 0 ? [...violations, ...deliveredTwice(work, ownerships)] : violations
}

/**
 * Reports messages of an ordered queue that were delivered before the previously delivered message on the same topic was completed.
 * Here a rejection with `0x99 Payload format invalid` also counts as completion.
 */
function outOfOrder({ queues, history }: QueueOutcome): Violation[] {
  const queueOf = queuesByClient(history)
  const ordered = new Set(queues.filter(queue => queue.ordered === true).map(({ name }) => name))
  const overMs = new Map<string, number>()
  for (const { payload, reasonCode, atMs } of history.answers)
    if (reasonCode < 0x80 || reasonCode === 0x99)
      overMs.set(payload, Math.min(atMs, overMs.get(payload) ?? Infinity))
  const isOver = (payload: string, atMs: number): boolean => (overMs.get(payload) ?? Infinity) <= atMs
  const current = new Map<string, DeliveryRecord>()
  const violations: Violation[] = []
  for (const delivery of history.deliveries) {
    const { clientId, payload, topic, atMs, isRetransmission } = delivery
    // Skip messages that are already completed: another consumer may have completed one while this delivery was in transit.
    if (!ordered.has(queueOf.get(clientId) ?? '') || isRetransmission || isOver(payload, atMs)) continue
    const before = current.get(topic)
    current.set(topic, delivery)
    if (before === undefined || before.payload === payload || isOver(before.payload, atMs)) continue
    const detail =
      `${payload} was delivered to ${describe(delivery)}, although ${before.payload} on the same topic, held by ` +
      `${describe(before)}, was not completed`
    violations.push({ invariant: 22, atMs, detail })
  }
  return violations
}

/** Reports, for each connection, the first delivery that left it with more than `inflightMax` unacknowledged messages. */
function overInflightMax({ queues, history }: QueueOutcome): Violation[] {
  const queueOf = queuesByClient(history)
  const answers = Map.groupBy(history.answers, ({ connection }) => connection)
  return [...Map.groupBy(history.deliveries, ({ connection }) => connection)].flatMap(
    ([connection, given]) => {
      const queue = queues.find(({ name }) => name === queueOf.get(connection.clientId))
      if (queue === undefined) return []
      const { inflightMax } = queue
      const answered = answers.get(connection) ?? []
      // Consumers acknowledge in order, so each delivery must follow the PUBACK of the one that is `inflightMax` before it.
      const excess = given
        .slice(inflightMax)
        .find(({ atMs }, index) => (answered[index]?.atMs ?? Infinity) > atMs)
      if (excess === undefined) return []
      const detail = `${excess.payload} was delivered to ${describe(excess)}, which held ${inflightMax} messages (inflightMax)`
      return [{ invariant: 22, atMs: excess.atMs, detail }]
    },
  )
}

/** A queue whose `maxBytes` is at least this cannot fill up in any run. */
const AMPLE_BYTES = 2 ** 30

function neverCompleted({ queues, routedMs, history }: QueueOutcome, mayDrop: boolean): Violation[] {
  const queueOf = queuesByClient(history)
  const answers = Map.groupBy(
    history.answers,
    ({ connection, payload }) => `${queueOf.get(connection.clientId)} ${payload}`,
  )
  const isOver = (payload: string, { name, deadLetters }: QueueOptions): boolean =>
    answers.get(`${name} ${payload}`)?.some(({ reasonCode }) => {
      return reasonCode < 0x80 || (reasonCode === 0x99 && deadLetters === undefined)
    }) === true || answers.has(`${deadLetters} ${payload}`)
  const violations: Violation[] = []
  for (const { publisher, sequence, acknowledgedMs, topic, sends } of history.publishes) {
    if (acknowledgedMs === undefined) continue
    const payload = payloadOf(publisher, sequence)
    for (const queue of queues) {
      if (mayDrop && (queue.maxBytes ?? Infinity) < AMPLE_BYTES) continue
      if ((sends[0]?.atMs ?? 0) <= (routedMs.get(queue.name) ?? Infinity)) continue
      const filters = [...queue.filters, ...queueFeeds(queue.name)]
      if (!filters.some(filter => filterMatches(filter, topic)) || isOver(payload, queue)) continue
      const given = history.deliveries.filter(
        delivery => delivery.payload === payload && queueOf.get(delivery.clientId) === queue.name,
      )
      const fate =
        given.length === 0 ? 'was never delivered' : `was delivered to ${given.map(describe).join(', ')}`
      const detail =
        `${payload} (${topic}), acknowledged ${seconds(acknowledgedMs)}, was never completed in ${queue.name}: it ` +
        fate
      violations.push({ invariant: 22, atMs: acknowledgedMs, detail })
    }
  }
  return violations
}

/** Transit allowance: the node's timeout starts when it sends a message, but the history has the time at which the consumer received it. */
const TRANSIT_MS = 500

/** Reports a message delivered twice as attempt 1, unless its first consumer had left or timed out, or the queue had migrated. */
function deliveredTwice(
  { queues, history }: QueueOutcome,
  ownerships: readonly OwnershipChange[],
): Violation[] {
  const queueOf = queuesByClient(history)
  const answers = Map.groupBy(history.answers, ({ connection }) => connection)
  const first = new Map<string, DeliveryRecord>()
  const violations: Violation[] = []
  for (const delivery of history.deliveries) {
    if (delivery.attempt !== 1 || delivery.isRetransmission) continue
    const name = queueOf.get(delivery.clientId)
    const key = `${name} ${delivery.payload}`
    const before = first.get(key)
    first.set(key, delivery)
    if (before === undefined) continue
    const { closedMs, abandonedMs, disconnectSentMs } = before.connection
    const goneMs = Math.min(closedMs ?? Infinity, abandonedMs ?? Infinity, disconnectSentMs ?? Infinity)
    const ackTimeoutMs = queues.find(queue => queue.name === name)?.ackTimeoutMs ?? Infinity
    if (goneMs <= delivery.atMs) continue
    // A second delivery is allowed after a migration, because the queue's new node redelivers all unacknowledged messages.
    const hasMoved = ownerships.some(
      ({ clientId, atMs }) =>
        queueOfPartition(queueNameOf(clientId) ?? '') === name && atMs > before.atMs && atMs <= delivery.atMs,
    )
    if (hasMoved) continue
    const held = heldSince(history, before)
    if (
      longestSilence(answers.get(before.connection) ?? [], held, delivery.atMs) >=
      ackTimeoutMs - TRANSIT_MS
    )
      continue
    const detail =
      `${before.payload} was delivered to ${describe(before)} and to ${describe(delivery)}, although nothing had ` +
      'failed'
    violations.push({ invariant: 22, atMs: delivery.atMs, detail })
  }
  return violations
}

/**
 * Returns when the consumer's acknowledgement timeout began, as of this delivery: the later of its last PUBACK and the arrival of its
 * oldest unacknowledged message. Consumers acknowledge in order, so the number of PUBACKs is the index of that message.
 */
function heldSince({ deliveries, answers }: History, { connection, atMs }: DeliveryRecord): number {
  const before = answers.filter(answer => answer.connection === connection && answer.atMs <= atMs)
  const given = deliveries.filter(delivery => delivery.connection === connection)
  return Math.max(before.at(-1)?.atMs ?? 0, given[before.length]?.atMs ?? 0)
}

function longestSilence(answers: readonly ConsumerAckRecord[], fromMs: number, toMs: number): number {
  const times = answers.map(({ atMs }) => atMs).filter(atMs => atMs > fromMs && atMs < toMs)
  return Math.max(...[...times, toMs].map((atMs, index) => atMs - (times[index - 1] ?? fromMs)))
}

/** Maps each client to the queue it consumes; undefined for stream readers. */
function queuesByClient({ subscriptions }: History): ReadonlyMap<string, string | undefined> {
  return new Map(
    subscriptions
      .map(({ clientId, filter }) => [clientId, filter.split('/')] as const)
      .map(([clientId, [kind, name]]) => [clientId, kind === '$queue' ? name : undefined]),
  )
}

function describe({ clientId, atMs, attempt = 0 }: DeliveryRecord): string {
  return `${clientId} at ${seconds(atMs)} (attempt ${attempt})`
}
