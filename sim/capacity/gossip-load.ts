/** Calculates the rate of subscription changes and of the deltas that carry them, with the production intervals. */
import {
  CHURN_CHANGES_PER_SECOND,
  churnIntervalMs,
  RELAYED_CHANGES_PER_SECOND_MAX,
  streamIntervalMs,
} from '../../gossip/deltas/delta-spreader.ts'
import { usesRelay } from '../../gossip/relay/machine-relay.ts'
import { TOPIC_BUCKETS } from '../../gossip/sharing/control-block.ts'
import { EXACT_CHANGE_BYTES } from '../../gossip/wire/delta-codec.ts'
import { limits } from '../../core/limits.ts'
import { throttledBatches } from './batching.ts'
import { nodeSubscriptions, type Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import type { MemberRates } from './member-rates.ts'
import { wireBytes } from './wire-sizes.ts'

export interface GossipLoad {
  /** Filters added to or removed from a node's interest, in the whole cluster. */
  readonly changesPerSecond: number
  /** Batches of subscription changes that all nodes together produce per second. */
  readonly batchesPerSecond: number
  readonly way: 'gossip' | 'streams'
  /** Transmissions of subscription-change batches per second that one node sends, relays included. It receives as many. */
  readonly copiesPerSecond: number
  /** Bytes of subscription changes per second that one node sends. It receives as many. */
  readonly bytesPerSecond: number
  /** Batches per second of one node, and their mean size. */
  readonly batches: number
  readonly batchBytes: number
  /** True if a node's acknowledgements to a peer share a write with its own next batch. */
  readonly sharesWrites: boolean
  /** True if deltas and flush rounds travel through each machine's relay. */
  readonly isRelayed: boolean
  /** The share of its peers' deltas that a worker other than the relay gets. The relay covers the rest (PROTOCOL 8.9). */
  readonly uncoveredShare: number
}

/** Assumed transmissions of each gossip message per node: the gossipsub mesh degree `D` in gossipsub-tuning.ts. */
const GOSSIP_COPIES_PER_NODE = 2

/** The mean time for which a retained message stays marked: until the end of its epoch, and of the next one. */
const MARKED_SECONDS = 3.5

/** Returns the filters per second that are added to or removed from a member's interest, in the whole cluster. */
export function interestChanges(
  { clients, subscriptionsPerClient, churnPerHour, distinctShare }: Workload,
  { movesPerSecond }: Pick<CoordinationLoad, 'movesPerSecond'>,
): number {
  // A filter with many subscribers rarely changes. Neither do those of a clean session that returns to its member, because they linger.
  return distinctShare * (2 * subscriptionsPerClient * movesPerSecond + (clients * churnPerHour) / 3600)
}

export function gossipLoad(rates: MemberRates): GossipLoad {
  // A member without clients still receives and acknowledges the changes of all others.
  const { workload, remotePeers, siblings, changes, subscribes, moves } = rates.even ?? rates
  const peers = remotePeers + siblings
  const members = peers + 1
  // The filters of a migrating session change together.
  const events = Math.min(changes, subscribes + 2 * moves)
  const gathered = throttledBatches(events, workload.batchIntervalMs)
  const isClusterBusy = gathered * members > limits.gossipMessagesPerSecondMax
  const isByGossip = !isClusterBusy && changes < CHURN_CHANGES_PER_SECOND && remotePeers > 0
  const usualMs = Math.max(workload.batchIntervalMs, streamIntervalMs(peers, 0))
  const streamMs = Math.max(workload.batchIntervalMs, streamIntervalMs(peers, (changes * usualMs) / 1000))
  const isRelayed = isClusterBusy && usesRelay(members / (siblings + 1), siblings + 1)
  // See `DeltaSender.nextIntervalMs`.
  const hasCapacity = isRelayed && changes * members < RELAYED_CHANGES_PER_SECOND_MAX
  const intervalMs = churnIntervalMs(
    hasCapacity ? workload.batchIntervalMs : streamMs,
    peers,
    changes,
    isClusterBusy,
  )
  const batches = isByGossip ? gathered : throttledBatches(events, intervalMs)
  const copies = isByGossip ? batches * members * Math.min(peers, GOSSIP_COPIES_PER_NODE) : batches * peers
  const batchBytes = wireBytes.delta + (batches && changes / batches) * EXACT_CHANGE_BYTES
  return {
    changesPerSecond: changes * members,
    batchesPerSecond: batches * members,
    way: isByGossip ? 'gossip' : 'streams',
    copiesPerSecond: copies,
    bytesPerSecond: copies * batchBytes,
    batches,
    batchBytes,
    sharesWrites: isClusterBusy && intervalMs === streamMs,
    isRelayed,
    uncoveredShare: isByGossip || siblings === 0 ? 1 : markedShare(rates, batches && changes / batches),
  }
}

/** Returns the share of deltas that add a hash which collides with that of a recent retained message. Half of all changes are additions. */
function markedShare({ workload, retainedPublishes }: MemberRates, changesPerDelta: number): number {
  const marks = retainedPublishes * MARKED_SECONDS * (1 + nodeSubscriptions(workload).deviceShapes)
  return 1 - Math.exp((-marks / TOPIC_BUCKETS) * (changesPerDelta / 2))
}

/** Returns the share of its peers' deltas that the member gets and applies. */
export function receivedShare(rates: MemberRates): number {
  return rates.role === 'relay' ? 1 : gossipLoad(rates).uncoveredShare
}
