/** Calculates a node's replication cost. Each node hosts an identical node's replica, so it receives as much as it sends. */
import { turnMsAt } from '../../core/coalescing-policy.ts'
import { lingerMsAt } from '../../src/storage/lingering-store.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import { durablePerSecondHere } from './durable-load.ts'

/** Approximate replication overhead per stored record: its key, the key again on deletion, and the replica host's acknowledgements. */
const ROW_BYTES = 150

/** Returns the deliveries per second that a node stores on disk until they are acknowledged. */
export function storedPerSecond(workload: Workload): number {
  const { clients, nodes, publishesPerMinute, deliveriesPerPublish, acknowledgedShare, persistentShare } =
    workload
  return (
    (clients / nodes) *
    (publishesPerMinute / 60) *
    deliveriesPerPublish *
    acknowledgedShare *
    persistentShare *
    workload.storedShare
  )
}

/** Returns the commits for this many writes. Each takes the writes that arrive while its first one lingers. */
export function commitsPerSecond(writesPerSecond: number): number {
  // Each write is assumed to come with one client packet.
  const lingerMs = lingerMsAt(turnMsAt(writesPerSecond, writesPerSecond))
  return writesPerSecond / (1 + (writesPerSecond * lingerMs) / 1000)
}

/** Returns the cores used to replicate messages. The measured cost of a migration already includes its replication. */
export function replicationCores(workload: Workload, { values }: Constants): number {
  const commits = commitsPerSecond(storedPerSecond(workload))
  const batched = storedPerSecond(workload) - commits + durablePerSecondHere(workload)
  return (
    (commits * values['copy.cpuUsPerMessageAlone'].value + batched * values['copy.cpuUsPerMessage'].value) /
    1e6
  )
}

/** Returns replication bytes per second in each direction, for messages, reconnects, migrations and subscription changes. */
export function replicationBytes(
  workload: Workload,
  { connectsPerSecond, movesPerSecond }: CoordinationLoad,
  { values }: Constants,
): number {
  const { nodes, clients, persistentShare, subscriptionsPerClient, queueingShare, queuedMessages } = workload
  const message = workload.messageBytes + ROW_BYTES
  const session = values['disk.bytesPerSession'].value + ROW_BYTES
  const subscription = values['disk.bytesPerSubscription'].value + ROW_BYTES
  const moved = subscriptionsPerClient * subscription + queueingShare * queuedMessages * message
  const changed = connectsPerSecond * session + ((clients * workload.churnPerHour) / 3600) * subscription
  const messages = storedPerSecond(workload) + durablePerSecondHere(workload)
  return messages * message + (movesPerSecond * moved + persistentShare * changed) / nodes
}
