/**
 * Decides which members get a retained message at once, and sends it to the others in batches (PROTOCOL 10.7).
 *
 * Batches to a member form a *stream*, which is open while this node's clients publish retained messages frequently. Invariant: a message
 * is deferred only while the member knows that the stream is open, and its stamp is later than the time in the stream's last batch. The
 * exceptions are a backdated will, and a member that is both full and lagging, which a forward would reach even later.
 */
import { wallMsOf } from '../../core/hybrid-clock.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { AddedInterest } from '../../core/ports/remote-node-interest.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { isWillId, type Publication } from '../../core/publication.ts'
import { retainedHash, secondOf } from '../../core/retained/retained-buckets.ts'
import { FramePump } from '../wire/frame-pump.ts'
import { encodeRetainedFrame, type EncodedEntry } from '../wire/retained-frame-codec.ts'
import { encodeEntry, type EntrySource } from './entry-frames.ts'
import { backupCandidates, secondBackupCandidates } from './retained-holders.ts'
import type { RetainedPlacement } from './retained-placement.ts'
import { TopicHashes } from './topic-hashes.ts'

interface SenderComponents extends EntrySource {
  readonly transport: PeerTransport
  readonly placement: Pick<RetainedPlacement, 'isLarge' | 'holdersOf'>
  readonly clock: Clock
  /** Returns the members that the publication would be forwarded to if it were not retained. */
  readonly interestedIn: (publication: Publication) => readonly NodeId[]
  readonly isResponsive: (nodeId: NodeId) => boolean
}

interface Deferred {
  /** A later message with the same key replaces this one. Settled checksums need each topic's last message of every second. */
  readonly key: string
  readonly entry: RetainedEntry
  readonly encoded: EncodedEntry
}

class Batch {
  readonly messages = new Map<string, Deferred>()
  readonly topics = new TopicHashes()
  readonly onAcknowledged: (() => void)[] = []
  byteCount = 0
  sentAtMs = 0
}

interface Stream {
  readonly pump: FramePump
  state: 'closed' | 'opening' | 'open'
  pending: Batch
  readonly unacknowledged: Batch[]
  /** The hybrid time in the last batch, and the monotonic time at which that was sent. */
  sentTime: number
  sentAtMs: number
  /** When the last message was published that this member only stores. */
  usedAtMs: number
  /** The time that the member took for its last acknowledgement. */
  roundTripMs: number
}

export const BATCH_INTERVAL_MS = 2000
/** A timer that fires up to this early by the wall clock counts as on time. */
const EARLY_MS_MAX = 20
/** A batch of this size is sent without waiting for the interval. */
export const BATCH_BYTES = 64 * 1024
/** A stream without messages for this long is closed. */
const IDLE_MS = 3000
/** Reopening a stream takes a round trip without batching, so a stream stays open for this many round trips, if that is longer. */
const IDLE_ROUND_TRIPS = 10
/** A batch with more messages is assumed to match unlisted interest, because sending it costs less than matching it repeatedly. */
const MATCHED_MESSAGES_MAX = 64
/** A stamp may be this far ahead of the clock that a member derives from the last batch. */
const CLOCK_STEP_MS_MAX = 2
const NO_NODES: readonly NodeId[] = []

export class BatchSender {
  readonly stats = { batches: 0, messages: 0 }
  readonly #components: SenderComponents
  readonly #nodeId: NodeId
  /** One per link. */
  readonly #streams = new Map<NodeId, Stream>()
  #members: readonly Member[] = []
  #peers: readonly Member[] = []
  #backups: readonly NodeId[] = []
  /** With a replication factor of 3: for each backup that has been used, the members that can hold the third copy. */
  readonly #secondBackups: Map<NodeId, readonly NodeId[]> | undefined
  #timer: Timer | undefined

