/** Calculates the cores that one node, or one worker, uses. */
import { flushIntervalMs } from '../../routing/forward/flush-rounds.ts'
import { turnMsAt } from '../../core/coalescing-policy.ts'
import type { Constants } from '../constants/constants.ts'
import type { Workload } from './capacity-plan.ts'
import type { CoordinationLoad } from './coordination-load.ts'
import { durableCores } from './durable-load.ts'
import { settledChunks } from './forward-chunks.ts'
import type { GossipLoad } from './gossip-load.ts'
import { sumOf, type NodeTraffic } from './node-load.ts'
import { commitsPerSecond, replicationCores, storedPerSecond } from './replication-load.ts'
import { retainedTraffic } from './retained-load.ts'
import { nativeTlsShare, tlsCores } from './tls-load.ts'

/** A process that has been idle for this long is assumed to wake up with cold caches. */
const COLD_AFTER_SECONDS = 0.001
/** Times that a node is woken for a reconnect, for its TLS handshake, and for both ends of a migration. */
const EVENTS_PER = { connect: 4, handshake: 2, migration: 8 }

/** Cores of one node, by use. */
export interface NodeCpu {
  readonly publishes: number
  readonly deliveries: number
  /** Forwards and their acceptances. */
  readonly forwards: number
  /** Extra cost of QoS 1 over QoS 0, without disk writes. */
  readonly kept: number
  /** Writing and replicating session messages, and replicating durable queue messages. */
  readonly copies: number
  /** Durable queues, including their publishers and consumers. */
  readonly durable: number
  /** Updates of retained messages. */
  readonly retained: number
  /** Handshakes and encryption for clients. */
  readonly tls: number
  /** Reconnects to the session's current owner, and the primary's handover of every connection to a worker. */
  readonly connects: number
  /** Session migrations, including their connects and the frames with which the old owner asks every peer to flush its forwards. */
  readonly moves: number
  readonly gossip: number
  /** The extra cost of events on a mostly idle node. The other costs were measured on busy ones. */
  readonly wakeups: number
  /** Background work of a node without clients. */
  readonly idle: number
}

export function nodeCpu(
  workload: Workload,
  traffic: NodeTraffic,
  coordination: CoordinationLoad,
  gossip: GossipLoad,
  constants: Constants,
): NodeCpu {
  const { nodes, workers, acknowledgedShare, persistentShare } = workload
  const { values } = constants
  const { out, into } = forwardCosts(constants)
  const between = traffic.forwards + traffic.wasted
  const connects = coordination.connectsPerSecond / nodes
  const moves = coordination.movesPerSecond / nodes
  const retained = retainedTraffic(workload)
  const acknowledgements = acknowledgedShare * traffic.deliveries
  const turnMs = turnMsAt(traffic.publishes + acknowledgements, persistentShare * acknowledgements)
  const arrivals = traffic.publishes + between + acknowledgedShare * (traffic.deliveries + between)
  const events =
    arrivals +
    // Each arrival of a retained message is followed by a commit, and one from a peer by an acknowledgement.
    2 * retained.publishes +
    3 * (retained.forwards + retained.batches) +
    connects * (EVENTS_PER.connect + nativeTlsShare(workload) * EVENTS_PER.handshake) +
    moves * EVENTS_PER.migration
  const others = {
    publishes: cores(traffic.publishes, values['node.cpuUsPerPublishAlone'].value),
    deliveries: cores(traffic.deliveries, values['node.cpuUsPerDeliveryAlone'].value),
    kept: keptCores((acknowledgedShare * (traffic.publishes + traffic.deliveries)) / 2, turnMs, constants),
    copies: replicationCores(workload, constants),
    durable: durableCores(workload, constants, out.each + into.each),
    retained: retainedCores(workload, constants),
    tls: (nativeTlsShare(workload) * tlsCores(workload, coordination.connectsPerSecond, constants)) / nodes,
    connects:
      cores(connects - moves, values['node.cpuUsPerReconnect'].value) +
      // A clean session is also claimed and subscribed again.
      cores((connects - moves) * (1 - persistentShare), values['node.cpuUsPerConnect'].value) +
      cores(workers > 1 ? connects : 0, values['workers.cpuUsPerHandover'].value),
    moves:
      cores(moves, values['node.cpuUsPerMove'].value) +
      cores(flushFrames(nodes, moves), values['stream.cpuUsPerFrame'].value),
    gossip: gossip.coresPerNode,
    wakeups: wakeupCores(events, constants),
    idle: cores(1, values['node.cpuUsIdlePerSecond'].value),
  }
  const bulk = cores(between, out.each + into.each)
  // At QoS 1, a node also sends an acceptance for each forward that it receives.
  const chunks = settledChunks(
    { perSecond: between * (1 + acknowledgedShare), peers: nodes - 1, arrivals, turnMs },
    out.chunk + into.chunk,
    bulk + sumOf(others),
  )
  return { ...others, forwards: bulk + cores(chunks, out.chunk + into.chunk) }
}

