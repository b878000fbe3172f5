import { FAILOVER_AFTER_MS } from '../world/node-options.ts'
import {
  type ConnectionRecord,
  payloadOf,
  type PublishRecord,
  type SubscriptionRecord,
} from '../clients/history.ts'
import {
  type Checker,
  type Exemption,
  filterMatches,
  mayHaveExpired,
  type Outcome,
  type ProcessStart,
  seconds,
  type Violation,
} from './checker.ts'

/**
 * Invariant 5: messages with the same publisher, topic and QoS first reach a session in the order sent; at QoS 0, only
 * within one subscriber connection. Exempt: clients that ever had a shared subscription; messages for which
 * `orderExemption` applies; retained deliveries; reads from abandoned sockets; messages sent outside an active
 * subscription; resent or redelivered messages that may have expired;
 * and messages from a publisher's new session on another node, which cannot know of the old session's pending forwards.
 */
export const inOrder: Checker = (outcome, onExempt) => {
  const { history, downtimeErrorMs, permanentEnds } = outcome
  const publishes = new Map<string, PublishRecord>()
  for (const publish of history.publishes)
    publishes.set(payloadOf(publish.publisher, publish.sequence), publish)
  const sharers = new Set(
    history.subscriptions.filter(({ group }) => group !== undefined).map(({ clientId }) => clientId),
  )
  const sessions = sessionsOf(history.connections, permanentEnds)
  const byClient = Map.groupBy(history.subscriptions, ({ clientId }) => clientId)
  const seen = new Set<string>()
  const latest = new Map<string, PublishRecord & { readonly cameMs: number }>()
  const violations: Violation[] = []
  for (const {
    clientId,
    payload,
    qos,
    connection,
    isRetained,
    isDuplicateFlagged,
    atMs,
  } of history.deliveries) {
    const publish = publishes.get(payload)
    if (publish === undefined || isRetained || sharers.has(clientId)) continue
    // Skip messages read from an abandoned socket: their order relative to those on the client's next connection is arbitrary.
    if (connection.abandonedMs !== undefined && atMs >= connection.abandonedMs) continue
    const session = connection.expirySeconds === 0 || qos === 0 ? `#${connection.number}` : clientId
    const isDue = byClient
      .get(clientId)
      ?.some(
        subscription =>
          (subscription.isDurable || subscription.connection === connection) &&
          wasSentWhileActive(publish, subscription, atMs),
      )
    if (isDue !== true || seen.has(`${session} ${payload}`)) continue
    // Skip a resent message if its first transmission may have expired: the resend may then arrive after later messages.
    if (publish.sends.length > 1 && mayHaveExpired(publish, { downtimeErrorMs, endMs: atMs })) continue
    seen.add(`${session} ${payload}`)
    const [first] = publish.sends
    const origin = `${publish.publisher} ${first && sessions.get(first.connection)}`
    const stream = `${session} ${origin} ${publish.topic} ${publish.qos} ${qos}`
    const before = latest.get(stream)
    if (before !== undefined && before.sequence > publish.sequence) {
      const overtaking = { bySequence: before.sequence, overtakenMs: before.cameMs, atMs }
      const exemption = orderExemption(publish, clientId, overtaking, outcome)
      if (exemption !== undefined) {
        onExempt?.(exemption)
        continue
      }
      if (isDuplicateFlagged && mayHaveExpired(publish, { downtimeErrorMs: 0, endMs: before.cameMs }))
        continue
      violations.push({
        invariant: 5,
        atMs,
        detail:
          `${clientId} received ${payload} (${publish.topic}) after ` +
          `${payloadOf(before.publisher, before.sequence)}; sent ${describeSends(publish)} and ` +
          `${describeSends(before)}; delivered by ${connection.nodeId}`,
      })
      continue
    }
    latest.set(stream, { ...publish, cameMs: atMs })
  }
  return violations
}

interface Overtaking {
  /** The later message of the same publisher that arrived first, at `overtakenMs`. */
  readonly bySequence: number
  readonly overtakenMs: number
  /** When the overtaken message arrived. */
  readonly atMs: number
}

/** Returns the exception of PROTOCOL 5.7, if any, that allows the message to be overtaken. */
export function orderExemption(
  publish: PublishRecord,
  clientId: string,
  overtaking: Overtaking,
  outcome: Outcome,
): Exemption | undefined {
  if (isInLateTail(publish, clientId, overtaking.overtakenMs, outcome)) return 'late-tail'
  if (isDelayedByUnreachableNode(publish, clientId, overtaking.atMs, outcome)) return 'unreachable-node'
  if (wasUnacknowledgedAtCrash(publish, clientId, overtaking, outcome)) return 'crash-after-migration'
  if (isOvertakenAfterReturn(publish, clientId, overtaking, outcome)) return 'returned-session'
  return undefined
}

/**
 * True if the session's new owner crashed while the message was unacknowledged, so that only one of the two owners may have stored it.
 * The interrupted tail must have supplied the message or the one that overtook it.
 */
function wasUnacknowledgedAtCrash(
  { publisher, sequence, qos, sends: [first], acknowledgedMs = Infinity }: PublishRecord,
  clientId: string,
  { bySequence, overtakenMs }: Overtaking,
  { interruptedTails }: Outcome,
): boolean {
  if (qos === 0 || first === undefined) return false
  const both = [payloadOf(publisher, sequence), payloadOf(publisher, bySequence)]
  return interruptedTails
    .filter(tail => tail.clientId === clientId && both.some(payload => tail.payloads.has(payload)))
    .some(({ atMs: crashMs }) => first.atMs <= crashMs && crashMs < Math.min(acknowledgedMs, overtakenMs))
}

