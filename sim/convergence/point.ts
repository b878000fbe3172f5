/** The settings, costs and results of one run of a sweep. All are plain values, so they can be passed between threads. */
import type { Constants, ConstantName } from '../constants/constants.ts'
import type { PlacementName } from './placed-network.ts'

export const CLUSTER = 'sim'

export interface PointSettings {
  readonly seed: number
  /** Virtual time during which changes are made. The cluster forms before it and settles after it. */
  readonly seconds: number
  /** Time before `seconds` in which the rate of changes rises from zero. Those changes are not measured. */
  readonly warmUpSeconds: number
  /** Number of machines. */
  readonly nodes: number
  /** Members per machine (`node.workers`). */
  readonly nodeWorkers: number
  readonly profile: PlacementName
  /** How subscriptions propagate (`routing.mode`). */
  readonly mode: 'gossip' | 'etcd'
  /** One-way delay added to every link between machines, including those to etcd. */
  readonly latencyMs: number
  /** Member restarts per minute in the whole cluster. */
  readonly churnPerMinute: number
  /** Whether a restarting member shuts down cleanly or is killed. */
  readonly churnKind: 'stop' | 'crash'
  /** Subscription changes per second in the whole cluster. */
  readonly changesPerSecond: number
  /** Fraction of the changes that are unsubscribes. */
  readonly unsubscribeShare: number
  /** Poisson arrivals on random nodes, or evenly spaced arrivals round-robin. */
  readonly arrivals: 'random' | 'even'
  readonly batchIntervalMs: number
  readonly gossipDegree: number
  /** Maximum number of nodes, other than its mesh neighbours, to which a node advertises recent messages on each heartbeat. */
  readonly gossipLazy: number
  readonly heartbeatMs: number
  /** Fraction of packets that the network drops once the cluster has formed. TCP retransmits them. */
  readonly loss: number
  readonly nodesPerCore: number
  /** Length of every member's event loop turns; 0 if members handle each event at once. */
  readonly turnMs: number
  readonly filtersPerNode: number
  /** True if a node sends its own gossip to all nodes, not only to its mesh neighbours. */
  readonly floodPublish: boolean
  readonly partition?: Partition | undefined
}

export function memberCount({ nodes, nodeWorkers }: Pick<PointSettings, 'nodes' | 'nodeWorkers'>): number {
  return nodes * nodeWorkers
}

export interface Partition {
  /** Start of the partition, in seconds after the workload begins. */
  readonly from: number
  readonly to: number
  readonly cut: 'one-node' | 'half' | 'zone'
}

/** Operation costs, in ms unless the name gives another unit. */
export interface PointCosts {
  /** Cost of waking an idle core. */
  readonly wakeMs: number
  /** Background CPU time per second of a process without clients or gossip. */
  readonly idleMsPerSecond: number
  /** Length of an occasional process pause, per node in the process. */
  readonly pauseMs: number
  readonly gossipSendMs: number
  readonly gossipReceiveMs: number
  /** CPU time to process the subscription changes in one newly received gossip message. */
  readonly gossipChangeMs: number
  readonly gossipHopMsP50: number
  readonly gossipHopMsP99: number
  readonly streamFrameMs: number
  readonly streamBytesPerMs: number
  readonly packetMs: number
  /** Latency of a transaction in a lightly loaded etcd. */
  readonly etcdWriteMsP50: number
  readonly etcdWriteMsP99: number
  /** The part of that latency during which etcd serves no other request. */
  readonly etcdPutMs: number
}

export const usedConstants = [
  'node.cpuUsPerWake',
  'node.cpuUsIdlePerSecond',
  'gossip.pauseMsPerNode',
  'gossip.cpuUsPerSend',
  'gossip.cpuUsPerReceive',
  'gossip.cpuUsPerChange',
  'gossip.hopMsP50',
  'gossip.hopMsP99',
  'stream.cpuUsPerFrame',
  'stream.megabytesPerSecond',
  'node.cpuUsPerPublishAlone',
  'etcd.writeMsP50',
  'etcd.writeMsP99',
  'etcd.putsPerSecond',
] as const satisfies readonly ConstantName[]

