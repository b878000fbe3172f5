/** Stores and acknowledges the batches of retained messages that another member's `BatchSender` sends (PROTOCOL 10.7). */
import { wallMsOf } from '../../core/hybrid-clock.ts'
import type { NodeId } from '../../core/ids.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RetainedFrame } from '../wire/retained-frame-codec.ts'
import type { BatchWatermarks } from './batch-watermarks.ts'
import { decodeEntries } from './entry-frames.ts'
import { RetainedLinks } from './retained-links.ts'
import type { PassContext } from './sync-pass.ts'

type ReceiverContext = Pick<PassContext, 'replica' | 'timeline' | 'whenWritable'> & {
  readonly transport: PeerTransport
}

export class BatchReceiver {
  readonly #context: ReceiverContext
  readonly #watermarks: BatchWatermarks
  /** A SUBACK may be waiting for the acknowledgement of a batch, so those do not queue behind the frames of an anti-entropy pass. */
  readonly #acknowledgementLinks: RetainedLinks

  constructor(context: ReceiverContext, watermarks: BatchWatermarks) {
    this.#context = context
    this.#watermarks = watermarks
    this.#acknowledgementLinks = new RetainedLinks(context.transport)
  }

  /** Returns false if the batch is invalid. */
  receive(from: NodeId, batch: Extract<RetainedFrame, { type: 'batch' }>): boolean {
    const { replica, timeline, whenWritable } = this.#context
    const entries = decodeEntries(batch.entries, timeline.now())
    if (entries === undefined) return false
    replica.hybridClock.follow(batch.time)
    for (const entry of entries) replica.applyUnrouted(entry, true)
    this.#watermarks.received(from, wallMsOf(batch.time), batch.isLast, entries.length === 0)
    const link = this.#acknowledgementLinks.get(from)
    whenWritable(() => link?.send({ type: 'batchAck', time: replica.hybridClock.next() }))
    return true
  }
}
