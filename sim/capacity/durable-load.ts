/**
 * Calculates the cost of durable queues on the busiest node. Each queue is assumed to have one partition, so the busiest has
 * `durableQueues / nodes` of them, rounded up. Publishers and consumers are spread evenly over all nodes.
 */
import { limits } from '../../core/limits.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'

type Asked = Pick<
  Workload,
  'nodes' | 'messageBytes' | 'durableQueues' | 'durablePerSecond' | 'durableWaiting'
>

/** Returns the number of durable queues on the busiest node. */
function queuesHere({ nodes, durableQueues }: Asked): number {
  return Math.ceil(durableQueues / nodes)
}

/** Returns the messages per second appended to and consumed from the busiest node's queues. */
export function durablePerSecondHere(asked: Asked): number {
  return (asked.durablePerSecond * queuesHere(asked)) / asked.durableQueues
}

function waitingEach({ durableQueues, durableWaiting }: Asked): number {
  return durableWaiting / durableQueues
}

/**
 * Estimates the queue messages per second that the busiest node sends to other nodes: from its queues to remote consumers, and from
 * its publishers to remote queues. It receives as many.
 */
export function durableHops(asked: Asked): number {
  const { nodes, durableQueues, durablePerSecond } = asked
  const [share, elsewhere] = [queuesHere(asked) / durableQueues, 1 - 1 / nodes]
  return durablePerSecond * elsewhere * (share + 1 / nodes)
}

/** Returns the busiest node's durable queue traffic in bytes per second each way, to clients and other nodes together. */
export function durableBytes(asked: Asked): number {
  const { nodes, durablePerSecond, messageBytes } = asked
  return messageBytes * (durablePerSecond / nodes + durableHops(asked))
}

/** Returns memory in bytes: each queue's in-memory window and the deduplication ids loaded at startup. */
export function durableMemory(asked: Asked, { values }: Constants): number {
  const each = waitingEach(asked)
  const perMessage = asked.messageBytes + values['node.bytesPerQueuedMessage'].value
  const ids = Math.min(each, limits.queueIdsMax) * values['queue.bytesPerHadId'].value
  return queuesHere(asked) * (Math.min(each, limits.queueWindow) * perMessage + ids)
}

/** Returns disk usage in bytes. `disk.bytesPerQueuedMessage` was measured with a 256 B payload, which is subtracted. */
export function durableDisk(asked: Asked, { values }: Constants): number {
  const perMessage = Math.max(0, values['disk.bytesPerQueuedMessage'].value - 256 + asked.messageBytes)
  return queuesHere(asked) * waitingEach(asked) * perMessage
}