export function costsOf({ values }: Constants): PointCosts {
  return {
    wakeMs: values['node.cpuUsPerWake'].value / 1000,
    idleMsPerSecond: values['node.cpuUsIdlePerSecond'].value / 1000,
    pauseMs: values['gossip.pauseMsPerNode'].value,
    gossipSendMs: values['gossip.cpuUsPerSend'].value / 1000,
    gossipReceiveMs: values['gossip.cpuUsPerReceive'].value / 1000,
    gossipChangeMs: values['gossip.cpuUsPerChange'].value / 1000,
    gossipHopMsP50: values['gossip.hopMsP50'].value,
    gossipHopMsP99: values['gossip.hopMsP99'].value,
    streamFrameMs: values['stream.cpuUsPerFrame'].value / 1000,
    streamBytesPerMs: values['stream.megabytesPerSecond'].value * 1000,
    packetMs: values['node.cpuUsPerPublishAlone'].value / 1000,
    etcdWriteMsP50: values['etcd.writeMsP50'].value,
    etcdWriteMsP99: values['etcd.writeMsP99'].value,
    etcdPutMs: 1000 / values['etcd.putsPerSecond'].value,
  }
}

/** In ms. A change that was never applied counts as `Infinity`. */
export interface Percentiles {
  readonly count: number
  readonly mean: number
  readonly p50: number
  readonly p90: number
  readonly p95: number
  readonly p99: number
  readonly max: number
}

/** Probe messages published at other nodes after a SUBACK, and how many were not routed to the subscriber's node. */
export interface Misses {
  readonly sent: number
  readonly missed: number
}

export interface PointResult {
  /** Set if the cluster failed to form, in which case there are no results. */
  readonly fault?: string
  readonly settings: PointSettings
  /** Time from the start until every node knew the interest of every other, in ms. */
  readonly formedMs: number
  /** False if the cluster did not form, or if a change had not reached every running node by the end of the run. */
  readonly converged: boolean
  readonly changes: number
  /** Node restarts during the workload. */
  readonly restarts: number
  /** Number of (change, node) pairs still not applied at the end of the run. */
  readonly neverApplied: number
  /** Milliseconds from a change until every other running member had applied it to its routing index. */
  readonly everywhere: Percentiles
  /** Milliseconds from a change until a receiver had applied it, with one sample per change and receiver. */
  readonly perNode: Percentiles
  /** Percentiles 1 to 100 of `everywhere`, in ms. */
  readonly curve: readonly number[]
  /** Milliseconds from a restarted member's return until it had applied the last change that it missed. */
  readonly catchUp: Percentiles
  /** Milliseconds from the end of the partition, if any, until the last change made before then was applied everywhere. */
  readonly partitionRecoveryMs?: number
  /** The broker's default barrier, `settled`. It sends SUBACK even after a timeout, so `suback` includes the `timedOut` ones. */
  readonly settledBarrier: {
    readonly suback: Percentiles
    readonly timedOut: number
    readonly misses: Misses
  }
  /** Milliseconds from SUBSCRIBE until the node sends SUBACK, per barrier. Barriers that timed out are excluded. */
  readonly suback: { readonly quorum: Percentiles; readonly all: Percentiles }
  readonly refused: { readonly quorum: number; readonly all: number }
  readonly misses: {
    readonly local: Misses
    /** Probes sent 100 ms after a `local` SUBACK. For the barrier of this name, see `settledBarrier`. */
    readonly settled: Misses
    readonly quorum: Misses
    readonly all: Misses
  }
  readonly gossip: {
    readonly published: number
    readonly copies: number
    readonly duplicates: number
    /** IHAVE announcements. */
    readonly told: number
    /** IWANT requests. */
    readonly asked: number
    readonly bytes: number
  }
  /** Frames sent over direct node-to-node streams (not gossip) while changes were being made, by type, and their total bytes. */
  readonly stream: {
    readonly deltas: number
    readonly applied: number
    /** Frames to, between and from relays. Each carries any number of deltas and acknowledgements. */
    readonly relayed: number
    readonly digests: number
    readonly repairs: number
    readonly bytes: number
  }
  /** Load of the subscription feeds on etcd while changes were being made. All 0 in gossip mode. */
  readonly etcd: {
    /** Committed write transactions. */
    readonly writes: number
    /** Bytes of the keys and values written. */
    readonly bytes: number
    /** Bytes of the keys and values sent to watchers. */
    readonly watchBytes: number
    /** Deltas that members read from their watches. */
    readonly deltasRead: number
    /** Bytes of the current keys and values at the end, without history. */
    readonly storedBytes: number
  }
  readonly gaps: number
  readonly repairs: number
  /** CPU utilization: the mean over all cores, and that of the busiest. */
  readonly cpu: { readonly mean: number; readonly most: number }
  /** Time series of the number of ordered node pairs in which one lacks the other's current interest; empty without a partition. */
  readonly divergence: readonly (readonly [seconds: number, pairs: number])[]
}
