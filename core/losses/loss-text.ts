/** Names the receivers of loss records, and describes the records for people. */
import { limits } from '../limits.ts'
import { printable } from '../logging/printable.ts'
import { counted } from '../plural.ts'
import { queueNameOf } from '../queues/queue-names.ts'
import { queueOfPartition } from '../queues/queue-partitions.ts'
import { discardReasons, type DiscardReason } from './discard-reasons.ts'
import type { Discard } from './discards.ts'

/** A receiver as users know it: the partitions of a queue or connector count as one. */
export interface Receiver {
  readonly type: 'client' | 'queue' | 'group' | 'to-node' | 'from-node'
  readonly name: string
}

const RECEIVER_WORDS: Record<Receiver['type'], string> = {
  client: 'for the client',
  queue: 'for the queue or connector',
  group: 'for the shared subscription',
  'to-node': 'on the way to the node',
  'from-node': 'on the way from the node',
}

export function receiverOf({ kind, name }: Pick<Discard, 'kind' | 'name'>): Receiver {
  if (kind !== 'session') return { type: kind, name }
  const partition = queueNameOf(name)
  return partition === undefined
    ? { type: 'client', name }
    : { type: 'queue', name: queueOfPartition(partition) }
}

/**
 * A client chooses its id and its topics, and each can take 64 KiB. The result is a copy, because a slice would keep the whole text in
 * memory.
 */
export function shortened(text: string): string {
  const lengthMax = limits.lossTextLengthMax
  return text.length <= lengthMax ? text : Buffer.from(`${text.slice(0, lengthMax)}…`).toString()
}

/** For example: `for the client meter-7`. */
export function describeReceiver({ type, name }: Receiver): string {
  return `${RECEIVER_WORDS[type]} ${printable(name, limits.lossTextLengthMax + 1)}`
}

interface Loss {
  readonly count: number
  readonly reason: string
  readonly wasSent: boolean
}

/** For example: `discarded 7 messages for the client meter-7, because the session expired`. */
export function describeLoss({ count, reason, wasSent }: Loss, receiver?: Receiver): string {
  const messages = counted(count, wasSent ? 'unacknowledged message' : 'message')
  const what = receiver === undefined ? messages : `${messages} ${describeReceiver(receiver)}`
  // A newer node may report a reason that this version lacks.
  const because = Object.hasOwn(discardReasons, reason)
    ? discardReasons[reason as DiscardReason].because
    : reason
  return `discarded ${what}, because ${because}${wasSent ? '; the receiver may have got them' : ''}`
}
