/** What it costs a node that its store is on another machine, too. It keeps the copy of one that is like itself: as much comes as goes. */
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import { durablePerSecondHere } from './durable-load.ts'

/** About what travels beside a row: its key, once more when it is deleted, and the keeper's answers. */
const ROW_BYTES = 150

/** Deliveries a second that a node keeps on disk until they are acknowledged. */
export function keptPerSecond(workload: Workload): number {
  const { clients, nodes, publishesPerMinute, deliveriesPerPublish, acknowledgedShare, persistentShare } =
    workload
  return (
    (clients / nodes) * (publishesPerMinute / 60) * deliveriesPerPublish * acknowledgedShare * persistentShare
  )
}

/** Cores, for messages. A session that moves is measured with its copies. */
export function copyCores(workload: Workload, { values }: Constants): number {
  const sessions = keptPerSecond(workload) * values['copy.cpuUsPerMessageAlone'].value
  return (sessions + durablePerSecondHere(workload) * values['copy.cpuUsPerMessage'].value) / 1e6
}

/** Bytes a second, each way: messages, sessions that come back or move, and subscriptions that change. */
export function copyBytes(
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
  const messages = keptPerSecond(workload) + durablePerSecondHere(workload)
  return messages * message + (movesPerSecond * moved + persistentShare * changed) / nodes
}
