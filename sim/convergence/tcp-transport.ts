/**
 * A model of the broker's peer transport (src/mesh/WIRE.md) that charges CPU time for each frame. A pair of nodes shares one TCP
 * connection for all channels, heartbeats and gossip, so a lost packet delays them all. Send queues are unbounded.
 */
import { ownFeatures, PeerCapabilities } from '../../core/capabilities.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type {
  PeerAddress,
  PeerChannel,
  PeerListener,
  PeerTransport,
} from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import type { CoreClock } from '../world/cpu-core.ts'
import type { PlacedNetwork } from './placed-network.ts'
import type { PointCosts } from './point.ts'
import { TcpStream } from './tcp-stream.ts'

const HEARTBEAT_MS = 1000
const HEARTBEAT_BYTES = 4
const SILENT_BEATS_MAX = 5
const RETRY_FIRST_MS = 50
const RETRY_MS_MAX = 2000
/** TCP, protocol negotiation, TLS, authentication, stream negotiation and hello. A handshake loses no packets. */
const HANDSHAKE_ROUND_TRIPS = 6

/** Shared by all transports of a run. */
export interface TransportContext {
  readonly clock: Clock
  readonly network: PlacedNetwork
  readonly random: Random
  readonly costs: PointCosts
  /** The transports that have started and are not closed. */
  readonly listening: Map<NodeId, TcpTransport>
  readonly onSent: (frame: Uint8Array) => void
}

/** One node's end of a connection. */
interface Link {
  readonly remote: TcpTransport
  readonly output: TcpStream
  hasSent: boolean
  silentBeats: number
}

export class TcpTransport implements PeerTransport {
  readonly self: PeerAddress
  readonly capabilities = new PeerCapabilities()
  readonly #context: TransportContext
  readonly #process: CoreClock
  readonly #peerListeners: PeerListener[] = [this.capabilities]
  readonly #frameListeners = new Map<PeerChannel, (from: PeerAddress, frame: Uint8Array) => void>()
  readonly #links = new Map<NodeId, Link>()
  #members: ReadonlySet<PeerAddress> = new Set()

  constructor(self: PeerAddress, process: CoreClock, context: TransportContext) {
    this.self = self
    this.#process = process
    this.#context = context
  }

  start(): void {
    const { listening, random } = this.#context
    listening.set(this.self.nodeId, this)
    this.#process.schedule(random.fraction() * HEARTBEAT_MS, () =>
      this.#process.repeat(HEARTBEAT_MS, () => this.#beat()),
    )
  }

  /** Members are compared by identity: each must be the `self` of its transport. */
  setMembers(members: readonly PeerAddress[]): void {
    const before = this.#members
    this.#members = new Set(members)
    for (const peer of before) if (!this.#members.has(peer)) this.disconnect(peer.nodeId)
    for (const peer of members) if (!before.has(peer)) this.#dial(peer)
  }

  /** The experiments have no pending members, so no peer is probed. */
  isReachable(): boolean {
    return false
  }

  isUp(nodeId: NodeId): boolean {
    return this.#links.has(nodeId)
  }

  /** Returns the outgoing direction of the connection to a peer, if the link is up. */
  outputTo(nodeId: NodeId): TcpStream | undefined {
    return this.#links.get(nodeId)?.output
  }

  send(nodeId: NodeId, channel: PeerChannel, frame: Uint8Array): boolean {
    const link = this.#links.get(nodeId)
    if (link === undefined) return false
    const { costs, onSent } = this.#context
    const { remote } = link
    // Node's buffer pool is much cheaper than an ArrayBuffer per frame.
    const { buffer, byteOffset } = Buffer.from(frame)
    const copy = new Uint8Array(buffer, byteOffset, frame.length)
    const costMs = frameCostMs(costs, copy.length)
    this.#process.core.spend(costMs)
    link.hasSent = true
    this.#write(link, copy.length, () => {
      remote.#process.core.spend(costMs)
      remote.#frameListeners.get(channel)?.(this.self, copy)
    })
    onSent(copy)
    return true
  }

  sendPiece(...[nodeId, channel, head, source, start, end]: Parameters<PeerTransport['sendPiece']>): boolean {
    return this.send(nodeId, channel, Buffer.concat([head, source.subarray(start, end)]))
  }

  onFrame(channel: PeerChannel, listener: (from: PeerAddress, frame: Uint8Array) => void): void {
    this.#frameListeners.set(channel, listener)
  }

  /** No queue is ever full, so none drains. */
  onDrain(): void {}

  addPeerListener(listener: PeerListener): void {
    this.#peerListeners.push(listener)
  }

  disconnect(nodeId: NodeId): void {
    const link = this.#links.get(nodeId)
    if (link === undefined) return
    const { remote, output } = link
    // If this reset is lost, the peer's heartbeat timeout closes its end.
    this.#write(link, 0, () => remote.disconnect(this.self.nodeId))
    output.close()
    this.#links.delete(nodeId)
    for (const listener of this.#peerListeners) listener.onPeerDown(remote.self, 0)
    this.#dial(remote.self)
  }

  async close(): Promise<void> {
    this.#context.listening.delete(this.self.nodeId)
    this.setMembers([])
  }

  /** Runs `receive` in the peer's process when the bytes arrive, unless the peer has closed the connection. */
  #write({ remote, output }: Link, bytes: number, receive?: () => void): void {
    output.write(bytes, this.#process.core.outputDelayMs, () =>
      remote.#process.deliver(() => {
        const otherEnd = remote.#links.get(this.self.nodeId)
        if (otherEnd?.output !== output.reverse) return
        otherEnd.silentBeats = 0
        receive?.()
      }),
    )
  }

  #beat(): void {
    for (const [nodeId, link] of this.#links) {
      if (link.silentBeats++ >= SILENT_BEATS_MAX) this.disconnect(nodeId)
      else if (!link.hasSent) this.#write(link, HEARTBEAT_BYTES)
      link.hasSent = false
    }
  }

  /** Dials with backoff while the peer is a member. Only the node with the lower id dials. */
  #dial(peer: PeerAddress, backoffMs = RETRY_FIRST_MS): void {
    const { clock, network, random, listening } = this.#context
    const { nodeId } = this.self
    if (nodeId > peer.nodeId) return
    const handshakeMs = HANDSHAKE_ROUND_TRIPS * network.roundTripMs(nodeId, peer.nodeId)
    this.#process.schedule(random.fraction() * backoffMs + handshakeMs, () => {
      if (!this.#members.has(peer)) return
      const remote = listening.get(peer.nodeId)
      if (remote?.self !== peer || !remote.#members.has(this.self) || network.isBlocked(nodeId, peer.nodeId))
        return this.#dial(peer, Math.min(2 * backoffMs, RETRY_MS_MAX))
      const output = new TcpStream(clock, network, nodeId, peer.nodeId)
      remote.#process.deliver(() => remote.#open(this, output.reverse))
      this.#open(remote, output)
    })
  }

  #open(remote: TcpTransport, output: TcpStream): void {
    const peer = remote.self
    if (!this.#members.has(peer)) return
    this.disconnect(peer.nodeId)
    this.#links.set(peer.nodeId, { remote, output, hasSent: false, silentBeats: 0 })
    for (const listener of this.#peerListeners) listener.onPeerUp(peer, ownFeatures)
  }
}

/** Returns the CPU time to send or to receive a frame. */
export function frameCostMs({ streamFrameMs, streamBytesPerMs }: PointCosts, bytes: number): number {
  return Math.max(streamFrameMs, bytes / streamBytesPerMs)
}
