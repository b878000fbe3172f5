/**
 * Keeps a publisher's QoS 0 messages in order when it changes nodes (PROTOCOL 5.11). QoS 0 forwards are neither numbered nor acknowledged,
 * so those on a slow link could arrive after the messages that the publisher sends through its next node.
 *
 * When such a publisher's connection ends, a PROBE follows the forwards on each link, and the client id is handed over once the peers have
 * responded. If one takes too long, the other nodes are told (STALLED). Each of them tells that peer (DISCARD), ahead of the publisher's
 * new messages, to drop this node's QoS 0 forwards up to the probe.
 */
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PublisherOrder } from '../../core/ports/routing.ts'
import { decodePosition, encodePosition, frameKind } from '../wire/forward-frames.ts'
import { decodeStalledLink, encodeStalledLink } from '../wire/order-codec.ts'
import type { ForwarderComponents } from './forward-context.ts'
import type { ForwardPeer } from './forward-peer.ts'

/** How long a link may delay a handover. It is shorter than the timeouts of a session request. */
const STALL_MS = 1500
/** Rounds of probes are spaced by this time per probed peer, because thousands of connections may end together. */
const ROUND_MS_PER_PEER = 4

/** The first round of probes after a connection's end. */
interface Round {
  readonly token: number
  readonly endedAtMs: number
}

interface Handover extends Round {
  readonly to: NodeId
  readonly done: () => void
  readonly timer: Timer
  /** Set after a stall: the probe that follows the STALLED frames on the link to `to`. */
  reportToken?: number
}

export class Qos0Order implements PublisherOrder {
  readonly #components: Pick<ForwarderComponents, 'clock' | 'transport'>
  readonly #peers: ReadonlyMap<NodeId, ForwardPeer>
  /** The publishers whose forwards may still be in transit, in token order. */
  readonly #left = new Map<ClientId, Round>()
  readonly #handovers = new Set<Handover>()
  /** The token of the latest round that has begun. */
  #token = 0
  #isRoundDue = false
  #pause: Timer | undefined

  constructor(
    components: Pick<ForwarderComponents, 'clock' | 'transport'>,
    peers: ReadonlyMap<NodeId, ForwardPeer>,
  ) {
    this.#components = components
    this.#peers = peers
  }

