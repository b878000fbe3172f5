/**
 * Anti-entropy for retained messages: keeps this node's set of them equal to the other members' (PROTOCOL 10).
 *
 * Changes normally arrive as forwards or in batches. Anything missed (QoS 0 without a link, a lost batch, an offline or new node) shows
 * in a peer's digest, and the node that notices it runs a `SyncPass`. This class receives all frames of the "retained" channel.
 * `RetainedReplica` decides which entry wins, and `PeerCoverage` whether an entry that one side lacks was deleted there.
 * Invariant: a pass sends through a `FramePump`, so the whole data set is never buffered.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RetainedEntry, RetainedReplica } from '../../core/ports/retained.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { STAMP_AHEAD_MS_MAX, timeOfWallMs } from '../../core/hybrid-clock.ts'
import { limits } from '../../core/limits.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import { isTombstone } from '../../core/retained/retained-entry.ts'
import type { Timeline } from '../../core/timeline.ts'
import { FramePump } from '../wire/frame-pump.ts'
import {
  decodeRetainedFrame,
  encodeRetainedFrame,
  isSharingFrame,
  markStep,
  type EncodedEntry,
  type RetainedFrame,
  type SharingFrame,
} from '../wire/retained-frame-codec.ts'
import { BatchReceiver } from './batch-receiver.ts'
import type { BatchSender } from './batch-sender.ts'
import { BatchWatermarks } from './batch-watermarks.ts'
import { decodeEntries } from './entry-frames.ts'
import { assumedCoverage } from './peer-coverage.ts'
import { isPayloadFrame, type RetainedPlacement } from './retained-placement.ts'
import { SyncPass, type PassContext } from './sync-pass.ts'
import { isServing, SyncPeer, type Digest } from './sync-peer.ts'

/** Messages stamped at least this long ago have reached every member: the batch interval, plus clock skew and time in transit. */
export const SETTLED_MS = 3000
/** A pass without progress for this long no longer keeps others from starting. */
const PASS_STALLED_MS = 3000
/** An anti-entropy pass without progress for this long is abandoned when a differing digest arrives, so that another can start. */
const PASS_TIMEOUT_MS = 10_000
/** A peer's report that this node's clock is ahead expires after this many digest intervals. */
const COMPLAINT_DIGESTS = 3
/** Messages in transit can hide a loss, so a node runs one pass per interval without `LossEvidence`. */
const UNEXPLAINED_PASS_INTERVAL_S = 60
const UNEXPLAINED_PASS_BURST = 3

export class RetainedSync {
  readonly stats = {
    /** Anti-entropy passes that this node requested because checksums differed. */
    passes: 0,
    /** Digests that differed but started no pass, because messages in transit could explain them. */
    postponed: 0,
    /** Newer entries and missing payloads stored through anti-entropy. */
    repaired: 0,
    /** Malformed or unexpected frames. */
    rejected: 0,
    /** Links closed because a member exceeded a rate limit or did not read what it requested. */
    flooded: 0,
  }
  sharing: { readonly isShared: boolean; handle(from: NodeId, frame: SharingFrame): boolean } | undefined
  /** By incarnation, the wall clock time in its latest digest. A member was certainly alive then. */
  readonly lastDigestMs = new Map<number, number>()
  #isServing = false
  readonly #transport: PeerTransport
  readonly #replica: RetainedReplica
  readonly #placement: Pick<RetainedPlacement, 'isLarge' | 'handle'>
  readonly #batches: Pick<BatchSender, 'acknowledged'>
  readonly #batchReceiver: BatchReceiver
  readonly #watermarks: BatchWatermarks
  readonly #context: PassContext
  readonly #clock: Clock
  readonly #timeline: Pick<Timeline, 'now' | 'downtimeMs'>
  readonly #logger: Logger
  readonly #digestIntervalMs: number
  readonly #unexplainedPasses: RateLimit
  readonly #peers = new Map<NodeId, SyncPeer>()
  readonly #links = new Map<NodeId, { readonly incarnation: number }>()
  readonly #listeners: (() => void)[] = []
  /** The incarnations of all other members, including those that are not in `#peers`. */
  #incarnations = new Map<NodeId, number>()
  #bypassCount = 0
  #timer: Timer | undefined

