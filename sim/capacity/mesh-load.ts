/** Counts the frames, socket writes and bytes between a member and its peers. */
import { RELAY_INTERVAL_MS } from '../../gossip/relay/machine-relay.ts'
import { flushIntervalMs } from '../../routing/forward/flush-rounds.ts'
import { WRITTEN_NOTICE_MS } from '../../src/storage/replication/replication-frames.ts'
import { throttledBatches, tickedBatches } from './batching.ts'
import { gossipLoad, receivedShare } from './gossip-load.ts'
import { turnMsOf, type MemberRates } from './member-rates.ts'
import {
  MIGRATION,
  payloadBytesOf,
  replicationLoad,
  sessionStateBytes,
  watermarksOf,
} from './replication-load.ts'
import { retainedTraffic } from './retained-load.ts'
import { wireBytes } from './wire-sizes.ts'

/** From the defaults of `routing.digestIntervalMs` and `retained.digestIntervalMs`. */
export const DIGESTS_PER_SECOND = { interest: 1, retained: 0.2 }

/** Per second: the mean of what the member sends and what it receives. */
export interface LinkLoad {
  readonly frames: number
  /** Encrypted writes to other machines. */
  readonly remoteWrites: number
  /** Writes to Unix sockets. */
  readonly siblingWrites: number
  readonly bytes: number
}

export type MeshLoad = Readonly<
  Record<'forwards' | 'copies' | 'retained' | 'gossip' | 'moves' | 'relay' | 'digests', LinkLoad>
>

export function meshLoad(rates: MemberRates): MeshLoad {
  const forwards = forwardLoad(rates)
  // On a link to another machine, all channels share the write of a turn that has a forward for that peer.
  const sharing = (forwards.remoteWrites / Math.max(1, rates.remotePeers)) * (turnMsOf(rates) / 1000)
  const beside = (load: LinkLoad): LinkLoad => ({ ...load, remoteWrites: load.remoteWrites * (1 - sharing) })
  const { isRelayed } = gossipLoad(rates)
  const direct = (load: LinkLoad): LinkLoad =>
    isRelayed ? { ...load, remoteWrites: 0, siblingWrites: 0 } : load
  return {
    forwards,
    copies: beside(replicaLoad(rates)),
    retained: beside(retainedLoad(rates)),
    gossip: beside(direct(deltaLoad(rates))),
    moves: beside(total([transferLoad(rates), direct(flushLoad(rates))])),
    relay: isRelayed ? beside(relayLoad(rates)) : total([]),
    digests: beside(digestLoad(rates)),
  }
}

export function total(loads: readonly LinkLoad[]): LinkLoad {
  const sum = (key: keyof LinkLoad): number => loads.reduce((all, load) => all + load[key], 0)
  return {
    frames: sum('frames'),
    remoteWrites: sum('remoteWrites'),
    siblingWrites: sum('siblingWrites'),
    bytes: sum('bytes'),
  }
}

/** An ACCEPT covers a peer's forwards of one commit, or of one turn if they are not stored. A write covers its frames of one turn. */
function forwardLoad(rates: MemberRates): LinkLoad {
  const { acknowledgedShare, messageBytes } = rates.workload
  const turnMs = turnMsOf(rates)
  const { messages, commits } = replicationLoad(rates)
  const acceptMs = messages > commits ? 1000 / commits : turnMs
  const forwardBytes =
    acknowledgedShare * (wireBytes.forward + payloadBytesOf(rates)) + (1 - acknowledgedShare) * messageBytes
  const over = (links: number, forwards: number, kind: 'remoteWrites' | 'siblingWrites'): LinkLoad => {
    const batches = (frames: number, ms: number) => links && links * tickedBatches(frames / links, ms)
    const accepts = batches(acknowledgedShare * forwards, acceptMs)
    const bytes = forwards * forwardBytes + accepts * wireBytes.position
    return { ...total([]), frames: forwards + accepts, [kind]: batches(forwards + accepts, turnMs), bytes }
  }
  return total([
    over(rates.remotePeers, rates.remoteForwards, 'remoteWrites'),
    over(rates.siblings, rates.siblingForwards, 'siblingWrites'),
  ])
}

/** The owner sends a group for each commit, to each replica host, which confirms it. A heartbeat then reports the local commit. */
function replicaLoad(rates: MemberRates): LinkLoad {
  const { commits, bytes } = replicationLoad(rates)
  const ends = rates.replicas + rates.hostedShare
  // The heartbeat shares the write of a group that follows soon.
  const writes = commits * (2 + Math.exp((-commits * WRITTEN_NOTICE_MS) / 1000))
  return {
    frames: (ends * 3 * commits) / 2,
    remoteWrites: (ends * writes) / 2,
    siblingWrites: 0,
    bytes: (ends * bytes) / 2,
  }
}

