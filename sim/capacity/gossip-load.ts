/**
 * Calculates the cost of subscription changes: their rate, the messages that carry them, and the CPU time to send,
 * receive and apply them. Uses the production limits and frame sizes.
 */
import {
  CHURN_CHANGES_PER_SECOND,
  churnIntervalMs,
  streamIntervalMs,
} from '../../gossip/deltas/delta-spreader.ts'
import { encodeDeltas, EXACT_CHANGE_BYTES, ExactChanges } from '../../gossip/wire/delta-codec.ts'
import { limits } from '../../core/limits.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'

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
  /** Cores that each node spends on propagation. */
  readonly coresPerNode: number
}

/** Assumed transmissions of each gossip message per node: the gossipsub mesh degree `D` in gossipsub-adapter.ts. */
const GOSSIP_COPIES_PER_NODE = 2

export function gossipLoad(
  workload: Workload,
  { connectsPerSecond, movesPerSecond }: Pick<CoordinationLoad, 'connectsPerSecond' | 'movesPerSecond'>,
  { values }: Constants,
): GossipLoad {
  const { clients, nodes, persistentShare, subscriptionsPerClient, churnPerHour } = workload
  // Count only distinct filters, because one with many subscribers is rarely added or removed.
  // `distinctShare` is applied to wildcards too.
  const own = subscriptionsPerClient * workload.distinctShare
  const withSessions = movesPerSecond * persistentShare + connectsPerSecond * (1 - persistentShare)
  const changesPerSecond = 2 * own * withSessions + (clients * churnPerHour * workload.distinctShare) / 3600
  const peers = nodes - 1
  const perNode = changesPerSecond / nodes
  const gathered = Math.min(perNode, 1000 / workload.batchIntervalMs)
  const isClusterBusy = gathered * nodes > limits.gossipMessagesPerSecondMax
  const isByGossip = !isClusterBusy && perNode < CHURN_CHANGES_PER_SECOND
  const usualMs = Math.max(workload.batchIntervalMs, streamIntervalMs(peers, 0))
  const streamMs = Math.max(workload.batchIntervalMs, streamIntervalMs(peers, (perNode * usualMs) / 1000))
  const intervalMs = churnIntervalMs(streamMs, peers, perNode, isClusterBusy)
  const batches = isByGossip ? gathered : Math.min(perNode, 1000 / intervalMs)
  const copies = isByGossip ? batches * nodes * Math.min(peers, GOSSIP_COPIES_PER_NODE) : batches * peers
  const batchBytes = bytesOfBatch(batches === 0 ? 0 : perNode / batches)
  const apply = perNode * peers * values['node.cpuUsPerAppliedChange'].value
  // The receiver acknowledges each batch with a frame. On streams, that frame is assumed to share a write with the receiver's own
  // next batch, unless a high change rate has lengthened the batch interval.
  const more = values['node.cpuUsPerForwardOut'].value + values['node.cpuUsPerForwardIn'].value
  const acknowledge =
    batches * peers * (isByGossip || intervalMs > streamMs ? 2 * values['stream.cpuUsPerFrame'].value : more)
  const carry = isByGossip
    ? copies * (values['gossip.cpuUsPerSend'].value + values['gossip.cpuUsPerReceive'].value)
    : 2 * copies * values['stream.cpuUsPerFrame'].value
  return {
    changesPerSecond,
    batchesPerSecond: batches * nodes,
    way: isByGossip ? 'gossip' : 'streams',
    copiesPerSecond: copies,
    bytesPerSecond: copies * batchBytes,
    coresPerNode: (apply + acknowledge + carry) / 1e6,
  }
}

/** Estimates the bytes of a batch that adds or removes `changes` wildcard-free filters. `changes` is a mean and may be fractional. */
function bytesOfBatch(changes: number): number {
  const exact = new ExactChanges()
  exact.added(1, 2)
  const delta = {
    nodeId: 'node-12',
    incarnation: 123_456_789,
    firstSequence: 1,
    generation: 1,
    exact,
    patterns: [],
  }
  const [one] = encodeDeltas(delta)
  return (one?.length ?? 0) + (changes - 1) * EXACT_CHANGE_BYTES
}
