/** Calculates the writes of a member to its store, which its replica hosts repeat. */
import { LAZY_WRITE_MS, lingerMsAt } from '../../src/storage/lingering-store.ts'
import { lingeringBatches } from './batching.ts'
import { durablePerSecondHere } from './durable-load.ts'
import { turnMsOf, type MemberRates } from './member-rates.ts'
import { wireBytes } from './wire-sizes.ts'

/**
 * One migration at both owners, without the session's subscriptions and messages (coordination/WIRE.md). The sizes are fitted to counts
 * with 4 to 320 watermarks, because most of the frames and marks are JSON. The sizes per member are those of the deduplication watermarks.
 */
export const MIGRATION = {
  /** Beyond the two writes of any reconnect. */
  writes: 6,
  rowBytes: 450,
  rowBytesPerMember: 270,
  frames: 7,
  frameBytes: 750,
  frameBytesPerMember: 32,
}

/** Per second. */
interface ReplicationLoad {
  /** Deliveries that are stored until their PUBACK. */
  readonly messages: number
  readonly commits: number
  /** To and from one replica host. */
  readonly bytes: number
}

/** Returns the number of replicas of each member at the default `sessions.replicationFactor` of 3. */
export function replicasAmong(machines: number): number {
  return Math.min(2, machines - 1)
}

export function replicationLoad(rates: MemberRates): ReplicationLoad {
  const { workload, connects, moves, subscribes, wills } = rates
  const { persistentShare, acknowledgedShare, storedShare, subscriptionsPerClient } = workload
  const messages = rates.deliveries * acknowledgedShare * persistentShare * storedShare
  const writes =
    messages + persistentShare * (2 * connects + MIGRATION.writes * moves + subscribes + rates.publishedWills)
  // The deletion of an acknowledged message needs its own commit only if no other write follows soon.
  const deletions = messages * Math.exp((-writes * LAZY_WRITE_MS) / 1000)
  const commits = lingeringBatches(writes, lingerMsAt(turnMsOf(rates))) + deletions
  const sessionBytes =
    2 * connects * wireBytes.sessionRow +
    wills * wireBytes.willRow +
    subscribes * (wireBytes.sessionRow + subscriptionsPerClient * wireBytes.subscription) +
    moves *
      (MIGRATION.rowBytes + MIGRATION.rowBytesPerMember * watermarksOf(rates) + sessionStateBytes(rates))
  const messageBytes =
    (messages + durablePerSecondHere(workload)) * (wireBytes.messageRow + payloadBytesOf(rates))
  return {
    messages,
    commits,
    bytes: commits * wireBytes.commit + messageBytes + persistentShare * sessionBytes,
  }
}

/** Returns the watermarks of a migrating session: one per member that has sent QoS 1 messages to its owner. */
export function watermarksOf({ workload, publishes, remotePeers, siblings }: MemberRates): number {
  return publishes * workload.acknowledgedShare > 0 ? remotePeers + siblings + 1 : 0
}

/** Returns the mean size of a session's subscriptions and queued messages. */
export function sessionStateBytes({ workload }: MemberRates): number {
  const { subscriptionsPerClient, queueingShare, queuedMessages, messageBytes } = workload
  return subscriptionsPerClient * wireBytes.subscription + queueingShare * queuedMessages * messageBytes
}

export function payloadBytesOf({ workload }: Pick<MemberRates, 'workload'>): number {
  return Math.max(0, workload.messageBytes - wireBytes.publishHeader)
}
