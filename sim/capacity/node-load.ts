/**
 * Calculates one node's memory, network and disk needs. Routing structure sizes are taken from a build or
 * estimated from the workload.
 */
import { bloomBitsFor, falsePositiveRate } from '../../gossip/bloom-sizing.ts'
import { bloomTableBytes } from '../../routing/index/bloom-table.ts'
import { sharedTableWidths } from '../../routing/index/shared-tables.ts'
import { limits } from '../../core/limits.ts'
import { OVERHEAD_BYTES } from '../../src/mqtt/retained/stored-payloads.ts'
import { writeBufferBytesFor } from '../../src/storage/write-buffer.ts'
import type { Constants } from '../constants/constants.ts'
import {
  expectedDistinctCount,
  nodeSubscriptions,
  workersPerIndex,
  type CapacityPlan,
  type Workload,
} from './capacity-plan.ts'
import { durableBytes, durableDisk, durableMemory } from './durable-load.ts'
import { replicasAmong } from './replication-load.ts'
import { bytesPerRetained, RETAINED_HOLDERS } from './retained-load.ts'
import { terminatedTlsShare } from './tls-load.ts'

/** Sizes of a node's routing structures. */
export interface Structures {
  /** `built`: the remote index was built. `filter built`: only one node's Bloom filter was. All other sizes are calculated. */
  readonly basis: 'built' | 'filter built' | 'extrapolated'
  readonly exactFiltersPerNode: number
  readonly bits: number
  readonly tableBytes: number
  readonly ownBloomBytes: number
  /** Other nodes' distinct wildcards and groups stored as text. */
  readonly patterns: number
  /** `patterns`, with each counted once per node that has it. */
  readonly patternsOfNodes: number
  /** False positive forwards per message, summed over all other nodes. */
  readonly wastedPerMessage: number
}

/** Estimates the structure sizes from the workload without building them. */
export function expectedStructures(workload: Workload): Structures {
  const { wildcard, shared, device, deviceShapes, exactFilters, hashedFilters } = nodeSubscriptions(workload)
  const { wildcardFilters, sharedGroups } = workload
  const others = workload.nodes - 1
  // Each node announces only its first `verbatimMax` wildcards of a shape verbatim (PROTOCOL 8.5).
  const verbatimMax = limits.verbatimWildcardsPerShapeMax
  const common = Math.min(verbatimMax, expectedDistinctCount(wildcardFilters, wildcard))
  const own = Math.min(device, deviceShapes * verbatimMax)
  const patterns =
    expectedDistinctCount(wildcardFilters, common * others) +
    own * others +
    expectedDistinctCount(sharedGroups, shared * others)
  const bits = bloomBitsFor(hashedFilters, probesPerMessage(workload))
  return {
    basis: 'extrapolated',
    exactFiltersPerNode: exactFilters,
    bits,
    tableBytes: bloomTableBytes(bits, others),
    ownBloomBytes: (2 ** bits * 5) / 8,
    patterns: Math.round(patterns),
    patternsOfNodes: Math.round(others * (common + own + expectedDistinctCount(sharedGroups, shared))),
    wastedPerMessage: probesPerMessage(workload) * falsePositiveRate(hashedFilters, bits),
  }
}

/** Returns the Bloom filter lookups per message: per remote node, one for the topic and one per summary of per-device wildcards. */
export function probesPerMessage(workload: Workload): number {
  const { clients, deviceShapes } = nodeSubscriptions(workload)
  return (workload.nodes - 1) * (1 + (clients > limits.verbatimWildcardsPerShapeMax ? deviceShapes : 0))
}

/** One node's memory in bytes, by use. */
export interface NodeMemory {
  /** Includes write buffers and uncollected garbage. */
  readonly process: number
  readonly offline: number
  readonly clients: number
  readonly tls: number
  readonly wills: number
  readonly kernel: number
  readonly subscriptions: number
  /** With several workers, a share of the machine's Bloom filters. */
  readonly remoteTable: number
  readonly remotePatterns: number
  readonly ownFilter: number
  readonly deduplication: number
  readonly queued: number
  readonly durable: number
  readonly retained: number
  /** Reserve for another node's failure: for promoting its replica, and for this node's share of its clients. */
  readonly failover: number
}

