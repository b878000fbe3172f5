import { queueNameOf } from '../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../core/queues/queue-partitions.ts'
import { payloadOf, type PublishRecord } from '../clients/history.ts'
import type { StoredMessage } from '../world/sim-destination.ts'
import { seconds, type Checker, type Outcome, type Violation } from './checker.ts'
import { orderExemption, sessionsOf } from './order.ts'

/** True for the messages that the simulated destinations reject permanently. */
export function isPoison(payload: string): boolean {
  return Number(payload.split('-').at(-1)) % 41 === 0
}

/**
 * Invariant 23: every acknowledged message sent after all nodes route to a connector reaches its destination, unless the
 * destination rejects it (`isPoison`). A message keeps its topic and QoS, and has a unique id that stays the same on redelivery.
 * Messages first arrive in order per publisher session and topic. As in `inOrder`, `orderExemption` applies.
 */
export const connectorsDeliver: Checker = (outcome, onExempt) => {
  const { connectors } = outcome
  if (connectors === undefined) return []
  const published = new Map(
    connectors.history.publishes.map(one => [payloadOf(one.publisher, one.sequence), one]),
  )
  return [...connectors.stored].flatMap(([name, stored]) => {
    const routedMs = connectors.routedMs.get(name) ?? Infinity
    const due = new Map([...published].filter(([, { sends }]) => (sends[0]?.atMs ?? 0) > routedMs))
    const found = [
      ...lost(due, stored),
      ...altered(published, stored),
      ...outOfOrder(name, due, stored, outcome, onExempt),
    ]
    return found.map(({ atMs, detail }) => ({ invariant: 23, atMs, detail: `connector ${name}: ${detail}` }))
  })
}

type Publishes = ReadonlyMap<string, PublishRecord>
type Finding = Omit<Violation, 'invariant'>

function* lost(due: Publishes, stored: readonly StoredMessage[]): Iterable<Finding> {
  const arrived = new Set(stored.map(({ payload }) => payload))
  for (const [payload, { acknowledgedMs: atMs, topic }] of due)
    if (atMs !== undefined && !isPoison(payload) && !arrived.has(payload))
      yield { atMs, detail: `${payload} (${topic}), acknowledged ${seconds(atMs)}, never arrived` }
}

function* altered(published: Publishes, stored: readonly StoredMessage[]): Iterable<Finding> {
  const payloads = new Map<string, string>()
  const ids = new Map<string, string>()
  for (const { id, payload, topic, qos, atMs } of stored) {
    const publish = published.get(payload)
    if (publish?.topic !== topic || publish.qos !== qos)
      yield { atMs, detail: `${payload} was never published to ${topic} at QoS ${qos}` }
    if ((payloads.get(id) ?? payload) !== payload)
      yield { atMs, detail: `${payload} has the id ${id} of ${payloads.get(id)}` }
    // Compare ids only if the publisher sent the message once: its own retransmission may count as a new message with a new id.
    if (publish?.sends.length === 1 && (ids.get(payload) ?? id) !== id)
      yield { atMs, detail: `${payload} was sent as ${ids.get(payload)} and again as ${id}` }
    payloads.set(id, payload)
    ids.set(payload, id)
  }
}

function* outOfOrder(
  name: string,
  due: Publishes,
  stored: readonly StoredMessage[],
  outcome: Outcome,
  onExempt: Parameters<Checker>[1],
): Iterable<Finding> {
  const isPartition = (clientId: string): boolean => queueOfPartition(queueNameOf(clientId) ?? '') === name
  const partitions = [...new Set(outcome.ownerships.map(({ clientId }) => clientId))].filter(isPartition)
  const sessions = sessionsOf(outcome.connectors?.history.connections ?? [], outcome.permanentEnds)
  const seen = new Set<string>()
  const latest = new Map<string, { readonly sequence: number; readonly atMs: number }>()
  for (const { payload, topic, atMs } of stored) {
    const publish = due.get(payload)
    if (publish === undefined || seen.has(payload)) continue
    seen.add(payload)
    const [first] = publish.sends
    const stream = `${publish.publisher} ${first && sessions.get(first.connection)} ${topic}`
    const before = latest.get(stream) ?? { sequence: 0, atMs }
    if (before.sequence < publish.sequence) {
      latest.set(stream, { sequence: publish.sequence, atMs })
      continue
    }
    const overtaking = { bySequence: before.sequence, overtakenMs: before.atMs, atMs }
    const [exemption] = partitions.flatMap(
      clientId => orderExemption(publish, clientId, overtaking, outcome) ?? [],
    )
    if (exemption !== undefined) onExempt?.(exemption)
    else
      yield {
        atMs,
        detail: `${payload} (${topic}) first arrived after ${payloadOf(publish.publisher, before.sequence)}`,
      }
  }
}
