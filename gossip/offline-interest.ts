/**
 * The last known interest of offline nodes that may return (PROTOCOL 7, WIRE.md).
 *
 * It is persisted, served to peers that lack it, and pulled from peers that have a later sequence. Invariant: an
 * offline node is known in the index only with the complete, verified interest of the last incarnation that can have
 * served clients; otherwise it matches every topic.
 *
 * That is the offline node's last incarnation, or an earlier incarnation that this node saw leave. A new incarnation serves only after
 * every member has confirmed its interest, so none can have served unnoticed while this node has stayed registered. If the last
 * incarnation is not known, the interest of any incarnation is accepted.
 */
import type { Incarnation, NodeId } from '../core/ids.ts'
import type { LastIncarnation } from '../core/ports/membership.ts'
import type { ExchangeContext } from './exchange-options.ts'
import { OfflineInterestRecords } from './offline-interest-records.ts'
import { decodeRepairFrame, encodeAbout, encodeDigest, encodePull } from './wire/interest-frame-codec.ts'
import type { InterestPull, InterestSummary, RepairFrame } from './wire/interest-frame-codec.ts'
import { createInterestStats } from './interest-stats.ts'
import type { InterestRepair } from './local-interest.ts'
import { RemoteInterest } from './remote-interest.ts'
import { repairFrames } from './repair-frames.ts'
import type { RepairSender } from './repair-sender.ts'
import type { Segment } from './wire/segment-codec.ts'

/** A pull of an offline node's interest that makes no progress for this long may be replaced by another. */
const TRANSFER_TIMEOUT_MS = 5_000
/** Frames of a stored interest that are encoded or applied before yielding to the event loop. */
const FRAMES_PER_TURN = 4

export interface OfflineInterestComponents extends ExchangeContext {
  readonly sender: RepairSender
  /** Called when there is another offline node to send digests for. */
  readonly onHeld: () => void
}

/** An incarnation that this node saw leave, and this node's `registration` value when that incarnation's last digest arrived. */
interface Departure {
  readonly incarnation: Incarnation
  readonly registration: number
}

/** An offline node's interest that is being pulled from the peer `from`. */
interface Transfer {
  readonly from: NodeId
  readonly nodeId: NodeId
  readonly remote: RemoteInterest
  progressMs: number
}

export class OfflineInterest {
  /** Counts of interests restored from disk, received from peers, sent to peers, and found corrupt on disk. */
  readonly stats = { restored: 0, taken: 0, given: 0, corrupt: 0 }
  readonly #components: OfflineInterestComponents
  readonly #records: OfflineInterestRecords
  /** The last incarnation of each offline node; undefined if it is not known. */
  #lastIncarnations: ReadonlyMap<NodeId, LastIncarnation | undefined> = new Map()
  /** Summaries of the offline nodes whose interest is in the index. */
  readonly #held = new Map<NodeId, InterestSummary>()
  /** Nodes in `#held` that were read from disk and have not yet been checked by `setGone`. */
  readonly #restored = new Set<NodeId>()
  readonly #departures = new Map<NodeId, Departure>()
  /** The offline node's interest that is being pulled from a peer. Only one is pulled at a time. */
  #transfer: Transfer | undefined
  #onKnown: () => void = () => undefined

  constructor(components: OfflineInterestComponents) {
    this.#components = components
    this.#records = new OfflineInterestRecords(components.store, components.logger)
  }

  /** True if no offline node's interest is known here. */
  get isEmpty(): boolean {
    return this.#held.size === 0
  }

  /** Sets the listener that is called when an offline node's interest has been received. */
  onKnown(listener: () => void): void {
    this.#onKnown = listener
  }

