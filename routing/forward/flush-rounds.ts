/**
 * Determines when the peers no longer hold anything that they had queued for this node at a given moment, including in their
 * outboxes, and answers the same request from them (FLUSH and FLUSHED in WIRE.md).
 *
 * Each local request starts a round. At most one FLUSH is outstanding per peer, and a later round covers all earlier ones. The
 * first request after a pause is sent at the end of the turn; later ones are batched, for longer the more peers and requests there are.
 * An unlinked or offline peer is asked when it returns. Invariant: unless forgotten, a peer counts as flushed only by a response of
 * its current incarnation, about its queue as it was after the round began. Relayed frames may arrive late, so tokens can repeat.
 */
import type { NodeId } from '../../core/ids.ts'
import { oncePerTurn } from '../../core/once-per-turn.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { ControlRelay } from '../../core/ports/control-relay.ts'
import { decodePosition, encodePosition, frameKind } from '../wire/forward-frames.ts'
import type { ForwardPeer } from './forward-peer.ts'
import type { ForwarderComponents } from './forward-context.ts'

/** FLUSH broadcasts are spaced by this time multiplied by the number of live peers, since thousands of migrations may request one. */
const FLUSH_MS_PER_PEER = 4
/**
 * A broadcast that covers several requests delays the next by this much per further request, up to `BUSY_MS_MAX`. Migrations that share a
 * broadcast also share the commits, frames and route withdrawals that end them.
 */
const BUSY_MS_PER_REQUEST = 20
const BUSY_MS_MAX = 100

/** Returns the time from a broadcast that covered this many requests to the next. */
export function flushIntervalMs(peers: number, requests: number): number {
  return Math.max(Math.min(BUSY_MS_MAX, (requests - 1) * BUSY_MS_PER_REQUEST), peers * FLUSH_MS_PER_PEER)
}

interface Wait {
  readonly round: number
  readonly onProgress: (unflushed: readonly NodeId[]) => void
  /** Offline nodes that have not responded yet. */
  unflushed: readonly NodeId[]
}

export class FlushRounds {
  /** Called for every FLUSHED, with the latest round that the peer has answered. */
  onPeerFlushed: ((nodeId: NodeId, round: number) => void) | undefined
  readonly #components: ForwarderComponents
  readonly #peers: ReadonlyMap<NodeId, ForwardPeer>
  #round = 0
  /** The latest flush round whose FLUSH requests have been started. */
  #begun = 0
  /** Calls of `whenFlushed` since then. */
  #requests = 0
  #pause: Timer | undefined
  /** Flush waits that some live peer has not answered yet, in round order. */
  #waits: Wait[] = []
  /** By offline node: the waits that it has not answered, in round order. */
  readonly #waitsByNode = new Map<NodeId, Wait[]>()
  readonly #checkSoon: () => void

  constructor(components: ForwarderComponents, peers: ReadonlyMap<NodeId, ForwardPeer>) {
    this.#components = components
    this.#checkSoon = oncePerTurn(components.clock, () => this.#check())
    this.#peers = peers
  }

  /**
   * Calls back when every live peer has flushed its messages for this node, and lists the offline nodes that have not;
   * see `Forwarder.whenFlushed`.
   */
  whenFlushed(onProgress: Wait['onProgress']): void {
    this.#waits.push({ round: ++this.#round, onProgress, unflushed: [] })
    this.#requests++
    this.changed()
  }

  /** Starts a round with one peer, without batching. Returns its number, for `onPeerFlushed`; 0 for an unknown peer. */
  flushPeer(nodeId: NodeId): number {
    const peer = this.#peers.get(nodeId)
    if (peer === undefined) return 0
    peer.flush.wanted = ++this.#round
    this.ask(peer)
    return this.#round
  }

  stop(): void {
    this.#pause?.cancel()
  }