  constructor(components: SenderComponents, nodeId: NodeId, backupCount = 1) {
    this.#components = components
    this.#secondBackups = backupCount > 1 ? new Map() : undefined
    this.#nodeId = nodeId
    const { transport } = components
    transport.addPeerListener({
      onPeerUp: peer => {
        const pump = new FramePump(transport, peer.nodeId, 'retained')
        const unused = { sentTime: 0, sentAtMs: 0, usedAtMs: -Infinity, roundTripMs: 0, unacknowledged: [] }
        this.#streams.set(peer.nodeId, { pump, state: 'closed', pending: new Batch(), ...unused })
      },
      // Anti-entropy repairs the loss of the stream's batches.
      onPeerDown: peer => this.#streams.delete(peer.nodeId),
    })
    transport.onDrain((peer, channel) => {
      if (channel === 'retained') this.#streams.get(peer)?.pump.pump()
    })
  }

  /** Replaces the members, including this node. */
  setMembers(members: readonly Member[]): void {
    this.#members = members
    this.#peers = members.filter(
      ({ nodeId, retainedRole }) => nodeId !== this.#nodeId && retainedRole !== 'reader',
    )
    this.#backups = backupCandidates(this.#nodeId, members)
    this.#secondBackups?.clear()
  }

  /**
   * Sends the pending batches, and then an empty one outside any stream, which tells the member that nothing follows. Later messages are
   * not deferred.
   */
  stop(): void {
    this.#timer?.cancel()
    this.#backups = []
    for (const stream of this.#streams.values()) {
      if (stream.state !== 'closed') this.#close(stream)
      this.#send(stream)
    }
  }

  /** Resolves when the members have acknowledged the messages sent so far, or after `timeoutMs`. Undefined if there are none to await. */
  whenAcknowledged(timeoutMs: number): Promise<void> | undefined {
    const batches = [...this.#streams.values()]
      .flatMap(({ unacknowledged }) => unacknowledged)
      .filter(({ messages }) => messages.size > 0)
    if (batches.length === 0) return undefined
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#components.clock.schedule(timeoutMs, resolve)
    const acknowledgements = batches.map(batch => new Promise<void>(done => batch.onAcknowledged.push(done)))
    return Promise.race([promise, Promise.all(acknowledgements)]).then(() => timer.cancel())
  }

  /** Returns a function that tells whether all messages that are deferred now have been acknowledged, or lost with their links. */
  checkpoint(): () => boolean {
    const awaited = new Set(this.#batches().filter(({ messages }) => messages.size > 0))
    return () => !this.#batches().some(batch => awaited.has(batch))
  }

  #batches(): IteratorObject<Batch> {
    return this.#streams.values().flatMap(({ unacknowledged, pending }) => [...unacknowledged, pending])
  }

  /** Adds the message to the batches of members that only store it. Returns all other nodes that need it, including `interested`. */
  distribute(entry: RetainedEntry, interested: readonly NodeId[]): readonly NodeId[] {
    if (this.#peers.length === 0) return interested
    const { placement, replica, clock } = this.#components
    const holders = placement.isLarge(entry) ? placement.holdersOf(entry.topic) : NO_NODES
    const backup =
      holders.find(this.#isBackup) ?? interested.find(this.#isBackup) ?? this.#bestOf(this.#backups)
    const lastBackup = backup === undefined ? undefined : this.#lastBackup(backup)
    // Members read the broker's own topics, such as the interest summaries of cluster links, without subscribing. They also need a
    // tenant's current usage near its quota. A member at a limit accepts an update only if it knows the topic.
    const isUrgent =
      (entry.topic.startsWith('$') && !replica.limits.hasSpareQuota(entry.topic)) ||
      replica.limits.isNewNearLimit(entry.topic)
    const isForAll = lastBackup === undefined || isUrgent
    const nowMs = clock.now()
    const mayBeBackdated = this.#isRecentWill(entry)
    const immediate = [...interested]
    let deferred: Deferred | undefined
    for (const { nodeId, promotedReplica, health } of this.#peers) {
      if (interested.includes(nodeId)) continue
      const bypass = health === undefined ? undefined : this.#bypassOf(nodeId)
      if (bypass !== undefined) {
        this.#use(bypass, nowMs)
        this.#add(bypass, (deferred ??= this.#deferred(entry)))
        if (bypass.state === 'closed') this.#send(bypass)
        continue
      }
      const isBackup = nodeId === backup || nodeId === lastBackup
      const isNeeded = isForAll || isBackup || holders.includes(nodeId) || promotedReplica !== undefined
      const stream = isNeeded ? undefined : this.#streams.get(nodeId)
      if (stream !== undefined) this.#use(stream, nowMs)
      if (stream === undefined || !mayDefer(stream, entry, nowMs, mayBeBackdated)) immediate.push(nodeId)
      else this.#add(stream, (deferred ??= this.#deferred(entry)))
    }
    return immediate
  }

  /**
   * Returns true if the member has every deferred message that matches its `added` interest. Otherwise sends them, and calls `onStored`
   * once the member has acknowledged them, unless the link goes down first. `storedOn` is the member whose index it reads.
   */
  flushMatching(nodeId: NodeId, onStored: () => void, added: AddedInterest, storedOn = nodeId): boolean {
    const stream = this.#streams.get(storedOn)
    if (stream === undefined) return true
    const last = [...stream.unacknowledged, stream.pending].findLast(batch =>
      this.#matches(batch, nodeId, added),
    )
    last?.onAcknowledged.push(onStored)
    if (last === stream.pending) this.#send(stream)
    return last === undefined
  }

  /** Handles BATCH_ACK. Returns false if no batch was outstanding. */
  acknowledged(nodeId: NodeId, time: number): boolean {
    const stream = this.#streams.get(nodeId)
    const batch = stream?.unacknowledged.shift()
    if (stream === undefined || batch === undefined) return false
    stream.roundTripMs = this.#components.clock.now() - batch.sentAtMs
    this.#components.replica.hybridClock.follow(time)
    for (const listener of batch.onAcknowledged) listener()
    return true
  }

  /**
   * After a mass disconnect, most wills are backdated. A member may then cover a will's stamp before it has the will, which is harmless
   * while it still has the tombstones from that time (PROTOCOL 10.2).
   */
  #isRecentWill({ id, stamp }: RetainedEntry): boolean {
    const { clock, replica } = this.#components
    return isWillId(id) && clock.wallNow() - wallMsOf(stamp.time) < replica.tombstoneTtlMs / 2
  }

  /** Returns the stream to a full member whose forwards are held up. Through its outbox, publishers would eventually wait for it. */
  #bypassOf(nodeId: NodeId): Stream | undefined {
    const stream = this.#streams.get(nodeId)
    return stream === undefined || isFull(stream) || this.#components.isResponsive(nodeId)
      ? undefined
      : stream
  }

  /** Returns the second backup, or `first` if one is enough; undefined if a second one is needed and none is available. */
  #lastBackup(first: NodeId): NodeId | undefined {
    if (this.#secondBackups === undefined) return first
    if (!this.#secondBackups.has(first))
      this.#secondBackups.set(first, secondBackupCandidates(this.#nodeId, first, this.#members))
    return this.#bestOf(this.#secondBackups.get(first) ?? NO_NODES)
  }

  /** If all candidates are lagging, one is enough: PUBACK would wait for none of them, and each would cost a write to its outbox. */
  #bestOf(candidates: readonly NodeId[]): NodeId | undefined {
    return (
      candidates.find(this.#components.isResponsive) ?? candidates.find(nodeId => this.#streams.has(nodeId))
    )
  }

  readonly #isBackup = (nodeId: NodeId): boolean =>
    this.#backups.includes(nodeId) && this.#components.isResponsive(nodeId)

  /** A message that matches the member's earlier interest was not deferred, or was stored before that interest was confirmed. */
  #matches({ messages, topics }: Batch, nodeId: NodeId, added: AddedInterest): boolean {
    if (added.isListed) return topics.matches(added)
    if (messages.size > MATCHED_MESSAGES_MAX) return true
    for (const { entry } of messages.values())
      if (this.#components.interestedIn(entry).includes(nodeId)) return true
    return false
  }

  /** Opens the stream at the second message within one interval. Batches would save nothing for less frequent messages. */
  #use(stream: Stream, nowMs: number): void {
    const isFrequent = nowMs - stream.usedAtMs < BATCH_INTERVAL_MS
    stream.usedAtMs = nowMs
    if (stream.state !== 'closed' || !isFrequent) return
    stream.state = 'opening'
    stream.pending.onAcknowledged.push(() => {
      if (stream.state === 'opening') stream.state = 'open'
    })
    this.#send(stream)
    this.#timer ??= this.#components.clock.schedule(BATCH_INTERVAL_MS, () => this.#onInterval())
  }

  #deferred(published: RetainedEntry): Deferred {
    const encoded = encodeEntry(this.#components, published)
    const { payloadBytes, publish } = encoded
    // The publication's bytes may be views into the client's packet.
    const properties = published.properties && Buffer.from(published.properties)
    const payload = publish.subarray(
      publish.length - (payloadBytes === undefined ? published.payload.length : 0),
    )
    const entry = { ...published, properties, payload }
    return {
      key: `${secondOf(published.stamp)}/${published.topic}`,
      entry: payloadBytes === undefined ? entry : { ...entry, absentBytes: payloadBytes },
      encoded,
    }
  }

  #add(stream: Stream, deferred: Deferred): void {
    const { pending } = stream
    if (!pending.messages.has(deferred.key)) pending.topics.add(deferred.entry.topic)
    pending.messages.set(deferred.key, deferred)
    pending.byteCount += deferred.encoded.publish.length
    if (pending.byteCount >= BATCH_BYTES) this.#send(stream)
  }

  #onInterval(): void {
    const nowMs = this.#components.clock.now()
    const streams = [...this.#streams.values()].filter(({ state }) => state !== 'closed')
    for (const stream of streams) {
      if (stream.state === 'opening' || isFull(stream)) continue
      if (isIdle(stream, nowMs)) this.#close(stream)
      else this.#send(stream)
    }
    this.#timer = streams.length > 0 ? this.#scheduleInterval() : undefined
  }

  /** Members that share a backup send at the same wall clock times, so that a receiver stores their batches in one write. */
  #scheduleInterval(): Timer {
    const { clock } = this.#components
    const phaseMs = retainedHash(this.#backups[0] ?? '') >>> 0
    const elapsedMs = (clock.wallNow() + phaseMs + EARLY_MS_MAX) % BATCH_INTERVAL_MS
    return clock.schedule(BATCH_INTERVAL_MS + EARLY_MS_MAX - elapsedMs, () => this.#onInterval())
  }

  #close(stream: Stream): void {
    stream.state = 'closed'
    this.#send(stream)
  }

  #send(stream: Stream): void {
    const { replica, clock } = this.#components
    const entries = Array.from(stream.pending.messages.values(), ({ entry, encoded }) =>
      entry.expiresAtMs === undefined ? encoded : encodeEntry(this.#components, entry),
    )
    stream.unacknowledged.push(stream.pending)
    stream.sentAtMs = stream.pending.sentAtMs = clock.now()
    stream.pending = new Batch()
    stream.sentTime = replica.hybridClock.next()
    const isLast = stream.state === 'closed'
    stream.pump.add([encodeRetainedFrame({ type: 'batch', time: stream.sentTime, isLast, entries })])
    this.stats.batches++
    this.stats.messages += entries.length
  }
}

function isIdle({ usedAtMs, roundTripMs, unacknowledged: [oldest] }: Stream, nowMs: number): boolean {
  const slowestMs = Math.max(roundTripMs, nowMs - (oldest?.sentAtMs ?? nowMs))
  return nowMs - usedAtMs >= Math.max(IDLE_MS, IDLE_ROUND_TRIPS * slowestMs)
}

function isFull({ unacknowledged }: Stream): boolean {
  return unacknowledged.length >= limits.retainedBatchesMax
}

function mayDefer(stream: Stream, { stamp }: RetainedEntry, nowMs: number, mayBeBackdated: boolean): boolean {
  if (stream.state !== 'open' || isFull(stream)) return false
  if (stamp.time <= stream.sentTime) return mayBeBackdated
  // After a step of this node's clock, the member must see the stamp, or its own next message would lose against this one.
  return wallMsOf(stamp.time - stream.sentTime) <= nowMs - stream.sentAtMs + CLOCK_STEP_MS_MAX
}