  /** Loads the persisted interests into the index. Call it before the first `setGone`, which discards the outdated ones. */
  async restore(): Promise<void> {
    for (const [nodeId, frames] of await this.#records.load()) await this.#restoreOne(nodeId, frames)
  }

  /** Sets the offline nodes and their last incarnations. Each must already be in the index. */
  setGone(
    lastIncarnations: ReadonlyMap<NodeId, LastIncarnation | undefined>,
    isMember: (nodeId: NodeId) => boolean,
  ): void {
    const { index } = this.#components
    this.#lastIncarnations = lastIncarnations
    // A node that is no longer offline may have been removed from the index, which the transfer writes to.
    if (this.#transfer !== undefined && !lastIncarnations.has(this.#transfer.nodeId))
      this.#transfer = undefined
    for (const [nodeId, summary] of this.#held) {
      const isRestored = this.#restored.delete(nodeId)
      if (!lastIncarnations.has(nodeId)) {
        this.#forget(nodeId)
        if (isRestored) index.clear(nodeId)
      } else if (!this.#isValid(nodeId, summary)) {
        this.#forget(nodeId)
        index.node(nodeId).setKnown(false)
      } else if (isRestored) this.stats.restored++
    }
    for (const nodeId of this.#records.nodes) if (!lastIncarnations.has(nodeId)) this.#records.delete(nodeId)
    for (const nodeId of this.#departures.keys())
      if (!lastIncarnations.has(nodeId) && !isMember(nodeId)) this.#departures.delete(nodeId)
  }

  /**
   * Called when a member leaves while its interest, described by `summary`, is in the index. `registration` is this
   * node's registration when the member's last digest arrived.
   */
  left(nodeId: NodeId, summary: InterestSummary, registration: number | undefined): void {
    if (!this.#lastIncarnations.has(nodeId)) return
    const { incarnation } = summary
    if (registration !== undefined) this.#departures.set(nodeId, { incarnation, registration })
    if (this.#isValid(nodeId, summary)) this.#hold(nodeId, summary)
    else this.#components.index.node(nodeId).setKnown(false)
  }

  /** Called when a node joins. Returns true if its routes in the index stay valid until it is linked with this node. */
  joined(nodeId: NodeId): boolean {
    const areRoutesValid = this.#lastSeenOf(nodeId) !== undefined
    this.#departures.delete(nodeId)
    this.#forget(nodeId)
    return areRoutesValid
  }

  /** Stops storing, pulling and serving an offline node's interest. The remote index is not changed. */
  #forget(nodeId: NodeId): void {
    this.#held.delete(nodeId)
    this.#records.delete(nodeId)
    if (this.#transfer?.nodeId === nodeId) this.#transfer = undefined
    this.#components.sender.cancelAbout(nodeId)
  }

  /** Sends a peer a digest for each offline node whose interest is known here, so that the peer can pull what it lacks. */
  sendDigests(peer: NodeId): void {
    const { transport } = this.#components
    for (const [nodeId, summary] of this.#held)
      transport.send(peer, 'interest', encodeAbout(nodeId, encodeDigest(summary)))
  }

  linkDown(peer: NodeId): void {
    if (this.#transfer?.from === peer) this.#transfer = undefined
  }

  /** Handles a peer's frame about an offline node; the caller has rate-limited pulls. Returns the protocol violation, if any. */
  onFrame(from: NodeId, nodeId: NodeId, frame: RepairFrame): string | undefined {
    if (frame.type === 'pull') {
      const summary = this.#held.get(nodeId)
      if (summary === undefined) return undefined // discarded after this node sent the digest
      this.#components.sender.send(from, this.#repairOf(nodeId, summary), nodeId)
      this.stats.given++
      return undefined
    }
    if (frame.type === 'digest') return this.#onDigest(from, nodeId, frame)
    const transfer = this.#transfer
    // Ignore frames of an abandoned transfer.
    if (transfer?.from !== from || transfer.nodeId !== nodeId) return undefined
    transfer.progressMs = this.#components.clock.now()
    const fault = transfer.remote.onRepair(frame)
    if (fault !== undefined) this.#transfer = undefined
    else if (transfer.remote.summary !== undefined) this.#onTransferred(transfer, transfer.remote.summary)
    return fault
  }

  #isValid(nodeId: NodeId, { incarnation, sequence }: InterestSummary): boolean {
    const last = this.#lastIncarnations.get(nodeId)
    if (last === undefined || this.#lastSeenOf(nodeId) === incarnation) return true
    // An interest from before the incarnation registered again may lack the filters that it added afterwards.
    return last.incarnation === incarnation && sequence > (last.rejoinSequence ?? -1)
  }

  /** Returns the incarnation that this node saw leave, if this node has stayed registered since that incarnation's last digest. */
  #lastSeenOf(nodeId: NodeId): Incarnation | undefined {
    const departure = this.#departures.get(nodeId)
    return departure?.registration === this.#components.registration?.() ? departure?.incarnation : undefined
  }

  #onDigest(from: NodeId, nodeId: NodeId, digest: InterestSummary): string | undefined {
    if (!this.#lastIncarnations.has(nodeId) || !this.#isValid(nodeId, digest)) return undefined
    const held = this.#held.get(nodeId)
    if (held !== undefined && held.incarnation >= digest.incarnation && held.sequence >= digest.sequence)
      return undefined
    const nowMs = this.#components.clock.now()
    if (this.#transfer !== undefined && nowMs - this.#transfer.progressMs < TRANSFER_TIMEOUT_MS)
      return undefined
    const { transport } = this.#components
    const remote = this.#reader(nodeId, digest.incarnation, pull =>
      transport.send(from, 'interest', encodeAbout(nodeId, encodePull(pull))),
    )
    this.#held.delete(nodeId) // the node matches every topic until the transfer completes
    this.#components.sender.cancelAbout(nodeId)
    if (this.#lastSeenOf(nodeId) !== digest.incarnation) this.#departures.delete(nodeId)
    this.#transfer = { from, nodeId, remote, progressMs: nowMs }
    return remote.onDigest(digest)
  }

  #onTransferred({ nodeId, from }: Transfer, summary: InterestSummary): void {
    this.#transfer = undefined
    // A later incarnation or registration may have become known during the transfer.
    if (!this.#isValid(nodeId, summary)) return this.#components.index.node(nodeId).setKnown(false)
    this.stats.taken++
    this.#components.logger.info('received the interest of an offline node from a peer', {
      event: 'interest.received-from-peer',
      nodeId,
      peer: from,
    })
    this.#hold(nodeId, summary)
    this.#onKnown()
  }

  #hold(nodeId: NodeId, summary: InterestSummary): void {
    this.#held.set(nodeId, summary)
    this.#components.onHeld()
    void this.#persist(nodeId, summary)
  }

  /** Writes an offline node's interest to the local store, unless it is replaced or discarded meanwhile. */
  async #persist(nodeId: NodeId, summary: InterestSummary): Promise<void> {
    const frames: Uint8Array[] = []
    for (const frame of repairFrames(this.#repairOf(nodeId, summary))) {
      if (frames.push(frame.slice()) % FRAMES_PER_TURN === 0) await this.#nextTurn()
      if (this.#held.get(nodeId) !== summary) return
    }
    this.#records.write(nodeId, frames)
  }

  async #restoreOne(nodeId: NodeId, frames: readonly Uint8Array[]): Promise<void> {
    const summary = await this.#install(nodeId, frames)
    if (summary !== undefined) {
      this.#held.set(nodeId, summary)
      this.#restored.add(nodeId)
      return
    }
    this.stats.corrupt++
    this.#components.logger.warn('the stored interest of an offline node is corrupt and was discarded', {
      event: 'interest.corrupt',
      nodeId,
    })
    this.#components.index.clear(nodeId)
    this.#records.delete(nodeId)
  }

  /** Writes stored frames to the index. Returns undefined unless they are a complete, consistent repair. */
  async #install(nodeId: NodeId, frames: readonly Uint8Array[]): Promise<InterestSummary | undefined> {
    const first = decodeRepairFrame(frames[0] ?? new Uint8Array(0))
    if (first?.type !== 'repair-begin') return undefined
    const remote = this.#reader(nodeId, first.incarnation, () => true)
    remote.onDigest(first)
    for (const [at, bytes] of frames.entries()) {
      if (at % FRAMES_PER_TURN === 0) await this.#nextTurn()
      if (!applyFrame(remote, bytes)) return undefined
    }
    return remote.summary
  }

  #nextTurn(): Promise<void> {
    return new Promise(resolve => this.#components.clock.defer(resolve))
  }

  /** Creates a receiver that writes repair frames to the index. The node becomes known when the repair is complete. */
  #reader(
    nodeId: NodeId,
    incarnation: Incarnation,
    sendPull: (pull: InterestPull) => boolean,
  ): RemoteInterest {
    return new RemoteInterest(
      { nodeId, incarnation },
      {
        ...this.#components,
        stats: createInterestStats(),
        sendPull,
        sendApplied: () => true,
        whenToSendApplied: () => undefined,
        onKnownChanged: () => undefined,
        onApplied: () => undefined,
      },
    )
  }

  /** Returns an offline node's whole interest to send or store. It reads the index lazily: use it only while `#held` has `summary`. */
  #repairOf(nodeId: NodeId, summary: InterestSummary): InterestRepair {
    const node = this.#components.index.node(nodeId)
    const segments: Segment[] = Array.from({ length: node.checksums.length }, (_, index) => ({
      index,
      get words() {
        return node.segment(index)
      },
    }))
    return { summary, segments, patterns: [...node.patterns] }
  }
}

function applyFrame(remote: RemoteInterest, bytes: Uint8Array): boolean {
  const frame = decodeRepairFrame(bytes)
  if (frame === undefined || frame.type === 'digest' || frame.type === 'pull') return false
  return remote.onRepair(frame) === undefined
}