/** Each forward, batch, fetch and lookup gets a response. */
function retainedLoad(rates: MemberRates): LinkLoad {
  const { forwards, batches, fetches, lookupWrites, bytes } = retainedTraffic(rates)
  const frames = 2 * (forwards + batches + fetches)
  return { frames, remoteWrites: frames, siblingWrites: lookupWrites, bytes }
}

/** Deltas that travel by gossipsub are not link frames, but their acknowledgements are. */
function deltaLoad(rates: MemberRates): LinkLoad {
  const { way, batches, batchBytes, sharesWrites, isRelayed } = gossipLoad(rates)
  if (way === 'gossip') return toEachPeer(rates, batches, batches, batches * wireBytes.applied)
  const deltas = batches * (isRelayed ? receivedShare(rates) : exchangedShare(rates))
  const writes = sharesWrites ? deltas : 2 * deltas
  // Relays merge the acknowledgements of a machine's workers.
  const acknowledgements = isRelayed ? batches / (rates.siblings + 1) : deltas
  return toEachPeer(rates, deltas + acknowledgements, writes, deltas * (batchBytes + wireBytes.applied))
}

/** Returns the deltas that a member streams or is streamed, relative to one for each peer in each direction. Its own go to the relays. */
function exchangedShare(rates: MemberRates): number {
  const { role, siblings, remotePeers } = rates
  if (siblings === 0) return 1
  const relays = remotePeers / (siblings + 1) + (role === 'relay' ? 0 : 1)
  const passedOn = role === 'relay' ? (gossipLoad(rates).uncoveredShare * siblings) / 2 : 0
  return (relays / (remotePeers + siblings) + receivedShare(rates) + passedOn) / 2
}

function transferLoad(rates: MemberRates): LinkLoad {
  const frames = rates.moves * MIGRATION.frames
  const bytes =
    MIGRATION.frameBytes + MIGRATION.frameBytesPerMember * watermarksOf(rates) + sessionStateBytes(rates)
  return { frames, remoteWrites: frames, siblingWrites: 0, bytes: rates.moves * bytes }
}

/** Sessions that migrate together share one FLUSH to each peer, and its FLUSHED. */
function flushLoad(rates: MemberRates): LinkLoad {
  const frames = 2 * flushRounds(rates)
  return toEachPeer(rates, frames, frames, frames * wireBytes.position)
}

function flushRounds(rates: MemberRates): number {
  const { remotePeers, siblings, moves } = rates.even ?? rates
  const peers = remotePeers + siblings
  return throttledBatches(moves, flushIntervalMs(peers, (moves * flushIntervalMs(peers, Infinity)) / 1000))
}

/**
 * A relay writes at most once per interval to each other relay and each sibling. A sibling responds as often, and sends its requests at
 * once.
 */
function relayLoad(rates: MemberRates): LinkLoad {
  const { role, siblings, remotePeers } = rates
  const ticks = 1000 / RELAY_INTERVAL_MS.siblings
  const siblingWrites = (role === 'relay' ? siblings : 1) * (ticks + broadcasts(rates) / 2)
  const perRelay = tickedBatches(2 * (siblings + 1) * broadcasts(rates), RELAY_INTERVAL_MS.machines)
  const remoteWrites = role === 'relay' ? (perRelay * remotePeers) / (siblings + 1) : 0
  return { frames: remoteWrites + siblingWrites, remoteWrites, siblingWrites, bytes: 0 }
}

/** Returns the records per second that a member passes on as a relay, or writes to acknowledge its peers' deltas. */
export function relayedRecords(rates: MemberRates): number {
  const { role, siblings, remotePeers } = rates
  const { isRelayed, batches, uncoveredShare } = gossipLoad(rates)
  if (!isRelayed) return 0
  // For each sibling and peer, a relay passes on the peer's request, the sibling's response and the peer's response.
  // The peers' acknowledgements arrive merged by machine, and a covered delta causes no record.
  const perPair = 3 * flushRounds(rates) + (2 * uncoveredShare + 1 / (siblings + 1)) * batches
  const acknowledgements = (remotePeers + siblings) * batches * receivedShare(rates)
  return acknowledgements + (role === 'relay' ? siblings * remotePeers * perPair : 0)
}

/** Returns the requests per second that a member sends to all its peers. */
function broadcasts(rates: MemberRates): number {
  return gossipLoad(rates).batches + flushRounds(rates)
}

/** A link without changes carries heartbeats at the same rate instead. */
function digestLoad(rates: MemberRates): LinkLoad {
  const frames = DIGESTS_PER_SECOND.interest + DIGESTS_PER_SECOND.retained
  return toEachPeer(rates, frames, frames, frames * wireBytes.digest)
}

function toEachPeer(
  { remotePeers, siblings }: MemberRates,
  frames: number,
  writes: number,
  bytes: number,
): LinkLoad {
  const peers = remotePeers + siblings
  return {
    frames: peers * frames,
    remoteWrites: remotePeers * writes,
    siblingWrites: siblings * writes,
    bytes: peers * bytes,
  }
}
