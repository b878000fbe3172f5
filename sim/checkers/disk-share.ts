/**
 * Invariant 29, in runs with small disks: only a client's session at its share misses messages, only a queue, connector or outbox at its
 * share refuses them, and no disk fills up (PROTOCOL 1.17).
 *
 * No figure comes from a broker. A session's size follows from what its client received later, and the share from the rows on the disks.
 */
import type { QueueOptions } from '../../core/ports/queues.ts'
import { queueNameOf } from '../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../core/queues/queue-partitions.ts'
import {
  type History,
  payloadBytesOf,
  payloadOf,
  type PublishRecord,
  type SubscriptionRecord,
} from '../clients/history.ts'
import {
  type BacklogOutcome,
  type Checker,
  type DiskSample,
  filterMatches,
  type Outcome,
  seconds,
  type Span,
  type Violation,
} from './checker.ts'
import { connectorsDeliver } from './connectors-deliver.ts'
import { noNeedlessDuplicates } from './duplicates.ts'
import { exactlyOnce } from './exactly-once.ts'
import { flowControlHolds } from './flow-control.ts'
import { noPhantoms } from './no-phantoms.ts'
import { inOrder } from './order.ts'
import { sessionPresentIsTrue } from './session-present.ts'

/** A backlog counts as full from this fraction of its share, because members announce their spare space only after a sizeable change. */
const FULL_FRACTION = 0.85
/** A broker may act on measurements of this age: it updates its share and its refusals every second, and then tells its peers. */
const MEASUREMENT_AGE_MS = 3000
/** What a queued message counts beyond its payload, rounded up. */
const MESSAGE_OVERHEAD_BYTES = 80

/** These invariants apply to long backlogs as they do to short ones. */
const sessionCheckers = [
  noPhantoms,
  exactlyOnce,
  noNeedlessDuplicates,
  inOrder,
  sessionPresentIsTrue,
  flowControlHolds,
]

/** How often the backlogs of a run reached their share. */
export interface BacklogCounts {
  readonly missedBySessions: number
  readonly missedByGroups: number
  readonly refusedByQueues: number
  readonly refusedByOutboxes: number
}

/** An acknowledged message that a session, or every member of a group, never received. */
interface Miss {
  readonly publish: PublishRecord
  /** One subscription per session that could have taken it. */
  readonly subscriptions: readonly SubscriptionRecord[]
  /** The size of the older messages that those sessions still had to deliver. */
  readonly heldBytes: number
}

export const backlogsShareTheDisk: Checker = (outcome, onExempt) => {
  const { backlogs } = outcome
  if (backlogs === undefined) return []
  const findings = [
    ...missesBelowShare(outcome, backlogs),
    ...refusalsWithRoom(outcome, backlogs),
    ...fullDisks(backlogs),
  ]
  return [
    ...findings.map(finding => ({ ...finding, invariant: 29 })),
    ...sessionCheckers.flatMap(check => check({ ...outcome, history: backlogs.history }, onExempt)),
    ...connectorsDeliver({ ...outcome, connectors: backlogs.connector }, onExempt),
  ]
}

export function countBacklogs(outcome: Outcome, backlogs: BacklogOutcome): BacklogCounts {
  const misses = [...missesOf(backlogs.history)]
  const missedByGroups = misses.filter(({ subscriptions }) => subscriptions[0]?.group !== undefined).length
  const causes = refusalsOf(outcome, backlogs).map(publish => causeOfRefusal(publish, outcome, backlogs))
  return {
    missedBySessions: misses.length - missedByGroups,
    missedByGroups,
    refusedByQueues: causes.filter(cause => cause === 'queue').length,
    refusedByOutboxes: causes.filter(cause => cause === 'outbox').length,
  }
}

type Finding = Omit<Violation, 'invariant'>

/** A message that a session lost later does not count towards its size, so this also reports a session that did not keep what it had. */
function* missesBelowShare(outcome: Outcome, backlogs: BacklogOutcome): Iterable<Finding> {
  if (outcome.unsettled.length > 0) return // already reported by `comesToRest`
  for (const { publish, subscriptions, heldBytes } of missesOf(backlogs.history)) {
    const { publisher, sequence, acknowledgedMs: atMs = 0 } = publish
    const samples = samplesAround({ fromMs: sentMsOf(publish), toMs: atMs }, outcome, backlogs)
    const shareBytes = Math.min(...samples.map(sample => shareOf(sample, backlogs.floors.sessionBytes)))
    if (heldBytes >= FULL_FRACTION * shareBytes * subscriptions.length) continue
    const detail =
      `${payloadOf(publisher, sequence)}, acknowledged ${seconds(atMs)}, never reached ` +
      `${subscriptions.map(({ clientId }) => clientId).join(' or ')}, which held ${heldBytes} bytes; ` +
      `a session's share was at least ${shareBytes} bytes`
    yield { atMs, detail }
  }
}

