/**
 * What durable queues cost a node: one that has its share of them, rounded up, since a queue is on one node, and as many of their publishers
 * and consumers as any other.
 */
import { limits } from '../../src/core/limits.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'

type Asked = Pick<
  Workload,
  'nodes' | 'messageBytes' | 'durableQueues' | 'durablePerSecond' | 'durableWaiting'
>

/** Queues of the node that has most. */
function queuesHere({ nodes, durableQueues }: Asked): number {
  return Math.ceil(durableQueues / nodes)
}

/** Messages that come into its queues, and are done. */
export function durablePerSecondHere(asked: Asked): number {
  return (asked.durablePerSecond * queuesHere(asked)) / asked.durableQueues
}

function waitingEach({ durableQueues, durableWaiting }: Asked): number {
  return durableWaiting / durableQueues
}

/** Of the messages between nodes, how many a second leave it, and as many come: to and from its queues, and for those elsewhere. */
export function durableHops(asked: Asked): number {
  const { nodes, durableQueues, durablePerSecond } = asked
  const [share, elsewhere] = [queuesHere(asked) / durableQueues, 1 - 1 / nodes]
  return durablePerSecond * elsewhere * (share + 1 / nodes)
}

/** Bytes a second, each way: with clients, and with other nodes. */
export function durableBytes(asked: Asked): number {
  const { nodes, durablePerSecond, messageBytes } = asked
  return messageBytes * (durablePerSecond / nodes + durableHops(asked))
}

/** Cores. `hopUs`: µs of CPU for a message that goes to another node, at both ends. */
export function durableCores(asked: Asked, { values }: Constants, hopUs: number): number {
  const each = values['queue.cpuUsPerAppended'].value + values['queue.cpuUsPerDone'].value
  return (durablePerSecondHere(asked) * each + durableHops(asked) * hopUs) / 1e6
}

/** Bytes of memory: the first messages of each queue, and the ids that it has read at a start. */
export function durableMemory(asked: Asked, { values }: Constants): number {
  const each = waitingEach(asked)
  const perMessage = asked.messageBytes + values['node.bytesPerQueuedMessage'].value
  const ids = Math.min(each, limits.queueIdsMax) * values['queue.bytesPerHadId'].value
  return queuesHere(asked) * (Math.min(each, limits.queueWindow) * perMessage + ids)
}

/** Bytes of disk. The constant is for a payload of 256 B. */
export function durableDisk(asked: Asked, { values }: Constants): number {
  const perMessage = Math.max(0, values['disk.bytesPerQueuedMessage'].value - 256 + asked.messageBytes)
  return queuesHere(asked) * waitingEach(asked) * perMessage
}