  #begin(): void {
    let members = 0
    for (const { presence } of this.#peers.values()) if (presence === 'member') members++
    const intervalMs = flushIntervalMs(members, this.#requests)
    this.#requests = 0
    this.#begun = this.#round
    if (this.#components.relay !== undefined) this.#askThrough(this.#components.relay)
    for (const peer of this.#peers.values()) this.ask(peer)
    this.#pause = this.#components.clock.schedule(intervalMs, () => {
      this.#pause = undefined
      if (this.#requests > 0) this.#begin()
    })
  }

  #askThrough(relay: ControlRelay): void {
    const round = this.#begun
    const peers = [...this.#peers.values()].filter(peer => this.#isDue(peer) && relay.reaches(peer.nodeId))
    for (const { flush } of peers) flush.asked = flush.relayed = round
    const nodeIds = peers.map(({ nodeId }) => nodeId)
    relay.request(nodeIds, 'forward', encodePosition(frameKind.flush, round), () => {
      for (const peer of peers) {
        if (peer.flush.asked !== round || peer.flush.flushed >= round) continue
        peer.flush.asked = peer.flush.flushed
        this.ask(peer)
      }
    })
  }

  #isDue({ nodeId, flush, isResumed }: ForwardPeer): boolean {
    const isAwaited = this.#waits.length > 0 || this.#waitsByNode.has(nodeId)
    const round = Math.max(isAwaited ? this.#begun : 0, flush.wanted)
    return isResumed && flush.flushed < round && flush.asked <= flush.flushed
  }

  /** Sends FLUSH if one is due and none is outstanding. Call it again when the peer becomes writable. */
  ask(peer: ForwardPeer): void {
    if (!this.#isDue(peer)) return
    const round = Math.max(this.#begun, peer.flush.wanted)
    const frame = encodePosition(frameKind.flush, round)
    if (this.#components.transport.send(peer.nodeId, 'forward', frame)) peer.flush.asked = round
  }

  /** Handles a relayed FLUSH or FLUSHED. Returns false for an invalid or any other frame. */
  onRelayed(peer: ForwardPeer, frame: Uint8Array): boolean {
    const token = decodePosition(frame) ?? 0
    if (frame[0] === frameKind.flushed) return this.onFlushed(peer, token)
    if (frame[0] !== frameKind.flush || token === 0) return false
    if (peer.queue.count > 0 || peer.hasSentQos0) return this.onFlush(peer, token)
    this.#components.relay?.respond(peer.nodeId, 'forward', encodePosition(frameKind.flushed, token))
    return true
  }

  /** Handles FLUSHED. Returns false if the token is 0 or above the latest round requested from that peer. */
  onFlushed(peer: ForwardPeer, token: number): boolean {
    const { flush } = peer
    if (token === 0 || token > Math.max(flush.asked, flush.relayed)) return false
    flush.flushed = Math.max(flush.flushed, token)
    this.ask(peer)
    this.changed()
    this.onPeerFlushed?.(peer.nodeId, flush.flushed)
    return true
  }

  /** Handles FLUSH: sends FLUSHED once the messages now queued for the peer have left the queue. Returns false for token 0. */
  onFlush(peer: ForwardPeer, token: number): boolean {
    if (token === 0) return false
    if (token <= peer.flush.token) return true
    peer.flush.token = token
    peer.flush.end = peer.queue.end
    this.answer(peer)
    return true
  }

  /** Sends FLUSHED if it is due. Call it again when the peer's queue advances or its link drains. */
  answer({ nodeId, flush, queue }: ForwardPeer): void {
    if (flush.token === 0 || !queue.hasPassed(flush.end)) return
    const frame = encodePosition(frameKind.flushed, flush.token)
    if (this.#components.transport.send(nodeId, 'forward', frame)) flush.token = 0
  }

  /** Schedules a check of the pending flush waits after the peers or their responses have changed. */
  changed(): void {
    if (this.#waits.length > 0 || this.#waitsByNode.size > 0) this.#checkSoon()
  }

  #check(): void {
    if (this.#pause === undefined && this.#requests > 0) this.#begin()
    this.#checkOffline()
    let flushed = Infinity
    for (const { presence, flush } of this.#peers.values())
      if (presence === 'member') flushed = Math.min(flushed, flush.flushed)
    const open = this.#waits.findIndex(({ round }) => round > flushed)
    for (const wait of this.#waits.splice(0, open < 0 ? Infinity : open)) {
      wait.unflushed = [...this.#peers.keys()].filter(nodeId => this.#flushedOf(nodeId) < wait.round)
      for (const nodeId of wait.unflushed) this.#waitsByNode.getOrInsert(nodeId, []).push(wait)
      wait.onProgress(wait.unflushed)
    }
  }

  /** Calls `onProgress` of each wait for an offline node, once that node has responded or is forgotten. */
  #checkOffline(): void {
    for (const [nodeId, waits] of this.#waitsByNode) {
      const flushed = this.#flushedOf(nodeId)
      const open = waits.findIndex(({ round }) => round > flushed)
      const answered = waits.splice(0, open < 0 ? Infinity : open)
      if (waits.length === 0) this.#waitsByNode.delete(nodeId)
      for (const wait of answered) {
        wait.unflushed = wait.unflushed.filter(other => other !== nodeId)
        wait.onProgress(wait.unflushed)
      }
    }
  }

  /** Returns the latest flush round that the node answered, or Infinity if it was forgotten. */
  #flushedOf(nodeId: NodeId): number {
    const peer = this.#peers.get(nodeId)
    return peer === undefined || peer.presence === 'forgotten' ? Infinity : peer.flush.flushed
  }
}
