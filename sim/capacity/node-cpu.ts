/** Calculates the CPU use of one member as a sum of operation rates times their costs. `sim calibrate` fits the costs to this sum. */
import { FLEET_TURN_MS } from '../../core/coalescing-policy.ts'
import type { ConstantName, Constants } from '../constants/constants.ts'
import { tickedBatches } from './batching.ts'
import { durableHops, durablePerSecondHere } from './durable-load.ts'
import { gossipLoad, receivedShare } from './gossip-load.ts'
import { clientInputs, clientRequests, coalescingMsOf, turnMsOf, type MemberRates } from './member-rates.ts'
import { meshLoad, relayedRecords, total, type LinkLoad } from './mesh-load.ts'
import { MIGRATION, replicationLoad, watermarksOf } from './replication-load.ts'
import { CALIBRATED_TOPICS, retainedTraffic } from './retained-load.ts'

/** Real CPU use is expected within this share of an estimate. `sim calibrate` fails if a validation workload is outside. */
export const CPU_MARGIN = 0.3
/** A process that has been idle for this long is assumed to wake up with cold caches. */
const COLD_AFTER_SECONDS = 0.001
/**
 * A long turn is charged as this many ordinary ones. It is fitted to `bench worker-reader`, where such turns save less than their commits
 * cost.
 */
const FLEET_TURN_WEIGHT = 13
/** Times that a member is woken for a connection, from its handshake to its close. */
const EVENTS_PER_CONNECT = 6
/** The size of the rows with which `copy.cpuUsPerRow` is measured. */
const ROW_BYTES = 1000

/** The uses of CPU time: their ids in the JSON output, and their titles. */
export const cpuUses = {
  publishes: 'publishes',
  deliveries: 'deliveries',
  forwards: 'forwards',
  kept: 'QoS 1',
  copies: 'storage and replication',
  durable: 'durable queues',
  retained: 'retained messages',
  tls: 'TLS',
  pings: 'pings',
  connects: 'connects',
  wills: 'wills',
  resubscribes: 'resubscription',
  moves: 'migrations',
  gossip: 'subscription changes',
  relay: 'relaying',
  digests: 'digests',
  wakeups: 'event loop turns',
  idle: 'idle',
} as const

export type CpuUse = keyof typeof cpuUses
/** Cores, by use. */
export type NodeCpu = Readonly<Record<CpuUse, number>>
/** Operations per second, by the constant that gives their cost. */
export type Operations = Readonly<Partial<Record<ConstantName, number>>>

export interface CpuRange {
  readonly low: number
  readonly estimate: number
  readonly high: number
}

export function cpuRange(estimate: number): CpuRange {
  return { low: estimate * (1 - CPU_MARGIN), estimate, high: estimate * (1 + CPU_MARGIN) }
}

/** Returns the cores for these operations, on all threads and on the member's main thread. */
export function coresOf(operations: readonly Operations[], { values }: Constants) {
  const cores = { all: 0, mainThread: 0 }
  for (const [name, perSecond] of operations.flatMap(each => Object.entries(each))) {
    const { value, mainThreadShare = 1 } = values[name as ConstantName]
    cores.all += (perSecond * value) / 1e6
    cores.mainThread += (perSecond * value * mainThreadShare) / 1e6
  }
  return cores
}

export function operationsOf(rates: MemberRates): Readonly<Record<CpuUse, Operations>> {
  const { workload, connects, moves } = rates
  const mesh = meshLoad(rates)
  const forwards = rates.remoteForwards + rates.siblingForwards
  const { messages } = replicationLoad(rates)
  // A dedicated worker commits the retained messages that are forwarded to it. That is assumed to cost as much as an even share of clients.
  const { commits } = replicationLoad(rates.role === 'first' ? (rates.even ?? rates) : rates)
  const { reads, lookups } = retainedTraffic(rates)
  // The costs of storage are those of an owner and one replica host together.
  const storageShare = (1 + rates.hostedShare) / 2
  return {
    publishes: { 'node.cpuUsPerPublishAlone': rates.publishes },
    deliveries: { 'node.cpuUsPerDeliveryAlone': rates.deliveries },
    forwards: {
      ...writes(mesh.forwards),
      'mesh.cpuUsPerFrame': forwards,
      'mesh.cpuUsPerAcceptance': forwards * workload.acknowledgedShare,
    },
    kept: acknowledgements(rates),
    copies: {
      ...writes(mesh.copies),
      'copy.cpuUsPerMessageAlone': storageShare * commits,
      'copy.cpuUsPerRow': storageShare * (messages + rates.subscribes * workload.persistentShare),
      'copy.cpuUsPerMessage': Math.max(1, storageShare) * durablePerSecondHere(workload),
    },
    durable: {
      'queue.cpuUsPerAppended': durablePerSecondHere(workload),
      'queue.cpuUsPerDone': durablePerSecondHere(workload),
      'node.cpuUsPerForwardOut': durableHops(workload),
      'node.cpuUsPerForwardIn': durableHops(workload),
    },
    retained: {
      ...frames(mesh.retained),
      'retained.cpuUsPerPublish': rates.retainedPublishes,
      ...retainedStorage(rates),
    },
    tls: encryption(rates),
    pings: { 'node.cpuUsPerPing': rates.pings },
    connects: {
      'node.cpuUsPerReconnect': connects - moves,
      // A clean session is also claimed and subscribed again.
      'node.cpuUsPerConnect': (connects - moves) * (1 - workload.persistentShare),
      'workers.cpuUsPerHandover': rates.siblings > 0 ? connects : 0,
    },
    wills: { 'node.cpuUsPerWill': rates.wills, 'node.cpuUsPerPublishAlone': rates.publishedWills },
    resubscribes: {
      // The SUBSCRIBE and SUBACK packets are charged like a ping.
      'node.cpuUsPerPing': rates.resubscribes,
      'node.cpuUsPerRepeatedFilter': rates.resubscribes * workload.subscriptionsPerClient,
      'retained.cpuUsPerSharedLookup': lookups / 2,
      'retained.cpuUsPerRead': reads,
    },
    moves: {
      ...frames(mesh.moves),
      'node.cpuUsPerMove': moves,
      'copy.cpuUsPerRow': (moves * watermarksOf(rates) * MIGRATION.rowBytesPerMember) / ROW_BYTES,
    },
    gossip: { ...frames(mesh.gossip), ...subscriptionChanges(rates) },
    relay: {
      ...writes(mesh.relay),
      // A relayed record is charged like a batched forward.
      'node.cpuUsPerForwardIn': relayedRecords(rates),
      'node.cpuUsPerForwardOut': relayedRecords(rates),
    },
    digests: frames(mesh.digests),
    wakeups: turns(rates, total(Object.values(mesh))),
    idle: { 'node.cpuUsIdlePerSecond': 1, 'node.cpuUsPerClientSecond': rates.clients },
  }
}

