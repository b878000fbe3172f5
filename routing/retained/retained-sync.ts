/**
 * Anti-entropy for retained messages: keeps this node's set of them equal to the other members' (PROTOCOL 10).
 *
 * Changes normally arrive as forwards or in batches. Anything missed (QoS 0 without a link, a lost batch, an offline or new node) shows
 * in a peer's digest, and the node that notices it runs a `SyncPass`. `PassScheduler` decides when.
 * `RetainedReplica` decides which entry wins, and `PeerCoverage` whether an entry that one side lacks was deleted there.
 * Invariant: a pass sends through a `FramePump`, so the whole data set is never buffered.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { NodeId } from '../../core/ids.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RetainedEntry, RetainedReplica } from '../../core/ports/retained.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { STAMP_AHEAD_MS_MAX, timeOfWallMs, wallMsOf } from '../../core/hybrid-clock.ts'
import { limits } from '../../core/limits.ts'
import type { RetainedStamp } from '../../core/publication.ts'
import { mayBeFrom } from '../../core/retained/retained-origin.ts'
import type { Timeline } from '../../core/timeline.ts'
import { FramePump } from '../wire/frame-pump.ts'
import {
  encodeRetainedFrame,
  markStep,
  type ClockFrame,
  type EncodedEntry,
  type RetainedFrame,
  type SharingFrame,
} from '../wire/retained-frame-codec.ts'
import { BatchReceiver } from './batch-receiver.ts'
import { BatchWatermarks } from './batch-watermarks.ts'
import { decodeEntries } from './entry-frames.ts'
import { PassScheduler } from './pass-scheduler.ts'
import type { PayloadFrame, RetainedPlacement } from './retained-placement.ts'
import type { PassContext } from './sync-pass.ts'
import { isServing, SyncPeer, type Digest } from './sync-peer.ts'

/** Messages stamped at least this long ago have reached every member: the batch interval, plus clock skew and time in transit. */
export const SETTLED_MS = 3000
/** An anti-entropy pass without progress for this long is abandoned when a differing digest arrives, so that another can start. */
const PASS_TIMEOUT_MS = 10_000
/** A peer's report that this node's clock is ahead expires after this many digest intervals. */
const COMPLAINT_DIGESTS = 3

type SyncFrame = Exclude<
  RetainedFrame,
  PayloadFrame | SharingFrame | ClockFrame | { type: 'batch' | 'batchAck' }
>

export interface SyncComponents extends ClockAndLogger {
  readonly transport: PeerTransport
  /** Reports a link once the peer's clock is measured. */
  readonly clockSync: Pick<PeerTransport, 'addPeerListener'>
  readonly replica: RetainedReplica
  readonly placement: Pick<RetainedPlacement, 'isLarge'>
  readonly journal: Pick<SessionJournal, 'isBacklogged' | 'onCommitted'>
  readonly timeline: Pick<Timeline, 'now' | 'downtimeMs'>
}

export class RetainedSync {
  readonly stats = {
    /** Anti-entropy passes that this node requested because checksums differed. */
    passes: 0,
    /** Digests that differed but started no pass, because messages in transit could explain them. */
    postponed: 0,
    /** Newer entries and missing payloads stored through anti-entropy. */
    repaired: 0,
    /** Links closed because a member exceeded a rate limit or did not read what it requested. */
    flooded: 0,
  }
  /** By incarnation, the wall clock time in its latest digest. A member was certainly alive then. */
  readonly lastDigestMs = new Map<number, number>()
  readonly batchReceiver: BatchReceiver
  #isServing = false
  /** True once this node has had all retained messages, which can be some time before it serves. Its coverage grows from then on. */
  wasSynchronized = false
  /** Wall clock time at which a link last went down. */
  #linkLostMs = 0
  readonly #replica: RetainedReplica
  readonly #watermarks: BatchWatermarks
  readonly #context: PassContext & SyncComponents
  readonly #clock: Clock
  readonly #digestIntervalMs: number
  readonly #scheduler: PassScheduler
  readonly #peers = new Map<NodeId, SyncPeer>()
  readonly #links = new Map<NodeId, { readonly incarnation: number; readonly sinceMs: number }>()
  readonly #listeners: (() => void)[] = []
  /** The incarnations of all other members, including those that are not in `#peers`. */
  #incarnations = new Map<NodeId, number>()
  /** True if another member reads a shared index. */
  #isIndexShared = false
  #bypassCount = 0
  #timer: Timer | undefined

