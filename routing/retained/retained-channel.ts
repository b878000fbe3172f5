/** Decodes the frames of the "retained" channel and passes each to its component. An invalid frame closes the link. */
import type { NodeId } from '../../core/ids.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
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
  readonly sync: Pick<RetainedSync, 'isMember' | 'batchReceiver' | 'handle'>
  readonly sharedIndex: Pick<SharedIndex, 'handle'>
}

/** Returns a live count of the malformed or unexpected frames. */
export function receiveRetainedFrames(
  transport: PeerTransport,
  receivers: Receivers,
): { readonly rejected: number } {
  const stats = { rejected: 0 }
  transport.onFrame('retained', (from, bytes) => {
    if (!receivers.sync.isMember(from)) return
    const frame = decodeRetainedFrame(bytes)
    if (frame !== undefined && dispatch(receivers, from.nodeId, frame, bytes.length)) return
    stats.rejected++
    transport.disconnect(from.nodeId, 'malformed retained frame')
  })
  return stats
}

/** Returns false if the frame is invalid. */
function dispatch(receivers: Receivers, from: NodeId, frame: RetainedFrame, byteCount: number): boolean {
  const { clockSync, placement, batches, sync, sharedIndex } = receivers
  if (frame.type === 'clockProbe' || frame.type === 'clockReply') {
    clockSync.handle(from, frame)
    return true
  }
  if (frame.type === 'batch') return sync.batchReceiver.receive(from, frame)
  if (frame.type === 'batchAck') return batches.acknowledged(from, frame.time)
  if (isPayloadFrame(frame)) return placement.handle(from, frame)
  if (isSharingFrame(frame)) return sharedIndex.handle(from, frame)
  return sync.handle(from, frame, byteCount)
}