export function nodeMemory(plan: CapacityPlan, structures: Structures, constants: Constants): NodeMemory {
  const { workload, memory, devices } = plan
  const { values } = constants
  const { clients, all, device } = nodeSubscriptions(workload)
  const { persistentShare, subscriptionsPerClient, nodes, workers } = workload
  const retained = workload.clients * workload.retainedPerClient
  const connectedShare = 1 - memory.offlineShare
  // The queue of an offline session is only on disk.
  const queued = clients * connectedShare * workload.queueingShare * workload.queuedMessages
  const offlineSessionBytes = memory.offlineSessionBytes * Math.max(1, subscriptionsPerClient / 10)
  const tlsClientBytes =
    devices.nativeTlsShare * values['tls.bytesPerNativeClient'].value +
    (1 - devices.nativeTlsShare) * values['tls.bytesPerClient'].value
  const sessions = {
    offline: clients * memory.offlineShare * offlineSessionBytes,
    clients: clients * connectedShare * values['node.bytesPerIdleClient'].value,
    tls:
      clients *
      connectedShare *
      terminatedTlsShare(workload) *
      Math.max(0, tlsClientBytes - values['node.bytesPerIdleClient'].value),
    wills: clients * connectedShare * devices.willShare * values['node.bytesPerWill'].value,
    kernel: clients * connectedShare * plan.limits.kernelBytesPerConnection,
    // The per-client constant already includes one subscription.
    subscriptions:
      connectedShare *
      ((all - clients) * values['node.bytesPerSubscription'].value + device * memory.deviceWildcardBytes),
  }
  const broker = {
    remoteTable: structures.tableBytes,
    remotePatterns:
      structures.patterns * values['node.bytesPerRemotePattern'].value +
      Math.max(0, structures.patternsOfNodes - structures.patterns) *
        values['node.bytesPerRemotePatternNode'].value,
    ownFilter: structures.ownBloomBytes,
    queued: queued * (workload.messageBytes + values['node.bytesPerQueuedMessage'].value),
    durable: durableMemory(workload, constants),
  }
  // A promoted replica is a second broker whose sessions are all offline. Each worker may host one. It shares no Bloom filters.
  const promoted = clients * persistentShare * offlineSessionBytes + sumOf(broker) - broker.queued
  // The constants are sizes after a collection. This reserve lets the heap grow by half in a storm; it grows further only into spare
  // memory.
  const garbage = (sessions.clients + sessions.wills + sessions.subscriptions) / 2
  const survivors = nodes / workers - 1
  return {
    process: memory.processMb * 1e6 + garbage + 2 * (writeBufferBytesFor(retained) - writeBufferBytesFor(0)),
    ...sessions,
    ...broker,
    ...(workers > 1 && { remoteTable: machineTableBytes(structures.bits, nodes) / workers }),
    deduplication: nodes * limits.seenNumbersMax * Uint32Array.BYTES_PER_ELEMENT,
    failover: survivors === 0 ? 0 : promoted + (sumOf(sessions) + broker.queued) / survivors,
    // This is the mean of a machine's workers. Payloads are on disk, and recently written or requested ones are also cached.
    retained:
      (retained * values['node.bytesPerRetained'].value) / workersPerIndex(plan) + retainedCaches(workload),
  }
}

function machineTableBytes(bits: number, members: number): number {
  return sumOf(sharedTableWidths(members)) * 2 ** (bits - 3)
}

export function sumOf(parts: object): number {
  return (Object.values(parts) as number[]).reduce((sum, part) => sum + part, 0)
}

/** Mean bytes on a member's disk, if `sharers` workers share each retained index. */
export function nodeDisk(
  workload: Workload,
  constants: Constants,
  sharers = 1,
): Readonly<Record<string, number>> {
  const { values } = constants
  const { clients, all } = nodeSubscriptions(workload)
  const { persistentShare, messageBytes } = workload
  const queued = clients * persistentShare * workload.queueingShare * workload.queuedMessages
  const own = {
    sessions:
      persistentShare *
      (clients * values['disk.bytesPerSession'].value +
        (all - clients) * values['disk.bytesPerSubscription'].value),
    // The constant was measured with a 256 B payload; replace that with the workload's message size.
    queued: queued * Math.max(0, values['disk.bytesPerQueuedMessage'].value - 256 + messageBytes),
    durable: durableDisk(workload, constants),
  }
  return {
    ...own,
    /** Each node hosts as many replicas as it has. */
    copies: replicasAmong(workload.nodes / workload.workers) * sumOf(own),
    retained: (workload.clients * workload.retainedPerClient * bytesPerRetained(workload, sharers)) / sharers,
  }
}

/** Returns the size of the caches for stored payloads and for those of other holders. Neither exceeds the messages that exist. */
function retainedCaches(workload: Workload): number {
  const all =
    workload.clients *
    workload.retainedPerClient *
    (OVERHEAD_BYTES + bytesPerRetained(workload, workload.nodes))
  const fetchesPayloads = workload.nodes > RETAINED_HOLDERS && workload.retainedLargeShare > 0
  return (
    Math.min(all, limits.retainedReadBytesMax) +
    (fetchesPayloads ? Math.min(all, limits.retainedCacheBytesMax) : 0)
  )
}

/** One node's traffic, per second. */
export interface NodeTraffic {
  readonly publishes: number
  readonly deliveries: number
  /** Forwards to nodes with subscribers. The node receives as many. */
  readonly forwards: number
  /** Forwards caused by Bloom filter false positives. The node receives as many. */
  readonly wasted: number
  readonly bytesIn: number
  readonly bytesOut: number
}

/** Returns one node's message and byte rates. `otherBytes` is its gossip, replication and retained bytes per second, each way. */
export function nodeTraffic(workload: Workload, structures: Structures, otherBytes = 0): NodeTraffic {
  const { messageBytes, publishesPerMinute, deliveriesPerPublish } = workload
  const publishes = (workload.clients / workload.nodes) * (publishesPerMinute / 60)
  const forwards = publishes * workload.crossNodeShare * workload.nodesPerForward
  const wasted = publishes * structures.wastedPerMessage
  const deliveries = publishes * deliveriesPerPublish
  const between = (forwards + wasted) * messageBytes + otherBytes + durableBytes(workload)
  return {
    publishes,
    deliveries,
    forwards,
    wasted,
    bytesIn: publishes * messageBytes + between,
    bytesOut: deliveries * messageBytes + between,
  }
}