/** The member reads as often as it writes. */
export function writes({
  remoteWrites,
  siblingWrites,
}: Pick<LinkLoad, 'remoteWrites' | 'siblingWrites'>): Operations {
  return {
    'node.cpuUsPerForwardOutAlone': remoteWrites,
    'node.cpuUsPerForwardInAlone': remoteWrites,
    'mesh.cpuUsPerSiblingWrite': siblingWrites,
  }
}

function frames(load: LinkLoad): Operations {
  return { ...writes(load), 'mesh.cpuUsPerFrame': load.frames }
}

/** LevelDB gains a level with each tenfold growth, and rewrites every update on its way through each. */
export function retainedStorage(rates: MemberRates): Operations {
  const { stored, compacted } = retainedTraffic(rates)
  const topics = rates.workload.clients * rates.workload.retainedPerClient
  const addedLevels = Math.max(0, Math.log10(topics / CALIBRATED_TOPICS))
  return { 'retained.cpuUsPerStored': stored, 'retained.cpuUsPerLevel': compacted * addedLevels }
}

/** The first QoS 1 message of a turn runs on cold caches and starts the timers and callbacks that the others share. */
function acknowledgements(rates: MemberRates): Operations {
  const messages = (rates.workload.acknowledgedShare * (rates.publishes + rates.deliveries)) / 2
  const first = tickedBatches(messages, turnMsOf(rates))
  return { 'node.cpuUsPerKeptAlone': first, 'node.cpuUsPerKept': messages - first }
}

/** Every connect is a full handshake. */
function encryption(rates: MemberRates): Operations {
  const { tls, connects } = rates
  const packets = clientPackets(rates)
  return {
    'tls.cpuUsPerNativePacket': tls.native * packets,
    'tls.cpuUsPerNativeHandshake': tls.native * connects,
    'tls.cpuUsPerPacket': tls.node * packets,
    'tls.cpuUsPerHandshake': tls.node * connects,
  }
}

/** Returns the packets per second to and from connected clients. */
export function clientPackets(rates: MemberRates): number {
  return (
    (rates.publishes + rates.deliveries) * (1 + rates.workload.acknowledgedShare) + 2 * clientRequests(rates)
  )
}

function subscriptionChanges(rates: MemberRates): Operations {
  const { way, copiesPerSecond, batches } = gossipLoad(rates)
  // The relay's check of a delta for one sibling is charged like two changes.
  const checks = rates.role === 'relay' ? 2 * batches * rates.siblings : 0
  const gossiped = way === 'gossip' ? copiesPerSecond : 0
  return {
    // A SUBSCRIBE is charged like an unbatched QoS 1 message.
    'node.cpuUsPerPublishAlone': rates.subscribes,
    'node.cpuUsPerKeptAlone': rates.subscribes,
    'node.cpuUsPerAppliedChange':
      (rates.changes * receivedShare(rates) + checks) * (rates.remotePeers + rates.siblings),
    'gossip.cpuUsPerSend': gossiped,
    'gossip.cpuUsPerReceive': gossiped,
  }
}

/** Without coalescing, the share of events that find the member cold falls exponentially with their rate. */
function turns(rates: MemberRates, mesh: LinkLoad): Operations {
  const events =
    clientInputs(rates) + mesh.remoteWrites + mesh.siblingWrites + EVENTS_PER_CONNECT * rates.connects
  const weight = turnMsOf(rates) === FLEET_TURN_MS ? FLEET_TURN_WEIGHT : 1
  return {
    'node.cpuUsPerTurn': weight * tickedBatches(events, turnMsOf(rates)),
    'node.cpuUsPerColdTurn':
      coalescingMsOf(rates) === 0 ? events * Math.exp(-events * COLD_AFTER_SECONDS) : 0,
  }
}
