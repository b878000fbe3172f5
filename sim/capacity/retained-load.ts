/** Calculates the cost of retained messages (PROTOCOL 10.3, 10.7 and 10.11). */
import { BATCH_BYTES, BATCH_INTERVAL_MS } from '../../routing/retained/batch-sender.ts'
import { tickedBatches } from './batching.ts'
import { workloadParameters, type Workload } from './capacity-plan.ts'
import { WILL_PAYLOAD } from './filter-names.ts'
import { turnMsOf, type MemberRates } from './member-rates.ts'
import { wireBytes } from './wire-sizes.ts'

/** Default of `retained.inlineBytesMax`. Larger payloads are stored on only `RETAINED_HOLDERS` nodes. */
export const RETAINED_INLINE_BYTES_MAX = 1024
export const RETAINED_HOLDERS = 3
/** The other machines that store a small message before its acknowledgement. */
const BACKUPS = RETAINED_HOLDERS - 1
/** The topics with which `retained.cpuUsPerStored` is measured. */
export const CALIBRATED_TOPICS = 100_000
/** Approximate overhead per retained message on disk: topic, timestamp and publisher. */
const RETAINED_KEY_BYTES = 120

/** One member's retained traffic per second. Frames and their bytes are the mean of those sent and received. */
export interface RetainedTraffic {
  readonly stored: number
  /** `stored`, weighted by size relative to the calibrated updates. Compaction work is proportional to the bytes written. */
  readonly compacted: number
  /** Payloads that are read from the store for subscribers. */
  readonly reads: number
  /** Requests for large payloads from their holders. */
  readonly fetches: number
  /** Filters that are looked up in another worker's index, or for another worker. */
  readonly lookups: number
  readonly lookupWrites: number
  /** Forwards before the PUBACK. */
  readonly forwards: number
  readonly batches: number
  readonly bytes: number
  readonly clientBytes: number
}

export function retainedTraffic(own: MemberRates): RetainedTraffic {
  const rates = own.even ?? own
  const clientShare = own.even === undefined ? 1 : own.clients / rates.clients
  const { workload, retainedPublishes: publishes, retainedUpdates } = rates
  const sharers = rates.workersPerIndex
  const hasIndex = sharers === 1 || rates.role === 'first'
  const otherIndexes = (rates.remotePeers + rates.siblings + 1) / sharers - 1
  // Every worker sends, but a worker with an index receives for all who share it.
  const weight = (clientShare + (hasIndex ? sharers : 0)) / 2
  const isLarge = (bytes: number): boolean => bytes > RETAINED_INLINE_BYTES_MAX
  const receiversOf = (bytes: number): number =>
    Math.min(otherIndexes, isLarge(bytes) ? RETAINED_HOLDERS : BACKUPS)
  const meanOverUpdates = (valueOf: (payloadBytes: number) => number): number =>
    rates.retainedStatusShare * valueOf(WILL_PAYLOAD.length) +
    (1 - rates.retainedStatusShare) * meanOverSizes(workload, valueOf)
  const forwardBytes = meanOverUpdates(
    bytes => receiversOf(bytes) * (wireBytes.retainedForward + bytes + wireBytes.position),
  )
  const entryBytes = wireBytes.retainedEntry + meanOverUpdates(bytes => (isLarge(bytes) ? 0 : bytes))
  const streams = Math.max(0, otherIndexes - BACKUPS)
  const batches =
    streams *
    Math.min(
      publishes,
      Math.ceil((publishes * entryBytes * BATCH_INTERVAL_MS) / 1000 / BATCH_BYTES) *
        (1000 / BATCH_INTERVAL_MS),
    )
  const heldShare = Math.min(1, RETAINED_HOLDERS / (otherIndexes + 1))
  const calibratedBytes = RETAINED_KEY_BYTES + workloadParameters.retainedSmallBytes.value
  const fetched = (bytes: number): number => (isLarge(bytes) ? rates.retainedReads * (1 - heldShare) : 0)
  const lookupShare = hasIndex ? sharers - clientShare : clientShare
  return {
    // A worker without an index stores its own clients' messages, and soon deletes them.
    stored: hasIndex ? retainedUpdates : 2 * own.retainedPublishes,
    compacted: hasIndex
      ? (retainedUpdates * meanOverUpdates(bytes => rowBytes(bytes, heldShare))) / calibratedBytes
      : 0,
    reads: hasIndex ? sharers * rates.retainedReads : 0,
    fetches: weight * meanOverSizes(workload, fetched),
    lookups: lookupShare * (rates.resubscribes * workload.subscriptionsPerClient + rates.subscribes),
    // The lookups of one SUBSCRIBE share a write.
    lookupWrites: lookupShare * tickedBatches(rates.resubscribes + rates.subscribes, turnMsOf(rates)),
    forwards: weight * publishes * meanOverUpdates(receiversOf),
    batches: weight * batches,
    bytes:
      weight *
      (publishes * (forwardBytes + streams * entryBytes) +
        batches * wireBytes.retainedBatch +
        meanOverSizes(workload, bytes => fetched(bytes) * bytes)),
    // Publishes and reads travel in opposite directions.
    clientBytes:
      Math.max(own.retainedPublishes * (1 - rates.retainedStatusShare), own.retainedReads) *
      meanOverSizes(workload, bytes => bytes),
  }
}

/** Returns the mean bytes that a member with an index stores per retained message in the cluster. */
export function bytesPerRetained(workload: Workload, sharers: number): number {
  const heldShare = Math.min(1, (RETAINED_HOLDERS * sharers) / workload.nodes)
  return meanOverSizes(workload, bytes => rowBytes(bytes, heldShare))
}

function rowBytes(payloadBytes: number, heldShare: number): number {
  return RETAINED_KEY_BYTES + payloadBytes * (payloadBytes > RETAINED_INLINE_BYTES_MAX ? heldShare : 1)
}

function meanOverSizes(workload: Workload, valueOf: (payloadBytes: number) => number): number {
  const { retainedLargeShare, retainedSmallBytes, retainedLargeBytes } = workload
  return (
    (1 - retainedLargeShare) * valueOf(retainedSmallBytes) + retainedLargeShare * valueOf(retainedLargeBytes)
  )
}
