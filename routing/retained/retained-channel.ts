/** Decodes the frames of the "retained" channel and passes each to its component. An invalid frame closes the link. */
import type { NodeId } from '../../core/ids.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import { decodeRetainedFrame, isSharingFrame, type RetainedFrame } from '../wire/retained-frame-codec.ts'
import type { BatchSender } from './batch-sender.ts'
import type { ClockSync } from './clock-sync.ts'
import { isPayloadFrame, type RetainedPlacement } from './retained-placement.ts'
import type { RetainedSync } from './retained-sync.ts'
import type { SharedIndex } from './sharing/shared-index.ts'

interface Receivers {
  readonly clockSync: Pick<ClockSync, 'handle'>
  readonly placement: Pick<RetainedPlacement, 'handle'>
  readonly batches: Pick<BatchSender, 'acknowledged'>
  readonly sync: Pick<RetainedSync, 'isMember' | 'receiveBatch' | 'handle'>
  readonly sharedIndex: Pick<SharedIndex, 'handle'>
}

export class RetainedChannel {
  readonly stats = {
    /** Malformed or unexpected frames. */
    rejected: 0,
  }
  readonly #transport: PeerTransport
  readonly #receivers: Receivers

  constructor(transport: PeerTransport, receivers: Receivers) {
    this.#transport = transport
    this.#receivers = receivers
    transport.onFrame('retained', (from, bytes) => this.#onFrame(from, bytes))
  }

  #onFrame(from: PeerAddress, bytes: Uint8Array): void {
    if (!this.#receivers.sync.isMember(from)) return
    const frame = decodeRetainedFrame(bytes)
    if (frame !== undefined && this.#dispatch(from.nodeId, frame, bytes.length)) return
    this.stats.rejected++
    this.#transport.disconnect(from.nodeId, 'malformed retained frame')
  }

  /** Returns false if the frame is invalid. */
  #dispatch(from: NodeId, frame: RetainedFrame, byteCount: number): boolean {
    const { clockSync, placement, batches, sync, sharedIndex } = this.#receivers
    if (frame.type === 'clockProbe' || frame.type === 'clockReply') {
      clockSync.handle(from, frame)
      return true
    }
    if (frame.type === 'batch') return sync.receiveBatch(from, frame)
    if (frame.type === 'batchAck') return batches.acknowledged(from, frame.time)
    if (isPayloadFrame(frame)) return placement.handle(from, frame)
    if (isSharingFrame(frame)) return sharedIndex.handle(from, frame)
    return sync.handle(from, frame, byteCount)
  }
}