  stop(): void {
    this.#pause?.cancel()
    for (const { timer } of this.#handovers) timer.cancel()
  }

  publisherLeft(clientId: ClientId): void {
    if (this.#peers.size === 0) return
    this.#left.delete(clientId)
    this.#left.set(clientId, { token: this.#token + 1, endedAtMs: this.#components.clock.now() })
    this.#requestRound()
  }

  isInTransit(clientId: ClientId): boolean {
    return this.#left.has(clientId)
  }

  whenOrdered(clientId: ClientId, to: NodeId, done: () => void): void {
    const round = this.#left.get(clientId)
    if (round === undefined) return done()
    const { clock } = this.#components
    const delayMs = Math.max(0, round.endedAtMs + STALL_MS - clock.now())
    const timer = clock.schedule(delayMs, () => this.#reportStalls(handover))
    const handover: Handover = { ...round, to, done, timer }
    this.#handovers.add(handover)
  }

  /** Handles PROBE, PROBED, STALLED and DISCARD. Returns false for an invalid frame. */
  take(peer: ForwardPeer, frame: Uint8Array): boolean {
    if (frame[0] === frameKind.stalled || frame[0] === frameKind.discard) return this.#takeStall(peer, frame)
    const token = decodePosition(frame)
    if (token === undefined) return false
    if (frame[0] === frameKind.probe) {
      peer.probes.received = token
      this.send(peer)
    } else {
      peer.probes.confirmed = token
      this.check()
    }
    return true
  }

  /** Call on RESUME. A DISCARD can name a probe that was lost with the previous link, so the new link begins with a later one. */
  resumed(peer: ForwardPeer): void {
    if (this.#token > 0 && this.#supports(peer)) peer.probes.wanted = this.#token
    this.send(peer)
  }

  /** Sends the PROBE and PROBED frames that are due. Call it again when the link drains. */
  send(peer: ForwardPeer): void {
    const { probes } = peer
    if (
      probes.sent < probes.wanted &&
      peer.isResumed &&
      this.#send(peer, encodePosition(frameKind.probe, probes.wanted))
    )
      probes.sent = probes.wanted
    if (
      probes.answered < probes.received &&
      this.#send(peer, encodePosition(frameKind.probed, probes.received))
    )
      probes.answered = probes.received
  }

  /** Ends the waits that no probe delays any more. Call it when a link or a member is lost. */
  check(): void {
    if (this.#left.size === 0 && this.#handovers.size === 0) return
    let confirmed = this.#token
    for (const peer of this.#peers.values()) confirmed = Math.min(confirmed, confirmedBy(peer))
    for (const [clientId, { token }] of this.#left) {
      if (token > confirmed) break
      this.#left.delete(clientId)
    }
    for (const handover of this.#handovers) {
      const { token, to, reportToken = Infinity } = handover
      const isReported = reportToken <= Math.min(this.#token, confirmedBy(this.#peers.get(to)))
      if (token > confirmed && !isReported) continue
      this.#handovers.delete(handover)
      handover.timer.cancel()
      handover.done()
    }
  }

  #requestRound(): void {
    this.#isRoundDue = true
    this.#pause ??= this.#components.clock.schedule(0, () => this.#beginRound())
  }

  #beginRound(): void {
    this.#pause = undefined
    if (!this.#isRoundDue) return
    this.#isRoundDue = false
    this.#token++
    const probed = [...this.#peers.values()].filter(peer => peer.probes.isNeeded && this.#supports(peer))
    for (const peer of probed) {
      peer.probes.isNeeded = false
      peer.probes.wanted = this.#token
      this.send(peer)
    }
    this.#pause = this.#components.clock.schedule(probed.length * ROUND_MS_PER_PEER, () => this.#beginRound())
    this.check()
  }

  /** All other peers are told, because the publisher may move on. The handover waits only for its next owner to have the report. */
  #reportStalls(handover: Handover): void {
    for (const stalled of this.#peers.values()) {
      const { nodeId, incarnation, probes } = stalled
      const token = Math.min(handover.token, probes.wanted)
      if (confirmedBy(stalled) >= token || probes.reported >= token) continue
      probes.reported = token
      const frame = encodeStalledLink(frameKind.stalled, { nodeId, incarnation, token })
      for (const peer of this.#peers.values()) if (peer !== stalled) this.#send(peer, frame)
    }
    const next = this.#peers.get(handover.to)
    if (next !== undefined) next.probes.isNeeded = true
    handover.reportToken = this.#token + 1
    this.#requestRound()
  }

  #takeStall(from: ForwardPeer, frame: Uint8Array): boolean {
    const link = decodeStalledLink(frame)
    if (link === undefined) return false
    const other = this.#peers.get(link.nodeId)
    if (other?.incarnation !== link.incarnation) return true
    const { nodeId, incarnation } = from
    if (frame[0] === frameKind.stalled)
      this.#send(other, encodeStalledLink(frameKind.discard, { nodeId, incarnation, token: link.token }))
    else other.probes.discardUntil = Math.max(other.probes.discardUntil, link.token)
    return true
  }

  /** False while the link is down, and with it the forwards that it carried. */
  #supports({ nodeId }: ForwardPeer): boolean {
    return this.#components.transport.capabilities.supports(nodeId, 'qos0Order')
  }

  #send(peer: ForwardPeer, frame: Uint8Array): boolean {
    return this.#supports(peer) && this.#components.transport.send(peer.nodeId, 'forward', frame)
  }
}

/** Returns the latest token that the peer has confirmed, or Infinity if it has no probe to confirm. */
function confirmedBy(peer: ForwardPeer | undefined): number {
  if (peer?.presence !== 'member') return Infinity
  const { confirmed, wanted } = peer.probes
  return confirmed >= wanted ? Infinity : confirmed
}
