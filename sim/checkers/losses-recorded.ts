import {
  payloadOf,
  type DeliveryRecord,
  type History,
  type PublishRecord,
  type SubscribeAttempt,
  type SubscriptionRecord,
} from '../clients/history.ts'
import type { NotedDiscard } from '../world/discard-log.ts'
import { type Checker, type LossOutcome, type Outcome, seconds, type Violation } from './checker.ts'

const INVARIANT = 30

/**
 * Invariant 30: an acknowledged message that a subscribed persistent session did not get is in a loss record, and no record claims the loss
 * of a message that its client got, unless it says that the message was sent.
 *
 * Records hold only counts. The discards that the brokers reported say which messages those are, and the records at the end of the run must
 * add up to them, whatever has crashed or failed over. Exempt: a message that a fault delayed between nodes until its session had ended.
 */
export const lossesAreRecorded: Checker = outcome => {
  const { losses, unsettled } = outcome
  if (losses === undefined || unsettled.length > 0) return []
  const byClient = Map.groupBy(losses.history.subscriptions, ({ clientId }) => clientId)
  return [...byClient.values()].flatMap(subscriptions => checkClient(subscriptions, losses, outcome))
}

/** The subscriptions are those of one client, which has one topic. */
function checkClient(
  subscriptions: readonly SubscriptionRecord[],
  { history, discards, records }: LossOutcome,
  outcome: Outcome,
): Violation[] {
  const { clientId, filter } = subscriptions[0]!
  const violations: Violation[] = []
  const report = (atMs: number, detail: string): void =>
    void violations.push({ invariant: INVARIANT, atMs, detail })
  const received = Map.groupBy(
    history.deliveries.filter(each => each.clientId === clientId),
    ({ payload }) => payload,
  )
  const own = Map.groupBy(
    discards.filter(({ name }) => name === clientId),
    ({ payload }) => payload,
  )
  const inTransit = new Set(discards.filter(({ kind }) => kind !== 'session').map(({ payload }) => payload))
  const attempts = history.attempts.filter(each => each.clientId === clientId)
  let missedCount = 0
  let absentCount = 0
  for (const publish of history.publishes.filter(({ topic }) => topic === filter)) {
    const payload = payloadOf(publish.publisher, publish.sequence)
    const absentCopies = absentCopiesOf(publish, received.get(payload)?.[0], subscriptions, attempts, outcome)
    absentCount += Math.max(absentCopies, duplicatesLostOf(publish, own.get(payload) ?? [], outcome))
    const claim = own.get(payload)?.find(({ wasSent, isCommitted }) => !wasSent && isCommitted())
    if (claim !== undefined && absentCopies === 0)
      report(
        claim.atMs,
        `${payload} was reported as lost (${claim.reason}) at ${seconds(claim.atMs)}, but ${clientId} got it`,
      )
    if (received.has(payload)) continue
    if (!subscriptions.some(subscription => wasOwed(publish, subscription, history, outcome))) continue
    if (inTransit.has(payload)) continue
    if (own.has(payload)) missedCount++
    else
      report(
        publish.acknowledgedMs!,
        `${payload}, acknowledged ${seconds(publish.acknowledgedMs)}, never reached ${clientId}, and no broker reported that`,
      )
  }

  const recorded = records.filter(({ name }) => name === clientId)
  const recordedCount = total(recorded)
  const claimedCount = total(recorded.filter(({ wasSent }) => !wasSent))
  if (recordedCount < missedCount)
    report(
      outcome.endMs,
      `${clientId} missed ${missedCount} acknowledged messages, but its records have ${recordedCount}`,
    )
  if (claimedCount > absentCount)
    report(
      outcome.endMs,
      `the records of ${clientId} claim ${claimedCount} losses, but it lacks only ${absentCount} messages`,
    )
  return violations
}

