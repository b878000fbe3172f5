/** Calculates the cost of retained messages (PROTOCOL 10.3 and 10.7). */
import { BATCH_INTERVAL_MS } from '../../routing/retained/batch-sender.ts'
import type { Workload } from './capacity-plan.ts'

/** Default of `retained.inlineBytesMax`. Larger payloads are stored on only two nodes. */
export const RETAINED_INLINE_BYTES_MAX = 1024
export const RETAINED_HOLDERS = 2
/** Approximate overhead per retained message, on disk and in a batch: topic, timestamp and publisher. */
const RETAINED_KEY_BYTES = 120

/** One node's retained traffic, per second. */
export interface RetainedTraffic {
  /** Updates that the node stores, which are those of the whole cluster. */
  readonly stored: number
  readonly publishes: number
  /** Forwards before the PUBACK. On average, the node receives as many. */
  readonly forwards: number
  /** Batches that the node sends. It receives as many. */
  readonly batches: number
  /** Bytes from clients and peers. The node sends slightly fewer. */
  readonly bytes: number
}

export function retainedTraffic(workload: Workload): RetainedTraffic {
  const { nodes, clients, retainedPerClient, retainedUpdatesPerHour } = workload
  const stored = (clients * retainedPerClient * retainedUpdatesPerHour) / 3600
  const publishes = stored / nodes
  const receivers = meanOverSizes(workload, bytes =>
    bytes > RETAINED_INLINE_BYTES_MAX ? RETAINED_HOLDERS : 1,
  )
  return {
    stored,
    publishes,
    forwards: publishes * Math.min(nodes - 1, receivers),
    batches: (nodes - 2) * Math.min(publishes, 1000 / BATCH_INTERVAL_MS),
    bytes: stored * bytesPerRetained(workload) + publishes * meanOverSizes(workload, bytes => bytes),
  }
}

/** Returns the mean bytes that one node stores per retained message in the cluster. */
export function bytesPerRetained(workload: Workload): number {
  const heldShare = Math.min(1, RETAINED_HOLDERS / workload.nodes)
  return (
    RETAINED_KEY_BYTES +
    meanOverSizes(workload, bytes => (bytes > RETAINED_INLINE_BYTES_MAX ? bytes * heldShare : bytes))
  )
}

function meanOverSizes(workload: Workload, valueOf: (payloadBytes: number) => number): number {
  const { retainedLargeShare, retainedSmallBytes, retainedLargeBytes } = workload
  return (
    (1 - retainedLargeShare) * valueOf(retainedSmallBytes) + retainedLargeShare * valueOf(retainedLargeBytes)
  )
}
