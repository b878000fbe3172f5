/**
 * Anti-entropy for retained messages: keeps this node's set of them equal to the other members' (PROTOCOL 10).
 *
 * Changes normally arrive with the messages, which go to every node. Anything missed (QoS 0 without a link, an offline
 * or new node) is found by comparing the overall checksum, then bucket checksums, then the versions in the buckets that
 * differ. The newer entry is sent to the other side; `RetainedPlacement` handles large payloads. A *pass* is one
 * comparison, requested by the node that noticed the difference.
 * `RetainedReplica` decides which entry wins, and `PeerCoverage` whether an entry that one side lacks was deleted there.
 * Invariant: a pass sends through a `FramePump`, so the whole data set is never buffered.
 */
import type { NodeId } from '../../src/core/ids.ts'
import type { Clock, Timer } from '../../src/core/ports/clock.ts'
import type { Logger } from '../../src/core/ports/logger.ts'
import type { Member } from '../../src/core/ports/membership.ts'
import { peerFeatures, type PeerAddress, type PeerTransport } from '../../src/core/ports/peer-transport.ts'
import type { RetainedEntry, RetainedReplica } from '../../src/core/ports/retained.ts'
import { STAMP_AHEAD_MS_MAX } from '../../src/core/hybrid-clock.ts'
import { limits } from '../../src/core/limits.ts'
import { RateLimit } from '../../src/core/rate-limit.ts'
import { compareStamps, isTombstone } from '../../src/core/retained-entry.ts'
import type { Timeline } from '../../src/core/timeline.ts'
import { FramePump } from '../wire/frame-pump.ts'
import {
  decodeRetainedFrame,
  encodeRetainedFrame,
  type RetainedFrame,
  type RetainedVersion,
} from '../wire/retained-frame-codec.ts'
import { decodeEntry, entryFrames } from './entry-frames.ts'
import { assumedCoverage, PeerCoverage } from './peer-coverage.ts'
import type { RetainedPlacement } from './retained-placement.ts'

interface Peer {
  readonly incarnation: number
  readonly startedAtMs: number
  readonly pump: FramePump
  readonly coverage: PeerCoverage
  /** Entries discarded since the last pass ended, because the peer knows better. */
  discarded: number
  /** Rate limit on the anti-entropy passes that the peer requests. */
  readonly passes: RateLimit
  /** Rate limit on the anti-entropy passes that this node requests: half of what the peer allows. */
  readonly asked: RateLimit
  /** True while this node is sending the peer its versions in the buckets that differ. */
  isAnswering: boolean
  isLinkUp: boolean
  /** True if, on this link, both nodes' retained messages were found equal or an anti-entropy pass that this node requested completed. */
  isCompared: boolean
  /** Time of the last progress of the anti-entropy pass requested from the peer; undefined if none is running. */
  passProgressMs: number | undefined
  /** Topics that the peer has listed so far for the current bucket. */
  readonly named: Set<string>
  /** How far this node's clock is ahead of the peer's, as last reported by the peer; 0 if it never reported. */
  clockAheadMs: number
  complaintAtMs: number
}

/** Maximum buckets compared entry by entry in one anti-entropy pass. The next pass handles the rest. */
const BUCKETS_PER_PASS = 1024
const FRAME_BYTES = 32 * 1024
/** An anti-entropy pass without progress for this long is abandoned when a differing digest arrives, so that another can start. */
const PASS_TIMEOUT_MS = 10_000
/** A peer's report that this node's clock is ahead expires after this many digest intervals. */
const COMPLAINT_DIGESTS = 3

export class RetainedSync {
  readonly stats = {
    /** Anti-entropy passes that this node requested because checksums differed. */
    passes: 0,
    /** Newer entries and missing payloads stored through anti-entropy. */
    repaired: 0,
    /** Malformed or unexpected frames. */
    rejected: 0,
    /** Links closed because a member exceeded a rate limit or did not read what it requested. */
    flooded: 0,
  }
  readonly #transport: PeerTransport
  readonly #replica: RetainedReplica
  readonly #placement: Pick<RetainedPlacement, 'isLarge' | 'handle'>
  readonly #clock: Clock
  readonly #timeline: Pick<Timeline, 'now' | 'downtimeMs'>
  readonly #logger: Logger
  readonly #digestIntervalMs: number
  readonly #peers = new Map<NodeId, Peer>()
  readonly #links = new Map<NodeId, { readonly incarnation: number; readonly features: number }>()
  readonly #listeners: (() => void)[] = []
  #timer: Timer | undefined