function* missesOf({ subscriptions: all, publishes, deliveries }: History): Iterable<Miss> {
  const byPayload = new Map(publishes.map(one => [payloadOf(one.publisher, one.sequence), one]))
  const lasting = all.filter(({ endedMs }) => endedMs === undefined)
  for (const members of Map.groupBy(lasting, ({ group, clientId }) => group ?? clientId).values()) {
    const received = deliveries
      .filter(({ clientId }) => members.some(member => member.clientId === clientId))
      .flatMap(({ payload, atMs }) => {
        const publish = byPayload.get(payload)
        return publish === undefined ? [] : { publish, atMs }
      })
    const arrived = new Set(received.map(({ publish }) => publish))
    for (const publish of publishes) {
      if (publish.acknowledgedMs === undefined || arrived.has(publish)) continue
      const sentMs = sentMsOf(publish)
      const subscriptions = members.filter(
        ({ filter, subackMs }) => subackMs < sentMs && filterMatches(filter, publish.topic),
      )
      if (subscriptions.length === 0) continue
      const heldBytes = received
        .filter(older => older.publish.sequence < publish.sequence && older.atMs > sentMs)
        .reduce((sum, older) => sum + payloadBytesOf(older.publish) + MESSAGE_OVERHEAD_BYTES, 0)
      yield { publish, subscriptions, heldBytes }
    }
  }
}

/** Reports a refusal for the sake of a client's session, and one that went on after its backlog had shrunk. */
function* refusalsWithRoom(outcome: Outcome, backlogs: BacklogOutcome): Iterable<Finding> {
  for (const publish of refusalsOf(outcome, backlogs)) {
    if (causeOfRefusal(publish, outcome, backlogs) !== undefined) continue
    const { publisher, sequence, topic, refusedMs: atMs = 0 } = publish
    const detail = `${payloadOf(publisher, sequence)} (${topic}) was refused, although no outbox and none of its queues was at its share`
    yield { atMs, detail }
  }
}

/** Omits messages that are addressed to a queue, which a fixed limit may refuse. */
function refusalsOf({ history, work, connectors }: Outcome, backlogs: BacklogOutcome): PublishRecord[] {
  return [history, work?.history, connectors?.history, backlogs.history, backlogs.connector.history]
    .flatMap(each => each?.publishes ?? [])
    .filter(({ refusedMs, topic }) => refusedMs !== undefined && !topic.startsWith('$queue/'))
}

function causeOfRefusal(
  { topic, refusedMs = 0 }: PublishRecord,
  outcome: Outcome,
  backlogs: BacklogOutcome,
): 'queue' | 'outbox' | 'shortage' | undefined {
  const { queueBytes, outboxBytes } = backlogs.floors
  const samples = samplesAround({ fromMs: refusedMs, toMs: refusedMs }, outcome, backlogs)
  const hasFullBacklog = (
    floorBytes: number,
    weightOf: (clientId: string | undefined) => number,
  ): boolean => {
    const fullBytes = FULL_FRACTION * Math.min(...samples.map(sample => shareOf(sample, floorBytes)))
    return samples
      .flatMap(sample => sample.backlogs)
      .some(({ clientId, bytes }) => bytes * weightOf(clientId) >= fullBytes)
  }
  const queues = outcome.work?.queues.filter(({ filters }) => filters.some(one => filterMatches(one, topic)))
  if (hasFullBacklog(queueBytes, clientId => partitionCountOf(clientId, queues))) return 'queue'
  if (hasFullBacklog(outboxBytes, clientId => Number(clientId === undefined))) return 'outbox'
  return samples.some(({ hasShortage }) => hasShortage) ? 'shortage' : undefined
}

/** Returns among how many partitions the queue of this one divides its share, or 0 if it belongs to none of the queues. */
function partitionCountOf(clientId = '', queues: readonly QueueOptions[] = []): number {
  const queue = queues.find(({ name }) => name === queueOfPartition(queueNameOf(clientId) ?? ''))
  return queue === undefined ? 0 : (queue.partitions ?? 1)
}

function* fullDisks({ samples }: BacklogOutcome): Iterable<Finding> {
  const full = samples.find(({ freeBytes }) => freeBytes <= 0)
  if (full !== undefined) yield { atMs: full.atMs, detail: 'the backlogs filled a disk' }
}

/** Returns the least share that any member can have: a third of the fullest disk's free space, less a failover of the largest backlog. */
function shareOf({ freeBytes, hasShortage, backlogs }: DiskSample, floorBytes: number): number {
  const spareBytes = hasShortage ? 0 : freeBytes - Math.max(0, ...backlogs.map(({ bytes }) => bytes))
  return Math.max(floorBytes, Math.floor(spareBytes / 3))
}

/** Returns the samples on which a broker may have acted. A fault can delay both messages and measurements for as long as it lasts. */
function samplesAround(span: Span, { faultPeriods }: Outcome, { samples }: BacklogOutcome): DiskSample[] {
  const spans = [
    span,
    ...faultPeriods.filter(({ fromMs, toMs }) => fromMs <= span.toMs && toMs >= span.fromMs),
  ]
  const fromMs = Math.min(...spans.map(each => each.fromMs)) - MEASUREMENT_AGE_MS
  const toMs = Math.max(...spans.map(each => each.toMs))
  return samples.filter(({ atMs }) => atMs >= fromMs && atMs <= toMs)
}

function sentMsOf({ sends }: PublishRecord): number {
  return sends[0]?.atMs ?? 0
}