  constructor(components: SyncComponents, options: { readonly digestIntervalMs: number }) {
    const { transport, replica, clock, journal } = components
    this.#replica = replica
    this.#clock = clock
    this.#digestIntervalMs = options.digestIntervalMs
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
    this.#scheduler = new PassScheduler(this.#context, this.#peers, this)
    this.batchReceiver = new BatchReceiver(this.#context, this.#watermarks)
    journal.onCommitted(() => {
      if (waiting.length > 0) for (const task of waiting.splice(0)) task()
    })
    transport.onDrain((nodeId, channel) => {
      if (channel === 'retained') this.#peers.get(nodeId)?.pump.pump()
    })
    components.clockSync.addPeerListener({
      onPeerUp: peer => this.#onPeerUp(peer),
      onPeerDown: (peer, silentMs) => this.#onPeerDown(peer, silentMs),
    })
  }

  start(): void {
    this.#timer = this.#clock.repeat(this.#digestIntervalMs, () => {
      this.#bypassMissingLinks()
      this.#watermarks.update()
      this.#keepRecentChanges()
      this.#replica.coverage.current()
      this.#scheduler.beginDue()
      if (this.#replica.limits.isShort) return
      for (const peer of this.#peers.values()) if (peer.isLinkUp) this.#sendDigest(peer)
    })
  }

  /** Call when this node begins to serve. Its coverage must begin before the first message, or a later deletion could be undone. */
  serve(): void {
    this.#isServing = this.wasSynchronized = true
    this.#replica.coverage.current()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#incarnations.clear() // further frames are ignored
    for (const peer of this.#peers.values()) peer.reset()
  }

  /** Replaces the peers (excluding this node). It compares with `members`, and accepts other frames from `all`. */
  setMembers(members: readonly Member[], all = members): void {
    this.#incarnations = new Map(all.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
    this.#isIndexShared = all.some(({ retainedRole }) => retainedRole !== undefined)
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
    this.#watermarks.setMembers(members, all)
    for (const member of members) {
      const { nodeId, incarnation } = member
      if (this.#peers.has(nodeId)) continue
      const pump = new FramePump(this.#context.transport, nodeId, 'retained')
      const peer = new SyncPeer(this.#context, member, pump)
      peer.isLinkUp = this.#links.get(nodeId)?.incarnation === incarnation
      this.#peers.set(nodeId, peer)
      if (peer.isLinkUp) this.#sendDigest(peer)
    }
    this.#keepRecentChanges()
    this.#scheduler.beginDue()
    this.#changed()
  }

  /**
   * True if there are no peers, or the retained messages have been compared with at least one peer's over its current link, and with
   * those of every linked peer that knows of deletions which this node may have missed. A joining peer, which may be as incomplete as this
   * node, counts only if no linked peer serves clients.
   */
  get isSynchronized(): boolean {
    // A promoted replica compares nothing.
    const peers = [...this.#peers.values()].filter(({ member }) => member.promotedReplica === undefined)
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

  /** True if this node compares its messages with some of these members, and none of those has caught up; see `SyncPeer.hasCaughtUp`. */
  isAheadOf(nodeIds: readonly NodeId[]): boolean {
    const peers = nodeIds.flatMap(nodeId => this.#peers.get(nodeId) ?? [])
    return peers.length > 0 && !peers.some(({ hasCaughtUp }) => hasCaughtUp)
  }

  agreedUntilMs(nodeId: NodeId): number {
    return this.#peers.get(nodeId)?.agreedUntilMs ?? 0
  }

  /**
   * True if this node has had the message or a later write, because it agrees with the peer that stamped it. The link must be older than
   * the message: a peer that was cut off may have discarded its own message, of which the forward is then the last copy.
   */
  hasHad({ time, origin }: RetainedStamp): boolean {
    const stampMs = wallMsOf(time)
    return [...this.#links].some(
      ([nodeId, { incarnation, sinceMs }]) =>
        mayBeFrom(origin, incarnation) && sinceMs < stampMs && stampMs < this.agreedUntilMs(nodeId),
    )
  }

  /** The earliest `agreedUntilMs` of the linked peers; 0 if there is none, unless this node is the only member. */
  get allAgreedUntilMs(): number {
    if (this.#incarnations.size === 0) return this.#clock.wallNow()
    const times = [...this.#peers.values()].filter(peer => peer.isLinkUp).map(peer => peer.agreedUntilMs)
    return times.length === 0 ? 0 : Math.min(...times)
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
    this.#links.set(nodeId, { incarnation, sinceMs: this.#clock.wallNow() })
    const peer = this.#peers.get(nodeId)
    if (peer?.member.incarnation !== incarnation) return
    peer.isLinkUp = true
    this.#sendDigest(peer)
  }

  #onPeerDown({ nodeId, incarnation }: PeerAddress, silentMs: number): void {
    if (this.#links.get(nodeId)?.incarnation === incarnation) this.#links.delete(nodeId)
    this.#linkLostMs = this.#clock.wallNow()
    // After `stop`, the journal may be closed.
    if (this.#timer !== undefined) this.#watermarks.linkDown({ nodeId, incarnation }, silentMs)
    for (const other of this.#peers.values()) {
      other.loss.failed(incarnation, this.#clock.wallNow())
      other.wasEqual = false
    }
    const peer = this.#peers.get(nodeId)
    if (peer?.member.incarnation !== incarnation) return
    peer.reset()
    this.#scheduler.beginDue()
    this.#changed()
  }

  /** The messages of an unlinked member still reach its other peers, so it is enough to compare with those in turn. */
  #bypassMissingLinks(): void {
    const [, missing] = [...this.#incarnations].find(([nodeId]) => !this.#links.has(nodeId)) ?? []
    if (missing === undefined) return
    const linked = [...this.#peers.values()].filter(isServing)
    linked[this.#bypassCount++ % linked.length]?.loss.failed(missing, this.#clock.wallNow(), true)
  }

  /** Keeps the changes that settled checksums may have to exclude until the next call. A single node keeps none. */
  #keepRecentChanges(): void {
    const nowMs = this.#clock.wallNow()
    const untilMs = this.#peers.size === 0 ? 0 : nowMs + 2 * this.#digestIntervalMs + SETTLED_MS
    // A reader brings the checksums of a source that stopped responding several seconds ago.
    const keptMs = (this.#isIndexShared ? 4 : 2) * SETTLED_MS
    this.#replica.checksums.keepChanges(Math.floor((nowMs - keptMs) / 1000), Math.ceil(untilMs / 1000))
  }

  #sendDigest(peer: SyncPeer): void {
    const { checksum, checksums, entryCount: count } = this.#replica
    const wallMs = this.#clock.wallNow()
    const second = Math.floor((wallMs - SETTLED_MS) / 1000)
    const settled = { second, checksum: checksums.before(second) }
    const digest = encodeRetainedFrame({ type: 'digest', checksum, count, wallMs, settled })
    for (const frame of [...peer.coverageFrames(), digest])
      if (!this.#context.transport.send(peer.member.nodeId, 'retained', frame)) return
  }

  isMember({ nodeId, incarnation }: PeerAddress): boolean {
    return this.#incarnations.get(nodeId) === incarnation
  }

  /** Returns false if the frame is invalid. */
  handle(from: NodeId, frame: SyncFrame, byteCount: number): boolean {
    const peer = this.#peers.get(from)
    // The sender has not learned yet that one of the two keeps no index.
    if (peer === undefined) return true
    peer.received(frame)
    if (frame.type === 'compare' && !peer.passes.take(1)) {
      this.#flooded(from, 'peer exceeded the rate limit for retained message comparisons')
      return true
    }
    if (!this.#apply(from, peer, frame, byteCount)) return false
    if (peer.pump.heldBytes > limits.retainedRequestedBytesMax)
      this.#flooded(from, 'peer did not read the retained messages that it requested')
    return true
  }

  #flooded(nodeId: NodeId, reason: string): void {
    this.stats.flooded++
    this.#context.transport.disconnect(nodeId, reason)
  }

  #apply(nodeId: NodeId, peer: SyncPeer, frame: SyncFrame, byteCount: number): boolean {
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
        peer.pass.onHave(frame.versions)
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
        const response = peer.responseTo(frame)
        if (response !== undefined) peer.pump.add(response, byteCount)
        return response !== undefined
      }
    }
  }

  #onDigest(nodeId: NodeId, peer: SyncPeer, digest: Digest): void {
    const { checksum, wallMs, count } = digest
    this.lastDigestMs.set(peer.member.incarnation, wallMs)
    evictOldest(this.lastDigestMs, limits.digestTimesMax)
    // The digest spent time in transit, so the peer's clock is ahead by at least this much.
    const aheadMs = wallMs - this.#clock.wallNow()
    if (aheadMs > STAMP_AHEAD_MS_MAX) {
      this.#context.transport.send(nodeId, 'retained', encodeRetainedFrame({ type: 'clock', aheadMs }))
    } else if (aheadMs > -STAMP_AHEAD_MS_MAX) {
      this.#replica.clockConfirmed()
      this.#replica.hybridClock.follow(timeOfWallMs(wallMs))
    }
    peer.entryCount = count
    peer.differing = undefined
    const isEqual = checksum === this.#replica.checksum
    peer.wasEqual ||= isEqual
    const second = this.#scheduler.settledSecond(peer, digest)
    if (isEqual || this.#scheduler.agreesBefore(second, digest)) {
      peer.coverage.foundEqual(isEqual ? Infinity : second * 1000 - 1)
      peer.agreedUntilMs = isEqual ? Math.min(wallMs, this.#clock.wallNow()) : second * 1000
      this.#setCompared(peer, isEqual ? wallMs : second * 1000)
    } else if (!this.#replica.limits.isShort || !peer.isCompared) {
      if (second === 0 || digest.settled === undefined) peer.loss.differed(this.#replica.checksum, checksum)
      else peer.loss.differed(this.#replica.checksums.before(second), digest.settled.checksum)
      // A joining peer fetches what it lacks from one member. Passes by the others would send it the same entries.
      const isCatchingUp = this.#isServing && peer.member.state === 'joining' && peer.isLarge
      if (!isCatchingUp && !peer.hasRunningPass(PASS_TIMEOUT_MS)) peer.differing = digest
      this.#scheduler.beginDue()
    }
  }

  /** Applies the entries of an ENTRY, LARGE or PAGE frame and returns them; undefined if one is invalid. */
  #repair(peer: SyncPeer, encoded: readonly EncodedEntry[]): readonly RetainedEntry[] | undefined {
    const entries = decodeEntries(encoded, this.#context.timeline.now())
    for (const entry of entries ?? []) {
      if (peer.refuseIfDeleted(entry) || !this.#replica.applyUnrouted(entry)) continue
      this.stats.repaired++
      this.stored(entry.stamp, peer)
    }
    return entries
  }

  /** Call after storing a message that can be old. It is from a reader, unless `sender` is given. */
  stored(stamp: RetainedStamp, sender?: SyncPeer): void {
    for (const peer of this.#peers.values()) if (peer !== sender) peer.coverage.storedFromElsewhere(stamp)
  }

  /** Handles MARK, which ends a pass. The requester sends `areYouDone`, and the peer responds with `done` after its queued entries. */
  #onMark(nodeId: NodeId, peer: SyncPeer, step: number): void {
    const { pass, pump } = peer
    if (step === markStep.areYouDone) {
      pump.add(this.#endResponse(peer, peer.requestedUntilMs))
    } else if (step === markStep.done && pass?.isEnding === true) {
      peer.pass = undefined
      this.#context.logger.debug('retained messages compared', { event: 'retained.compared', peer: nodeId })
      peer.coverage.endPass()
      this.#logDiscarded(nodeId, peer)
      const wasSynchronized = this.isSynchronized
      this.#setCompared(peer, pass.untilMs)
      // The other peers' digests differed because this node was behind. Their next ones show whether a difference remains.
      if (!wasSynchronized && this.isSynchronized)
        for (const other of this.#peers.values()) other.differing = undefined
      this.#scheduler.beginDue()
    }
  }

  /** Runs after the entries that the peer wanted have been sent. Its own newer entries have arrived, so this node needs no pass with it. */
  *#endResponse(peer: SyncPeer, untilMs: number): Iterable<Uint8Array> {
    this.#recordRepair(peer, untilMs)
    yield* peer.coverageFrames()
    yield encodeRetainedFrame({ type: 'mark', step: markStep.done })
  }

  #logDiscarded(nodeId: NodeId, peer: SyncPeer): void {
    if (peer.discarded === 0) return
    this.#context.logger.info('discarded retained messages that were deleted while this node was offline', {
      event: 'retained.resyncing',
      peer: nodeId,
      count: peer.discarded,
      awayHours: Math.round(this.#context.timeline.downtimeMs / 3_600_000),
    })
    peer.discarded = 0
  }

  /** Records that this node has the peer's messages that are stamped before `untilMs`. */
  #recordRepair({ member, loss }: SyncPeer, untilMs: number): void {
    this.#watermarks.compared(member, untilMs)
    loss.compared(untilMs)
    for (const other of this.#peers.values()) other.loss.recovered(member.incarnation, untilMs)
  }

  #setCompared(peer: SyncPeer, untilMs: number): void {
    this.#recordRepair(peer, untilMs)
    const own = this.#replica.coverage.current()
    for (const { coverage } of this.#peers.values()) coverage.compare(own)
    if (peer.isCompared) return
    peer.isCompared = true
    this.#changed()
  }

  /**
   * A joining node already receives the changes of the serving members. Its coverage must include them: if such a member failed before its
   * next digest, this node could not prove that it has had those messages, and the member's return would undo their deletion.
   */
  #beginCoverage(): void {
    const linkedMs = [...this.#peers.values()]
      .filter(({ member }) => member.state !== 'joining')
      .map(({ member, isLinkUp }) => (isLinkUp ? this.#links.get(member.nodeId)?.sinceMs : undefined))
    if (!linkedMs.every(sinceMs => sinceMs !== undefined)) return
    this.wasSynchronized = true
    const fromMs = linkedMs.length === 0 ? this.#clock.wallNow() : Math.max(this.#linkLostMs, ...linkedMs)
    this.#replica.coverage.beginAt(fromMs)
  }

  #changed(): void {
    if (!this.wasSynchronized && this.isSynchronized) this.#beginCoverage()
    for (const listener of this.#listeners) listener()
  }
}