  constructor(
    components: {
      transport: PeerTransport
      replica: RetainedReplica
      placement: Pick<RetainedPlacement, 'isLarge' | 'handle'>
      clock: Clock
      timeline: Pick<Timeline, 'now' | 'downtimeMs'>
      logger: Logger
    },
    options: { readonly digestIntervalMs: number },
  ) {
    const { transport } = components
    this.#transport = transport
    this.#replica = components.replica
    this.#placement = components.placement
    this.#clock = components.clock
    this.#timeline = components.timeline
    this.#logger = components.logger
    this.#digestIntervalMs = options.digestIntervalMs
    transport.onFrame('retained', (from, frame) => this.#onFrame(from, frame))
    transport.onDrain((nodeId, channel) => {
      if (channel === 'retained') this.#peers.get(nodeId)?.pump.pump()
    })
    transport.addPeerListener({
      onPeerUp: (peer, features) => this.#onPeerUp(peer, features),
      onPeerDown: peer => this.#onPeerDown(peer),
    })
  }

  start(): void {
    this.#timer = this.#clock.repeat(this.#digestIntervalMs, () => {
      this.#replica.coverage.current()
      if (this.#replica.isShort) return
      for (const [nodeId, { isLinkUp }] of this.#peers) if (isLinkUp) this.#sendDigest(nodeId)
    })
  }

  stop(): void {
    this.#timer?.cancel()
    for (const { pump } of this.#peers.values()) pump.clear()
  }

  /** Replaces the peers (excluding this node). */
  setMembers(members: readonly Member[]): void {
    const wanted = new Map(members.map(member => [member.nodeId, member]))
    for (const [nodeId, peer] of this.#peers) {
      if (wanted.get(nodeId)?.incarnation === peer.incarnation) continue
      peer.pump.clear()
      this.#peers.delete(nodeId)
    }
    for (const { nodeId, incarnation, startedAtMs } of members) {
      if (this.#peers.has(nodeId)) continue
      const pump = new FramePump(this.#transport, nodeId, 'retained')
      const isLinkUp = this.#links.get(nodeId)?.incarnation === incarnation
      const { retainedPassesPerSecondMax: perSecond, retainedPassesBurstMax: burst } = limits
      const passes = new RateLimit(this.#clock, perSecond, burst)
      const asked = new RateLimit(this.#clock, perSecond / 2, burst / 2)
      const fresh = { passes, asked, isAnswering: false, isCompared: false, passProgressMs: undefined }
      const named = new Set<string>()
      this.#peers.set(nodeId, {
        ...{ incarnation, startedAtMs, pump, isLinkUp, named },
        ...{ coverage: new PeerCoverage(this.#replica.coverage), discarded: 0 },
        ...fresh,
        ...{ clockAheadMs: 0, complaintAtMs: 0 },
      })
      if (isLinkUp) this.#sendDigest(nodeId)
    }
    this.#changed()
  }

  /**
   * True if there are no peers, or the retained messages have been compared with at least one peer's over its current link, and with
   * those of every linked peer that knows of deletions which this node may have missed.
   */
  get isSynchronized(): boolean {
    const peers = [...this.#peers.values()]
    if (peers.some(peer => peer.isLinkUp && !peer.isCompared && peer.coverage.knowsBetter)) return false
    return peers.length === 0 || peers.some(({ isCompared }) => isCompared)
  }

  onSynchronizedChanged(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Peers that recently reported this node's clock as too far ahead for them to accept its timestamps. */
  get clockComplaints(): readonly { readonly nodeId: NodeId; readonly aheadMs: number }[] {
    const oldestMs = this.#clock.now() - COMPLAINT_DIGESTS * this.#digestIntervalMs
    return [...this.#peers]
      .filter(([, peer]) => peer.clockAheadMs > 0 && peer.complaintAtMs >= oldestMs)
      .map(([nodeId, { clockAheadMs }]) => ({ nodeId, aheadMs: clockAheadMs }))
  }

  #onPeerUp({ nodeId, incarnation }: PeerAddress, features: number): void {
    this.#links.set(nodeId, { incarnation, features })
    const peer = this.#peers.get(nodeId)
    if (peer?.incarnation !== incarnation) return
    peer.isLinkUp = true
    this.#sendDigest(nodeId)
  }

  #onPeerDown({ nodeId, incarnation }: PeerAddress): void {
    if (this.#links.get(nodeId)?.incarnation === incarnation) this.#links.delete(nodeId)
    const peer = this.#peers.get(nodeId)
    if (peer?.incarnation !== incarnation) return
    peer.isLinkUp = peer.isCompared = peer.isAnswering = false
    peer.passProgressMs = undefined
    peer.pump.clear()
    this.#changed()
  }

  #announcesCoverage(nodeId: NodeId): boolean {
    return ((this.#links.get(nodeId)?.features ?? 0) & peerFeatures.retainedCoverage) !== 0
  }

  /** Returns the frames to send before any frame from which the peer concludes that this node has or lacks an entry. */
  #coverageFrames(nodeId: NodeId): Uint8Array[] {
    if (!this.#announcesCoverage(nodeId)) return []
    return [encodeRetainedFrame({ type: 'coverage', coverage: this.#replica.coverage.current() })]
  }

  #sendWithCoverage(nodeId: NodeId, frame: RetainedFrame): boolean {
    const frames = [...this.#coverageFrames(nodeId), encodeRetainedFrame(frame)]
    return frames.every(bytes => this.#transport.send(nodeId, 'retained', bytes))
  }

  #sendDigest(nodeId: NodeId): void {
    const { checksum, entryCount: count } = this.#replica
    this.#sendWithCoverage(nodeId, { type: 'digest', checksum, count, wallMs: this.#clock.wallNow() })
  }

  #onFrame(from: PeerAddress, bytes: Uint8Array): void {
    const peer = this.#peers.get(from.nodeId)
    if (peer === undefined || peer.incarnation !== from.incarnation) return
    const frame = decodeRetainedFrame(bytes)
    if (frame?.type === 'buckets' && !peer.passes.take(1)) {
      this.#flooded(from.nodeId, 'peer exceeded the rate limit for retained message comparisons')
    } else if (frame === undefined || !this.#handle(from.nodeId, peer, frame, bytes.length)) {
      this.stats.rejected++
      this.#transport.disconnect(from.nodeId, 'malformed retained frame')
    } else if (peer.pump.heldBytes > limits.retainedRequestedBytesMax) {
      this.#flooded(from.nodeId, 'peer did not read the retained messages that it requested')
    }
  }

  #flooded(nodeId: NodeId, reason: string): void {
    this.stats.flooded++
    this.#transport.disconnect(nodeId, reason)
  }

  /** Returns false if the frame is invalid. */
  #handle(nodeId: NodeId, peer: Peer, frame: RetainedFrame, byteCount: number): boolean {
    switch (frame.type) {
      case 'digest':
        this.#onDigest(nodeId, peer, frame.checksum, frame.wallMs)
        return true
      case 'coverage':
        peer.coverage.announced(frame.coverage, this.#clock.wallNow())
        return true
      case 'buckets':
        this.#assumeCoverage(nodeId, peer)
        if (frame.checksums.length !== this.#replica.bucketCount) return false
        // Answer one request at a time. A later pass covers a request that is ignored here.
        if (peer.isAnswering) return true
        peer.isAnswering = true
        peer.pump.add(this.#answerBuckets(nodeId, peer, frame.checksums), byteCount)
        return true
      case 'have':
        return this.#onHave(peer, frame.bucket, frame.isLast, frame.versions)
      case 'want': {
        // The peer may lack these because it deleted them. This node's own pass decides that, and sends those that remain.
        const topics = frame.topics.filter(topic => !this.#isInDoubt(peer, topic))
        peer.pump.add(this.#entries(peer, topics), byteCount)
        return true
      }
      case 'entry':
      case 'large':
        return this.#onEntry(peer, decodeEntry(frame, this.#timeline.now()))
      case 'mark':
        this.#onMark(nodeId, peer, frame.step)
        return true
      case 'clock':
        peer.clockAheadMs = frame.aheadMs
        peer.complaintAtMs = this.#clock.now()
        return true
      default:
        return this.#placement.handle(nodeId, frame)
    }
  }

  #onDigest(nodeId: NodeId, peer: Peer, checksum: number, wallMs: number): void {
    // The digest spent time in transit, so the peer's clock is ahead by at least this much.
    const aheadMs = wallMs - this.#clock.wallNow()
    if (aheadMs > STAMP_AHEAD_MS_MAX) {
      this.#transport.send(nodeId, 'retained', encodeRetainedFrame({ type: 'clock', aheadMs }))
    } else if (aheadMs > -STAMP_AHEAD_MS_MAX) {
      this.#replica.clockConfirmed()
    }
    this.#assumeCoverage(nodeId, peer)
    if (checksum === this.#replica.checksum) {
      peer.coverage.foundEqual()
      this.#setCompared(peer)
      return
    }
    if (this.#replica.isShort && peer.isCompared) return
    const nowMs = this.#clock.now()
    if (peer.passProgressMs !== undefined && nowMs - peer.passProgressMs < PASS_TIMEOUT_MS) return
    this.#beginPass(nodeId, peer)
  }

  /** Substitutes for the COVERAGE frame of a peer that sends none. */
  #assumeCoverage(nodeId: NodeId, { coverage, startedAtMs }: Peer): void {
    if (this.#announcesCoverage(nodeId)) return
    const nowMs = this.#clock.wallNow()
    const forgottenMs = nowMs - this.#replica.tombstoneTtlMs
    coverage.announced(
      assumedCoverage(this.#replica.coverage.current(), { startedAtMs, nowMs, forgottenMs }),
      nowMs,
    )
  }

  #beginPass(nodeId: NodeId, peer: Peer): void {
    peer.passProgressMs = undefined
    if (!peer.asked.take(1)) return // the next digest retries
    const { bucketCount } = this.#replica
    const checksums = Uint32Array.from({ length: bucketCount }, (_, bucket) =>
      this.#replica.checksumOf(bucket),
    )
    if (!this.#sendWithCoverage(nodeId, { type: 'buckets', checksums })) return
    peer.coverage.beginPass()
    peer.passProgressMs = this.#clock.now()
    peer.named.clear()
    this.stats.passes++
  }

  /** Yields this node's versions in the buckets that differ from the requester's. */
  *#answerBuckets(nodeId: NodeId, peer: Peer, theirs: Uint32Array): Iterable<Uint8Array> {
    let compared = 0
    for (let bucket = 0; bucket < theirs.length; bucket++) {
      if (theirs[bucket] === this.#replica.checksumOf(bucket)) continue
      if (compared++ === BUCKETS_PER_PASS) {
        peer.isAnswering = false
        yield encodeRetainedFrame({ type: 'mark', step: STEP_LISTED_SOME })
        return
      }
      let versions: RetainedVersion[] = []
      let byteCount = 0
      for (const topic of this.#replica.topicsOf(bucket)) {
        const entry = this.#replica.entryOf(topic)
        if (entry === undefined) continue
        versions.push({ topic, stamp: entry.stamp })
        byteCount += topic.length * 3 + 18
        if (byteCount < FRAME_BYTES) continue
        yield encodeRetainedFrame({ type: 'have', bucket, isLast: false, versions })
        versions = []
        byteCount = 0
      }
      yield encodeRetainedFrame({ type: 'have', bucket, isLast: true, versions })
    }
    peer.isAnswering = false
    yield* this.#coverageFrames(nodeId)
    yield encodeRetainedFrame({ type: 'mark', step: STEP_LISTED_ALL })
  }

  #onHave(peer: Peer, bucket: number, isLast: boolean, versions: readonly RetainedVersion[]): boolean {
    if (peer.passProgressMs === undefined || bucket >= this.#replica.bucketCount) return false
    peer.passProgressMs = this.#clock.now()
    const wanted: string[] = []
    const newerHere: string[] = []
    for (const { topic, stamp } of versions) {
      peer.named.add(topic)
      const mine = this.#replica.entryOf(topic)?.stamp
      const difference = mine ? compareStamps(stamp, mine) : 1
      if (difference < 0) newerHere.push(topic)
      if (difference <= 0) continue
      wanted.push(topic)
      // The peer may drop its expired tombstone before it is asked for it.
      if (this.#isInDoubt(peer, topic) && !peer.coverage.isDeletedIfUnknownHere(stamp))
        this.#replica.discard(topic)
    }
    if (isLast) {
      for (const topic of this.#replica.topicsOf(bucket)) {
        if (peer.named.has(topic)) continue
        if (this.#isInDoubt(peer, topic)) this.#discard(peer, topic)
        else newerHere.push(topic)
      }
      peer.named.clear()
    }
    if (wanted.length > 0) {
      const frame = encodeRetainedFrame({ type: 'want', topics: wanted })
      peer.pump.add([frame], frame.length)
    }
    if (newerHere.length > 0) peer.pump.add(this.#entries(peer, newerHere), sizeOf(newerHere))
    return true
  }

  /** True if the topic's message was deleted, provided that the peer lacks it. */
  #isInDoubt({ coverage }: Peer, topic: string): boolean {
    const entry = coverage.knowsBetter ? this.#replica.entryOf(topic) : undefined
    return entry !== undefined && !isTombstone(entry) && coverage.isDeletedIfPeerLacks(entry.stamp)
  }

  #discard(peer: Peer, topic: string): void {
    this.#replica.discard(topic)
    peer.discarded++
  }

  #entries(peer: Peer, topics: readonly string[]): Iterable<Uint8Array | undefined> {
    const source = { replica: this.#replica, placement: this.#placement, timeline: this.#timeline }
    return entryFrames(source, topics, () => peer.pump.pump())
  }

  /** Applies the entry of an ENTRY or LARGE frame; returns false if the frame was invalid. */
  #onEntry(peer: Peer, entry: RetainedEntry | undefined): boolean {
    if (entry === undefined) return false
    if (peer.passProgressMs !== undefined) peer.passProgressMs = this.#clock.now()
    const isNew = !isTombstone(entry) && this.#replica.entryOf(entry.topic) === undefined
    if (isNew && peer.coverage.isDeletedIfUnknownHere(entry.stamp)) return true
    if (!this.#replica.apply(entry)) return true
    this.stats.repaired++
    for (const other of this.#peers.values())
      if (other !== peer) other.coverage.storedFromElsewhere(entry.stamp)
    return true
  }

  /** Handles MARK, which ends a pass. The requester answers LISTED_ALL with ARE_YOU_DONE; the peer sends DONE after its queued entries. */
  #onMark(nodeId: NodeId, peer: Peer, step: number): void {
    if (step === STEP_ARE_YOU_DONE) {
      peer.pump.add([encodeRetainedFrame({ type: 'mark', step: STEP_DONE })])
    } else if (step === STEP_LISTED_ALL && peer.passProgressMs !== undefined) {
      peer.pump.add([encodeRetainedFrame({ type: 'mark', step: STEP_ARE_YOU_DONE })])
    } else if (step === STEP_LISTED_SOME) {
      this.#beginPass(nodeId, peer)
    } else if (step === STEP_DONE && peer.passProgressMs !== undefined) {
      peer.passProgressMs = undefined
      this.#logger.debug('retained messages compared', { event: 'retained.compared', peer: nodeId })
      peer.coverage.endPass()
      this.#logDiscarded(nodeId, peer)
      this.#setCompared(peer)
    }
  }

  #logDiscarded(nodeId: NodeId, peer: Peer): void {
    if (peer.discarded === 0) return
    this.#logger.info('discarded retained messages that were deleted while this node was offline', {
      event: 'retained.resyncing',
      peer: nodeId,
      count: peer.discarded,
      awayHours: Math.round(this.#timeline.downtimeMs / 3_600_000),
    })
    peer.discarded = 0
  }

  #setCompared(peer: Peer): void {
    for (const { coverage } of this.#peers.values()) coverage.compare()
    if (peer.isCompared) return
    peer.isCompared = true
    this.#changed()
  }

  #changed(): void {
    for (const listener of this.#listeners) listener()
  }
}

/** Estimates the list's memory in bytes: one pointer per topic, not counting the strings. */
function sizeOf(topics: readonly string[]): number {
  return 8 * topics.length
}

const STEP_LISTED_ALL = 1
const STEP_LISTED_SOME = 2
const STEP_ARE_YOU_DONE = 3
const STEP_DONE = 4