/**
 * Returns how often the message can have been lost. To the brokers, each transmission at QoS 1 is a message of its own. A message that is
 * under way while the client replaces its session can also be routed to both sessions. A QoS 1 message is sent before it is stored,
 * so a node that crashes in between gets it again (15.4).
 */
function absentCopiesOf(
  { qos, sends, acknowledgedMs = Infinity }: PublishRecord,
  delivery: DeliveryRecord | undefined,
  subscriptions: readonly SubscriptionRecord[],
  attempts: readonly SubscribeAttempt[],
  { permanentEnds }: Outcome,
): number {
  const copies = qos === 1 ? sends.length : 1
  if (delivery === undefined) return copies
  const isUnderWayAt = ({ subackMs, connection }: SubscriptionRecord): boolean =>
    subackMs > sends[0]!.atMs &&
    (connection.number <= delivery.connection.number || subackMs <= sends.at(-1)!.atMs)
  // A SUBSCRIBE routes messages until it is refused.
  const precedesRetransmission = ({ atMs, refusedMs = 0 }: SubscribeAttempt): boolean =>
    atMs > sends[0]!.atMs && sends.some(send => send.atMs >= atMs && send.atMs <= refusedMs)
  const reachesTwoSessions =
    subscriptions.slice(1).some(isUnderWayAt) || attempts.some(precedesRetransmission)
  const { nodeId, disconnectReadMs, lastWrittenMs = 0 } = delivery.connection
  const mayHaveCrashed =
    disconnectReadMs === undefined ||
    permanentEnds.some(
      end => end.nodeId === nodeId && end.atMs >= lastWrittenMs && end.atMs <= acknowledgedMs,
    )
  const mayBeRepeated = qos === 1 && mayHaveCrashed && lastWrittenMs < acknowledgedMs
  return reachesTwoSessions || mayBeRepeated ? copies : copies - 1
}

/**
 * A fault that comes while a QoS 1 message is under way can also duplicate it inside the cluster (15.4). Returns the copies lost in that
 * case.
 */
function duplicatesLostOf(
  { qos, sends, acknowledgedMs = Infinity }: PublishRecord,
  discards: readonly NotedDiscard[],
  { faultPeriods }: Outcome,
): number {
  const mayBeDuplicated =
    qos === 1 &&
    faultPeriods.some(({ fromMs, toMs }) => fromMs <= acknowledgedMs && toMs >= (sends[0]?.atMs ?? 0))
  return mayBeDuplicated && discards.length > 1 ? discards.length : 0
}

/** True if the message was acknowledged while the subscription certainly existed. */
function wasOwed(
  { sends: [first], acknowledgedMs }: PublishRecord,
  subscription: SubscriptionRecord,
  history: History,
  { faultPeriods }: Outcome,
): boolean {
  if (first === undefined || acknowledgedMs === undefined || first.atMs <= subscription.subackMs) return false
  const endMs = earliestEndOf(subscription, history)
  if (endMs === Infinity) return true
  return (
    acknowledgedMs < endMs &&
    !faultPeriods.some(({ fromMs, toMs }) => fromMs <= acknowledgedMs && toMs >= first.atMs)
  )
}

/** Returns the earliest time at which the subscription's session may have expired or been replaced. Its client need not notice that. */
function earliestEndOf({ clientId, connection }: SubscriptionRecord, { connections }: History): number {
  let previous = connection
  for (const next of connections.filter(
    each => each.clientId === clientId && each.number > connection.number,
  )) {
    if (next.cleanStart) return next.connectSentMs
    if (next.reasonCode !== 0) continue
    const expiryMs = (previous.disconnectReadMs ?? previous.lastWrittenMs!) + previous.expirySeconds * 1000
    if (!next.sessionPresent || expiryMs <= next.connackMs!) return Math.min(expiryMs, next.connackMs!)
    previous = next
  }
  return Infinity
}

function total(records: readonly { readonly count: number }[]): number {
  return records.reduce((sum, { count }) => sum + count, 0)
}