  constructor(
    components: {
      transport: PeerTransport
      replica: RetainedReplica
      placement: Pick<RetainedPlacement, 'isLarge' | 'handle'>
      batches: Pick<BatchSender, 'acknowledged'>
      journal: Pick<SessionJournal, 'isBacklogged' | 'onCommitted'>
      clock: Clock
      timeline: Pick<Timeline, 'now' | 'downtimeMs'>
      logger: Logger
    },
    options: { readonly digestIntervalMs: number },
  ) {
    const { transport, replica, clock, journal } = components
    this.#transport = transport
    this.#replica = replica
    this.#placement = components.placement
    this.#clock = clock
    this.#timeline = components.timeline
    this.#logger = components.logger
    this.#digestIntervalMs = options.digestIntervalMs
    this.#unexplainedPasses = new RateLimit(clock, 1 / UNEXPLAINED_PASS_INTERVAL_S, UNEXPLAINED_PASS_BURST)
    this.#batches = components.batches
    this.#watermarks = new BatchWatermarks(
      replica.coverage,
      clock,
      2 * (SETTLED_MS + options.digestIntervalMs),
    )
    const waiting: (() => void)[] = []
    this.#context = {
      ...components,
      bulk: { after: '', count: 0 },
      whenWritable: task => (journal.isBacklogged ? waiting.push(task) : task()),
    }
    this.#batchReceiver = new BatchReceiver(this.#context, transport, this.#watermarks)
    journal.onCommitted(() => {
      if (waiting.length > 0) for (const task of waiting.splice(0)) task()
    })
    transport.onFrame('retained', (from, frame) => this.#onFrame(from, frame))
    transport.onDrain((nodeId, channel) => {
      if (channel === 'retained') this.#peers.get(nodeId)?.pump.pump()
    })
    transport.addPeerListener({
      onPeerUp: peer => this.#onPeerUp(peer),
      onPeerDown: peer => this.#onPeerDown(peer),
    })
  }

  start(): void {
    this.#timer = this.#clock.repeat(this.#digestIntervalMs, () => {
      this.#bypassMissingLinks()
      this.#watermarks.update()
      this.#keepRecentChanges()
      this.#replica.coverage.current()
      this.#beginPasses()
      if (this.#replica.isShort) return
      for (const [nodeId, { isLinkUp }] of this.#peers) if (isLinkUp) this.#sendDigest(nodeId)
    })
  }

  /** Call when this node begins to serve. Its coverage must begin before the first message, or a later deletion could be undone. */
  serve(): void {
    this.#isServing = true
    this.#replica.coverage.current()
  }

  stop(): void {
    this.#timer?.cancel()
    for (const peer of this.#peers.values()) peer.reset()
  }

  /** Replaces the peers (excluding this node). It compares with `members`, and accepts other frames from `all`. */
  setMembers(members: readonly Member[], all = members): void {
    this.#incarnations = new Map(all.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
    const wanted = new Map(members.map(member => [member.nodeId, member]))
    for (const [nodeId, peer] of this.#peers) {
      const member = wanted.get(nodeId)
      if (member?.incarnation === peer.member.incarnation) {
        peer.member = member
        continue
      }
      peer.reset()
      this.#peers.delete(nodeId)
    }
    this.#watermarks.setMembers(members)
    for (const member of members) {
      const { nodeId, incarnation } = member
      if (this.#peers.has(nodeId)) continue
      const pump = new FramePump(this.#transport, nodeId, 'retained')
      const peer = new SyncPeer(this.#context, member, pump)
      peer.isLinkUp = this.#links.get(nodeId)?.incarnation === incarnation
      this.#peers.set(nodeId, peer)
      if (peer.isLinkUp) this.#sendDigest(nodeId)
    }
    this.#keepRecentChanges()
    this.#beginPasses()
    this.#changed()
  }

  /**
   * True if there are no peers, or the retained messages have been compared with at least one peer's over its current link, and with
   * those of every linked peer that knows of deletions which this node may have missed. A joining peer, which may be as incomplete as this
   * node, counts only if no linked peer serves clients.
   */
  get isSynchronized(): boolean {
    const peers = [...this.#peers.values()]
    if (peers.some(peer => peer.isLinkUp && !peer.isCompared && peer.coverage.knowsBetter)) return false
    const sources = peers.some(isServing) ? peers.filter(isServing) : peers
    return peers.length === 0 || sources.some(({ isCompared }) => isCompared)
  }

  /** Describes the progress of the first comparison with a peer, for operators; undefined if none is running. */
  get progress(): string | undefined {
    for (const [nodeId, { pass, isCompared }] of this.#peers)
      if (pass !== undefined && !isCompared)
        return `catching up on retained messages from ${nodeId}: ${pass.progress}`
    return undefined
  }

  agreedUntilMs(nodeId: NodeId): number {
    return this.#peers.get(nodeId)?.agreedUntilMs ?? 0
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

  #onPeerUp({ nodeId, incarnation }: PeerAddress): void {
    this.#links.set(nodeId, { incarnation })
    const peer = this.#peers.get(nodeId)
    if (peer?.member.incarnation !== incarnation) return
    peer.isLinkUp = true
    this.#sendDigest(nodeId)
  }

  #onPeerDown({ nodeId, incarnation }: PeerAddress): void {
    if (this.#links.get(nodeId)?.incarnation === incarnation) this.#links.delete(nodeId)
    this.#watermarks.linkDown(nodeId)
    for (const { loss } of this.#peers.values()) loss.failed(this.#clock.wallNow())
    const peer = this.#peers.get(nodeId)
    if (peer?.member.incarnation !== incarnation) return
    peer.reset()
    this.#beginPasses()
    this.#changed()
  }

  /** The messages of an unlinked member still reach its other peers, so it is enough to compare with those in turn. */
  #bypassMissingLinks(): void {
    if ([...this.#incarnations.keys()].every(nodeId => this.#links.has(nodeId))) return
    const linked = [...this.#peers.values()].filter(isServing)
    linked[this.#bypassCount++ % linked.length]?.loss.failed(this.#clock.wallNow())
  }

  /** Keeps the changes that settled checksums may have to exclude until the next call. A single node keeps none. */
  #keepRecentChanges(): void {
    const nowMs = this.#clock.wallNow()
    const untilMs = this.#peers.size === 0 ? 0 : nowMs + 2 * this.#digestIntervalMs + SETTLED_MS
    // A reader brings the checksums of a source that stopped responding several seconds ago.
    const keptMs = (this.sharing?.isShared === true ? 4 : 2) * SETTLED_MS
    this.#replica.checksums.keepChanges(Math.floor((nowMs - keptMs) / 1000), Math.ceil(untilMs / 1000))
  }

  /** Yields the frames to send before any frame from which the peer concludes that this node has or lacks an entry. */
  *#coverageFrames(nodeId: NodeId): Iterable<Uint8Array> {
    if (this.#transport.capabilities.supports(nodeId, 'retainedCoverage'))
      yield encodeRetainedFrame({ type: 'coverage', coverage: this.#replica.coverage.current() })
  }

  #sendDigest(nodeId: NodeId): void {
    const { checksum, checksums, entryCount: count } = this.#replica
    const wallMs = this.#clock.wallNow()
    const second = Math.floor((wallMs - SETTLED_MS) / 1000)
    const settled = this.#transport.capabilities.supports(nodeId, 'retainedBatches')
      ? { second, checksum: checksums.before(second) }
      : undefined
    const digest = encodeRetainedFrame({ type: 'digest', checksum, count, wallMs, settled })
    for (const frame of [...this.#coverageFrames(nodeId), digest])
      if (!this.#transport.send(nodeId, 'retained', frame)) return
  }

  #onFrame(from: PeerAddress, bytes: Uint8Array): void {
    const peer = this.#peers.get(from.nodeId)
    if (this.#incarnations.get(from.nodeId) !== from.incarnation) return
    const frame = decodeRetainedFrame(bytes)
    if (frame !== undefined) peer?.received(frame)
    if ((frame?.type === 'buckets' || frame?.type === 'compare') && peer?.passes.take(1) === false) {
      this.#flooded(from.nodeId, 'peer exceeded the rate limit for retained message comparisons')
    } else if (frame === undefined || !this.#handle(from.nodeId, peer, frame, bytes.length)) {
      this.stats.rejected++
      this.#transport.disconnect(from.nodeId, 'malformed retained frame')
    } else if (peer !== undefined && peer.pump.heldBytes > limits.retainedRequestedBytesMax) {
      this.#flooded(from.nodeId, 'peer did not read the retained messages that it requested')
    }
  }

  #flooded(nodeId: NodeId, reason: string): void {
    this.stats.flooded++
    this.#transport.disconnect(nodeId, reason)
  }

  /** Returns false if the frame is invalid. */
  #handle(nodeId: NodeId, peer: SyncPeer | undefined, frame: RetainedFrame, byteCount: number): boolean {
    if (frame.type === 'batch') return this.#batchReceiver.receive(nodeId, frame)
    if (frame.type === 'batchAck') return this.#batches.acknowledged(nodeId, frame.time)
    if (isPayloadFrame(frame)) return this.#placement.handle(nodeId, frame)
    if (isSharingFrame(frame)) return this.sharing?.handle(nodeId, frame) === true
    // The sender has not learned yet that one of the two keeps no index.
    if (peer === undefined) return true
    switch (frame.type) {
      case 'digest':
        this.#onDigest(nodeId, peer, frame)
        return true
      case 'coverage':
        peer.coverage.announced(frame.coverage, this.#clock.wallNow())
        return true
      case 'checksums':
        if (frame.checksums.length !== this.#replica.bucketCount) return false
        peer.pass?.onChecksums(frame.pass, frame.checksums)
        return true
      case 'have':
        if (peer.pass === undefined || frame.bucket >= this.#replica.bucketCount) return false
        peer.pass.onHave(frame.bucket, frame.isLast, frame.versions)
        return true
      case 'rest':
        return peer.pass?.onRest(frame.bucket, frame.checksum) === true
      case 'page': {
        const entries = this.#repair(peer, frame.entries)
        if (entries !== undefined) peer.pass?.onPage(frame.pass, entries)
        return entries !== undefined
      }
      case 'entry':
      case 'large':
        return this.#repair(peer, [frame]) !== undefined
      case 'mark':
        this.#onMark(nodeId, peer, frame.step)
        return true
      case 'clock':
        peer.clockAheadMs = frame.aheadMs
        peer.complaintAtMs = this.#clock.now()
        return true
      default: {
        if (frame.type === 'buckets') this.#assumeCoverage(nodeId, peer)
        const response = peer.responseTo(frame, this.#coverageFrames(nodeId))
        if (response !== undefined) peer.pump.add(response, byteCount)
        return response !== undefined
      }
    }
  }

  #onDigest(nodeId: NodeId, peer: SyncPeer, digest: Digest): void {
    const { checksum, wallMs, count } = digest
    this.lastDigestMs.set(peer.member.incarnation, wallMs)
    evictOldest(this.lastDigestMs, limits.seenIncarnationsMax)
    // The digest spent time in transit, so the peer's clock is ahead by at least this much.
    const aheadMs = wallMs - this.#clock.wallNow()
    if (aheadMs > STAMP_AHEAD_MS_MAX) {
      this.#transport.send(nodeId, 'retained', encodeRetainedFrame({ type: 'clock', aheadMs }))
    } else if (aheadMs > -STAMP_AHEAD_MS_MAX) {
      this.#replica.clockConfirmed()
      this.#replica.hybridClock.follow(timeOfWallMs(wallMs))
    }
    this.#assumeCoverage(nodeId, peer)
    peer.entryCount = count
    peer.differing = undefined
    const isEqual = checksum === this.#replica.checksum
    const second = this.#settledSecond(peer, digest)
    if (isEqual || this.#agreesBefore(second, digest)) {
      peer.coverage.foundEqual(isEqual ? Infinity : second * 1000 - 1)
      peer.agreedUntilMs = isEqual ? Math.min(wallMs, this.#clock.wallNow()) : second * 1000
      this.#setCompared(peer, isEqual ? wallMs : second * 1000)
    } else if (!this.#replica.isShort || !peer.isCompared) {
      if (second === 0 || digest.settled === undefined) peer.loss.differed(this.#replica.checksum, checksum)
      else peer.loss.differed(this.#replica.checksums.before(second), digest.settled.checksum)
      // A joining peer fetches what it lacks from one member. Passes by the others would send it the same entries.
      const isCatchingUp = this.#isServing && peer.member.state === 'joining' && peer.isLarge
      if (!isCatchingUp && !peer.hasRunningPass(PASS_TIMEOUT_MS)) peer.differing = digest
      this.#beginPasses()
    }
  }

  /** Returns the second as of which to compare with the peer, or 0 if this node may also have missed the latest changes. */
  #settledSecond(peer: SyncPeer, { settled }: Digest): number {
    const isCurrent = peer.isCompared || (peer.isLarge && this.isSynchronized)
    return isCurrent && settled !== undefined && this.#replica.checksums.hasChangesOf(settled.second)
      ? settled.second
      : 0
  }

  #agreesBefore(second: number, { settled }: Digest): boolean {
    return second > 0 && settled?.checksum === this.#replica.checksums.before(second)
  }

  /** Begins passes with the peers whose digests differed, oldest digest first, unless they have to wait. */
  #beginPasses(): void {
    const peers = [...this.#peers.values()]
    const due = peers.flatMap(peer =>
      peer.differing === undefined ? [] : [{ peer, digest: peer.differing }],
    )
    for (const { peer, digest } of due.sort((a, b) => a.digest.wallMs - b.digest.wallMs)) {
      if (peer.isLarge && this.#mustWait(peer, peers)) continue
      peer.differing = undefined
      const second = this.#settledSecond(peer, digest)
      // A pass with another peer may have removed the difference.
      if (this.#agreesBefore(second, digest)) continue
      if (peer.needsPass || this.#unexplainedPasses.take(1)) this.#beginPass(peer, second)
      else this.stats.postponed++
    }
  }

  #mustWait(peer: SyncPeer, peers: readonly SyncPeer[]): boolean {
    if (peer.member.state === 'joining' && !peer.coverage.knowsBetter && peers.some(isServing)) return true
    // Under constant updates, a pass with a member of an older release may never end.
    const canNarrow = ({ member }: SyncPeer): boolean =>
      this.#transport.capabilities.supports(member.nodeId, 'retainedBatches')
    return peers.some(
      other => other.hasRunningPass(PASS_STALLED_MS) && (canNarrow(other) || !canNarrow(peer)),
    )
  }

  /** Substitutes for the COVERAGE frame of a peer that sends none. */
  #assumeCoverage(nodeId: NodeId, { coverage, member: { startedAtMs } }: SyncPeer): void {
    if (this.#transport.capabilities.supports(nodeId, 'retainedCoverage')) return
    const nowMs = this.#clock.wallNow()
    const forgottenMs = nowMs - this.#replica.tombstoneTtlMs
    coverage.announced(
      assumedCoverage(this.#replica.coverage.current(), { startedAtMs, nowMs, forgottenMs }),
      nowMs,
    )
  }

  #beginPass(peer: SyncPeer, second: number): void {
    if (!peer.asked.take(1)) return // a later digest retries
    const { nodeId } = peer.member
    peer.pass?.cancel()
    peer.pass = new SyncPass(this.#context, peer, ++this.stats.passes, second)
    peer.coverage.beginPass(second === 0 ? Infinity : peer.pass.untilMs - 1)
    peer.pump.add(this.#coverageFrames(nodeId))
    peer.pass.begin(this.#transport.capabilities.supports(nodeId, 'retainedBatches'))
  }

  /** Applies the entries of an ENTRY, LARGE or PAGE frame and returns them; undefined if one is invalid. */
  #repair(peer: SyncPeer, encoded: readonly EncodedEntry[]): readonly RetainedEntry[] | undefined {
    const entries = decodeEntries(encoded, this.#timeline.now())
    for (const entry of entries ?? []) {
      const mayBeDeleted = !isTombstone(entry) && peer.coverage.isDeletedIfUnknownHere(entry.stamp)
      if (mayBeDeleted && this.#replica.entryOf(entry.topic) === undefined) continue
      if (!this.#replica.applyUnrouted(entry)) continue
      this.stats.repaired++
      for (const other of this.#peers.values())
        if (other !== peer) other.coverage.storedFromElsewhere(entry.stamp)
    }
    return entries
  }

  /** Handles MARK, which ends a pass. The requester sends `areYouDone`, and the peer responds with `done` after its queued entries. */
  #onMark(nodeId: NodeId, peer: SyncPeer, step: number): void {
    const { pass, pump } = peer
    if (step === markStep.areYouDone) {
      pump.add(this.#coverageFrames(nodeId))
      pump.add([encodeRetainedFrame({ type: 'mark', step: markStep.done })])
    } else if (step === markStep.listedAll) {
      pass?.end()
    } else if (step === markStep.listedSome) {
      this.#beginPass(peer, 0)
    } else if (step === markStep.done && pass?.isEnding === true) {
      peer.pass = undefined
      this.#logger.debug('retained messages compared', { event: 'retained.compared', peer: nodeId })
      peer.coverage.endPass()
      this.#logDiscarded(nodeId, peer)
      const wasSynchronized = this.isSynchronized
      this.#setCompared(peer, pass.untilMs)
      // The other peers' digests differed because this node was behind. Their next ones show whether a difference remains.
      if (!wasSynchronized && this.isSynchronized)
        for (const other of this.#peers.values()) other.differing = undefined
      this.#beginPasses()
    }
  }

  #logDiscarded(nodeId: NodeId, peer: SyncPeer): void {
    if (peer.discarded === 0) return
    this.#logger.info('discarded retained messages that were deleted while this node was offline', {
      event: 'retained.resyncing',
      peer: nodeId,
      count: peer.discarded,
      awayHours: Math.round(this.#timeline.downtimeMs / 3_600_000),
    })
    peer.discarded = 0
  }

  #setCompared(peer: SyncPeer, untilMs: number): void {
    this.#watermarks.compared(peer.member.nodeId, untilMs)
    peer.loss.compared(untilMs)
    const own = this.#replica.coverage.current()
    for (const { coverage } of this.#peers.values()) coverage.compare(own)
    if (peer.isCompared) return
    peer.isCompared = true
    this.#changed()
  }

  #changed(): void {
    for (const listener of this.#listeners) listener()
  }
}