/**
 * True if an intermediate owner handed the session over before all nodes had its routes, and its tail had only the later message. The
 * tail of the owner before it has both and keeps them in order, unless that tail was reported as late, as when the session returns there.
 */
function isOvertakenAfterReturn(
  { publisher, sequence }: PublishRecord,
  clientId: string,
  { bySequence, overtakenMs }: Overtaking,
  { incompleteTails, lateTails }: Outcome,
): boolean {
  const late = lateTails.filter(tail => tail.clientId === clientId && tail.atMs <= overtakenMs)
  return incompleteTails
    .filter(tail => tail.clientId === clientId && late.some(({ atMs }) => atMs >= tail.atMs))
    .some(
      ({ payloads }) =>
        payloads.has(payloadOf(publisher, bySequence)) && !payloads.has(payloadOf(publisher, sequence)),
    )
}

/**
 * True if the session had stopped waiting for this message when a later one overtook it at `overtakenMs`: the message was already on its
 * way when the wait ended, or arrived in the tail that was no longer awaited.
 */
function isInLateTail(
  { publisher, sequence, sends: [first] }: PublishRecord,
  clientId: string,
  overtakenMs: number,
  { lateTails }: Outcome,
): boolean {
  return lateTails
    .filter(tail => tail.clientId === clientId && tail.atMs <= overtakenMs)
    .some(
      ({ atMs, payloads }) =>
        (first?.atMs ?? Infinity) <= atMs || payloads.has(payloadOf(publisher, sequence)),
    )
}

/**
 * True if the message was in transit during a gap of over `FAILOVER_AFTER_MS` in the lease renewals of the publisher's node, and the
 * subscriber's ownership record was written at least twice between the first send and the delivery at `atMs`. The publisher's node may
 * then forward to an outdated owner.
 */
function isDelayedByUnreachableNode(
  { sends: [first] }: PublishRecord,
  clientId: string,
  atMs: number,
  { ownerships, renewals }: Outcome,
): boolean {
  if (first === undefined) return false
  const isSince = (event: { readonly atMs: number }): boolean => event.atMs > first.atMs && event.atMs < atMs
  const renewedMs = renewals
    .filter(renewal => renewal.nodeId === first.connection.nodeId && renewal.atMs < atMs)
    .map(renewal => renewal.atMs)
  const wasAway = [...renewedMs, atMs].some(
    (renewed, i, all) => renewed > first.atMs && renewed - (all[i - 1] ?? renewed) > FAILOVER_AFTER_MS,
  )
  return wasAway && ownerships.filter(change => change.clientId === clientId && isSince(change)).length > 1
}

/** Time allowed for a subscription with barrier `local` to reach other nodes, even if gossip loses the change. */
const PROPAGATION_MS = 3000

/**
 * True if the message, delivered at `atMs`, was sent while the subscription was active. A message sent before the
 * subscription reached the publisher's node, or under an earlier subscription, may arrive only when it is resent.
 */
function wasSentWhileActive(
  { topic, sends }: PublishRecord,
  subscription: SubscriptionRecord,
  atMs: number,
): boolean {
  const { filter, subackMs, barrier, unsubscribeSentMs = Infinity } = subscription
  const wasRepeated = sends.filter(({ atMs: sentMs }) => sentMs <= atMs).length > 1
  const isUnderIt = ({ connection: { nodeId }, atMs: sentMs }: PublishRecord['sends'][number]): boolean => {
    const isSpreading = wasRepeated && barrier === 'local' && nodeId !== subscription.connection.nodeId
    return sentMs > subackMs + (isSpreading ? PROPAGATION_MS : 0) && sentMs < unsubscribeSentMs
  }
  return filterMatches(filter, topic) && sends.every(send => send.atMs > atMs || isUnderIt(send))
}

function describeSends({ sends }: PublishRecord): string {
  return sends.map(({ connection, atMs }) => `to ${connection.nodeId} at ${seconds(atMs)}`).join(', ')
}

/**
 * Maps each accepted connection to its client's session number, which increases when a node other than that of the client's previous
 * accepted connection answers with Session Present 0. After each of its `permanentEnds`, a node counts as another node.
 */
export function sessionsOf(
  connections: readonly ConnectionRecord[],
  permanentEnds: Outcome['permanentEnds'],
): Map<ConnectionRecord, number> {
  const sessions = new Map<ConnectionRecord, number>()
  const latest = new Map<string, { readonly nodeId: string; readonly session: number }>()
  for (const connection of connections) {
    const { clientId, reasonCode, sessionPresent } = connection
    if (reasonCode !== 0) continue
    const isBefore = (end: ProcessStart): boolean =>
      end.nodeId === connection.nodeId && end.atMs < connection.connectSentMs
    const nodeId = `${connection.nodeId} ${permanentEnds.filter(isBefore).length}`
    const before = latest.get(clientId)
    const isNew = before !== undefined && before.nodeId !== nodeId && !sessionPresent
    const session = (before?.session ?? 0) + (isNew ? 1 : 0)
    latest.set(clientId, { nodeId, session })
    sessions.set(connection, session)
  }
  return sessions
}