/** The first QoS 1 message of a turn runs on cold caches and starts the timers and callbacks that the others share. */
function keptCores(perSecond: number, turnMs: number, { values }: Constants): number {
  const perTurn = (perSecond * turnMs) / 1000
  const first = perTurn === 0 ? perSecond : (perSecond * (1 - Math.exp(-perTurn))) / perTurn
  return (
    cores(first, values['node.cpuUsPerKeptAlone'].value) +
    cores(perSecond - first, values['node.cpuUsPerKept'].value)
  )
}

/** With Poisson arrivals, the share of events that find the node cold falls exponentially with their rate. */
function wakeupCores(eventsPerSecond: number, { values }: Constants): number {
  return cores(
    eventsPerSecond * Math.exp(-eventsPerSecond * COLD_AFTER_SECONDS),
    values['node.cpuUsPerWake'].value,
  )
}

function retainedCores(workload: Workload, { values }: Constants): number {
  const { stored, publishes, forwards, batches } = retainedTraffic(workload)
  const otherWrites = storedPerSecond(workload)
  const commits =
    commitsPerSecond(otherWrites + publishes + forwards + batches) - commitsPerSecond(otherWrites)
  return (
    cores(stored, values['retained.cpuUsPerStored'].value) +
    cores(publishes, values['node.cpuUsPerPublishAlone'].value + values['node.cpuUsPerDeliveryAlone'].value) +
    // A frame and its acknowledgement, at both ends.
    cores(4 * (forwards + batches), values['stream.cpuUsPerFrame'].value) +
    // These commits have no replica host.
    cores(commits, values['copy.cpuUsPerMessageAlone'].value / 2)
  )
}

/**
 * Returns a node's FLUSH and FLUSHED frames per second, sent plus received. With these, a session's old owner waits for the
 * forwards that its peers still have queued (routing/WIRE.md). Sessions that migrate together share one FLUSH to each peer.
 */
function flushFrames(nodes: number, leavingPerSecond: number): number {
  const peers = nodes - 1
  const intervalMs = flushIntervalMs(peers, (leavingPerSecond * flushIntervalMs(peers, Infinity)) / 1000)
  return 4 * peers * Math.min(leavingPerSecond, 1000 / intervalMs)
}

/** Returns the CPU µs per forward and the extra CPU µs per encrypted write (chunk), at the sending and at the receiving node. */
export function forwardCosts({ values }: Constants) {
  const costs = (each: number, alone: number) => ({ each, chunk: Math.max(0, alone - each) })
  return {
    out: costs(values['node.cpuUsPerForwardOut'].value, values['node.cpuUsPerForwardOutAlone'].value),
    into: costs(values['node.cpuUsPerForwardIn'].value, values['node.cpuUsPerForwardInAlone'].value),
  }
}

function cores(perSecond: number, microseconds: number): number {
  return (perSecond * microseconds) / 1e6
}
