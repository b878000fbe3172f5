/**
 * Links between simulated brokers, with delay, one-way blocks, link failures that lose in-flight frames, and ends that
 * detect a failure at different times. Each end sends a heartbeat every second and, as in the libp2p transport, closes
 * after five seconds of silence. A closed link is redialled after a random delay.
 *
 * The `PeerTransport` guarantee holds: while a link is up, the frames of a channel arrive in order and without gaps.
 */
import { ownFeatures, PeerCapabilities } from '../../core/capabilities.ts'
import { limits } from '../../core/limits.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  PeerAddress,
  PeerChannel,
  PeerListener,
  PeerTransport,
} from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import type { NetworkConditions } from './network-conditions.ts'
import { Pipe } from './pipe.ts'
import type { ProcessClock } from './process-clock.ts'
import type { Trace } from './trace.ts'

const HEARTBEAT_MS = 1000
const IDLE_TIMEOUT_MS = 5000
const DIAL_MIN_MS = 50
const DIAL_MAX_MS = 1000
const HEARTBEAT_BYTES = 8
const HANDSHAKE_MS = 10_000

export interface MeshContext {
  readonly clock: Clock
  readonly conditions: NetworkConditions
  readonly random: Random
  readonly trace?: Trace
  /** Makes the network fault-free: handshakes and frames take this long, nothing in flight is lost, and idle links run no timers. */
  readonly fixedDelayMs?: number
}

export class MeshNetwork {
  /** Feature flags of nodes that run a different version. */
  readonly features = new Map<NodeId, number>()
  /** The machine of each worker. Workers of one machine share an address, which makes them siblings. */
  readonly machines = new Map<NodeId, string>()
  /** Bytes sent on the `session` channel, which carries migrations. */
  sessionBytes = 0
  readonly #context: MeshContext
  readonly #transports = new Map<string, MeshTransport>()
  #made = 0

  constructor(context: MeshContext) {
    this.#context = context
  }

  /** Creates the transport for a new broker on the node's machine, with a new peer id. */
  transport(nodeId: NodeId, clock: ProcessClock): MeshTransport {
    const transport = new MeshTransport(`peer-${++this.#made}`, nodeId, clock, this, this.#context)
    this.#transports.set(transport.self.peerId, transport)
    return transport
  }

  /** Returns the peer's transport, if it is running and neither direction is blocked. */
  reach(from: MeshTransport, peer: PeerAddress): MeshTransport | undefined {
    const { conditions } = this.#context
    const other = this.#transports.get(peer.peerId)
    if (other === undefined || other.isClosed || !other.is(peer)) return undefined
    if (other.clock.isStopped || other.clock.isDead) return undefined
    const isBlocked =
      conditions.isBlocked(from.nodeId, other.nodeId) || conditions.isBlocked(other.nodeId, from.nodeId)
    return isBlocked ? undefined : other
  }

  /** Tries to link `from` with `peer`. Returns false if it cannot, for example if either direction is blocked. */
  dial(from: MeshTransport, peer: PeerAddress): boolean {
    const other = this.reach(from, peer)
    const back = other?.members.find(member => from.is(member))
    if (other === undefined || back === undefined) return false
    if (other.hasEndTo(from.self.peerId)) {
      // The other end has not yet noticed that the previous link is down. Close it, so that a later dial succeeds.
      other.closeEndTo(from.self.peerId)
      return false
    }
    const here = new LinkEnd(from, peer, this.#context)
    const there = new LinkEnd(other, back, this.#context)
    here.join(there)
    there.join(here)
    return true
  }

  /** Restarts the idle timeout of every link. */
  keepAlive(): void {
    for (const transport of this.#transports.values()) transport.keepAlive()
  }

  forget(transport: MeshTransport): void {
    this.#transports.delete(transport.self.peerId)
  }
}

class LinkEnd {
  readonly peer: PeerAddress
  readonly owner: MeshTransport
  readonly #context: MeshContext
  readonly #pipes = new Map<PeerChannel | 'control', Pipe>()
  readonly #queuedBytes = new Map<PeerChannel, number>()
  readonly #refused = new Set<PeerChannel>()
  #other!: LinkEnd
  #state: 'opening' | 'up' | 'closed' = 'opening'
  #lastReceivedMs: number
  /** The world's time at which the last input that was read reached the machine. A paused process reads it later. */
  #heardAtMs: number
  #heartbeatTimer: Timer | undefined
  #early: (() => void)[] = []

  constructor(owner: MeshTransport, peer: PeerAddress, context: MeshContext) {
    this.owner = owner
    this.peer = peer
    this.#context = context
    this.#lastReceivedMs = owner.clock.now()
    this.#heardAtMs = context.clock.now()
  }

  get isUp(): boolean {
    return this.#state === 'up'
  }

  /** Starts the handshake, which takes one round trip. If it times out, the peer is redialled. */
  join(other: LinkEnd): void {
    this.#other = other
    this.owner.attach(this)
    const { clock, conditions, fixedDelayMs } = this.#context
    const delayMs = fixedDelayMs ?? 2 * conditions.delayMs(this.owner.nodeId, other.owner.nodeId, 100)
    const isInTime = delayMs <= HANDSHAKE_MS
    clock.schedule(Math.min(delayMs, HANDSHAKE_MS), () =>
      this.owner.clock.deliver(() => (isInTime ? this.#goUp() : this.close())),
    )
  }

  send(channel: PeerChannel, frame: Uint8Array): boolean {
    const queued = this.#queuedBytes.get(channel) ?? 0
    if (this.#state !== 'up' || frame.length > limits.peerFrameBytesMax) return false
    if (queued + frame.length > limits.peerQueueBytesMax) {
      this.#refused.add(channel)
      return false
    }
    this.#queuedBytes.set(channel, queued + frame.length)
    // Allocate from Node's pool, which is cheap, but pass a plain Uint8Array: the port does not guarantee a Buffer.
    const { buffer, byteOffset } = Buffer.from(frame)
    const copy = new Uint8Array(buffer, byteOffset, frame.length)
    const { trace } = this.#context
    trace?.detail(this.owner.nodeId, `→ ${this.peer.nodeId} ${channel} ${copy.length} B`)
    trace?.bytes(copy)
    if (channel === 'session') this.owner.onSessionFrameSent?.(this.peer, copy)
    this.#pipe(channel).push(copy.length, () => {
      this.#other.arrive(() => this.#other.#receive(channel, copy))
      this.owner.clock.deliver(() => this.#sent(channel, copy.length))
    })
    return true
  }

  /** Runs the task in this end's process. Holds it while the link is opening and drops it if the link is closed. */
  arrive(task: () => void): void {
    const arrivedAtMs = this.#context.clock.now()
    this.owner.clock.deliver(() => {
      this.#heardAtMs = arrivedAtMs
      if (this.#state === 'opening') this.#early.push(task)
      else if (this.#state === 'up') task()
    })
  }

  /** Closes this end. The other end notices later, for example when the close arrives or its heartbeat timeout expires. */
  close(): void {
    if (!this.#shut()) return
    this.#pipe('control').push(HEARTBEAT_BYTES, () => {
      this.#closePipes()
      this.#other.owner.clock.deliver(() => this.#other.onRemoteClose())
    })
    for (const [channel, pipe] of this.#pipes) if (channel !== 'control') pipe.close()
  }

  onRemoteClose(): void {
    if (this.#shut()) this.#closePipes()
  }

  #goUp(): void {
    if (this.#state !== 'opening' || this.owner.isClosed) return
    this.#state = 'up'
    this.#lastReceivedMs = this.owner.clock.now()
    this.#context.trace?.detail(this.owner.nodeId, `link with ${this.peer.nodeId} is up`)
    if (this.#context.fixedDelayMs === undefined)
      this.#heartbeatTimer = this.owner.clock.repeat(HEARTBEAT_MS, () => this.#sendHeartbeat())
    for (const listener of this.owner.peerListeners)
      listener.onPeerUp(this.peer, this.owner.featuresOf(this.peer.nodeId))
    for (const task of this.#early.splice(0)) task()
  }

  #sendHeartbeat(): void {
    if (this.#state !== 'up') return
    if (this.owner.clock.now() - this.#lastReceivedMs > IDLE_TIMEOUT_MS) {
      this.close()
      return
    }
    this.#pipe('control').push(HEARTBEAT_BYTES, () => this.#other.arrive(() => this.#other.markReceived()))
  }

  keepAlive(): void {
    this.#heardAtMs = this.#context.clock.now()
    this.markReceived()
  }

  markReceived(): void {
    this.#lastReceivedMs = this.owner.clock.now()
  }

  #receive(channel: PeerChannel, frame: Uint8Array): void {
    this.markReceived()
    if (this.#state !== 'up') return
    this.owner.frameListeners.get(channel)?.(this.peer, frame)
  }

  #sent(channel: PeerChannel, bytes: number): void {
    const queued = (this.#queuedBytes.get(channel) ?? 0) - bytes
    this.#queuedBytes.set(channel, queued)
    if (this.#state !== 'up' || queued >= limits.peerQueueBytesMax / 2) return
    if (!this.#refused.delete(channel)) return
    for (const listener of this.owner.drainListeners) listener(this.peer.nodeId, channel)
  }

  #shut(): boolean {
    if (this.#state === 'closed') return false
    const wasUp = this.#state === 'up'
    this.#state = 'closed'
    this.#heartbeatTimer?.cancel()
    this.#early = []
    this.owner.detach(this)
    if (wasUp && !this.owner.isClosed) {
      this.#context.trace?.detail(this.owner.nodeId, `link with ${this.peer.nodeId} is down`)
      const { clock, fixedDelayMs } = this.#context
      const silentMs = fixedDelayMs ?? clock.now() - this.#heardAtMs
      for (const listener of this.owner.peerListeners) listener.onPeerDown(this.peer, silentMs)
    }
    return true
  }

  #pipe(channel: PeerChannel | 'control'): Pick<Pipe, 'push'> {
    const found = this.#pipes.get(channel)
    if (found !== undefined) return found
    const { clock, conditions, fixedDelayMs } = this.#context
    if (fixedDelayMs !== undefined) return { push: (_, deliver) => clock.schedule(fixedDelayMs, deliver) }
    const pipe = new Pipe(clock, conditions, this.owner.nodeId, this.#other.owner.nodeId)
    this.#pipes.set(channel, pipe)
    return pipe
  }

  #closePipes(): void {
    for (const pipe of this.#pipes.values()) pipe.close()
  }
}

export class MeshTransport implements PeerTransport {
  readonly self: { readonly peerId: string; readonly addresses: readonly string[] }
  readonly nodeId: NodeId
  readonly clock: ProcessClock
  readonly capabilities = new PeerCapabilities()
  readonly peerListeners: PeerListener[] = [this.capabilities]
  readonly drainListeners: ((nodeId: NodeId, channel: PeerChannel) => void)[] = []
  readonly frameListeners = new Map<PeerChannel, (from: PeerAddress, frame: Uint8Array) => void>()
  onSessionFrameSent: ((to: PeerAddress, frame: Uint8Array) => void) | undefined
  readonly #network: MeshNetwork
  readonly #context: MeshContext
  readonly #ends = new Map<string, LinkEnd>()
  /** The same ends by the peer's node id. A node briefly has several while it restarts. */
  readonly #endsByNode = new Map<NodeId, readonly LinkEnd[]>()
  #identity: { readonly nodeId: NodeId; readonly incarnation: Incarnation } | undefined
  #members: readonly PeerAddress[] = []
  #probed: readonly PeerAddress[] = []
  #dialTimer: Timer | undefined
  #isClosed = false

  constructor(
    peerId: string,
    nodeId: NodeId,
    clock: ProcessClock,
    network: MeshNetwork,
    context: MeshContext,
  ) {
    this.self = { peerId, addresses: [`/sim/${network.machines.get(nodeId) ?? nodeId}`] }
    this.nodeId = nodeId
    this.clock = clock
    this.#network = network
    this.#context = context
  }

  featuresOf(nodeId: NodeId): number {
    return this.#network.features.get(nodeId) ?? ownFeatures
  }

  get members(): readonly PeerAddress[] {
    return this.#identity === undefined || this.#isClosed ? [] : this.#members
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  is(member: PeerAddress): boolean {
    return (
      member.peerId === this.self.peerId &&
      member.nodeId === this.#identity?.nodeId &&
      member.incarnation === this.#identity.incarnation
    )
  }

  attach(end: LinkEnd): void {
    const { peerId, nodeId } = end.peer
    this.#ends.set(peerId, end)
    this.#endsByNode.set(nodeId, [...(this.#endsByNode.get(nodeId) ?? []), end])
  }

  detach(end: LinkEnd): void {
    const { peerId, nodeId } = end.peer
    if (this.#ends.get(peerId) === end) this.#ends.delete(peerId)
    this.#endsByNode.set(nodeId, this.#endsByNode.get(nodeId)?.filter(other => other !== end) ?? [])
    this.#dialSoon(true)
  }

  keepAlive(): void {
    for (const end of this.#ends.values()) end.keepAlive()
  }

  hasEndTo(peerId: string): boolean {
    return this.#ends.has(peerId)
  }

  closeEndTo(peerId: string): void {
    this.clock.deliver(() => this.#ends.get(peerId)?.close())
  }

  start(nodeId: NodeId, incarnation: Incarnation): void {
    if (this.#identity !== undefined) throw new Error('the peer transport was started twice')
    this.#identity = { nodeId, incarnation }
    this.#dialSoon()
  }

  setMembers(members: readonly PeerAddress[], probed: readonly PeerAddress[] = []): void {
    this.#members = members
    this.#probed = probed
    const incarnations = new Map(members.map(({ peerId, incarnation }) => [peerId, incarnation]))
    for (const end of [...this.#ends.values()])
      if (incarnations.get(end.peer.peerId) !== end.peer.incarnation) end.close()
    this.#dialSoon()
  }

  isReachable(nodeId: NodeId): boolean {
    const peer = this.#probed.find(probed => probed.nodeId === nodeId)
    const other = peer && this.#network.reach(this, peer)
    return other !== undefined && [...other.#members, ...other.#probed].some(known => this.is(known))
  }

  isUp(nodeId: NodeId): boolean {
    return this.#upEnd(nodeId) !== undefined
  }

  send(nodeId: NodeId, channel: PeerChannel, frame: Uint8Array): boolean {
    const isSent = this.#upEnd(nodeId)?.send(channel, frame) === true
    if (isSent && channel === 'session') this.#network.sessionBytes += frame.length
    return isSent
  }

  /** Sends `head` and `source[start, end)` as one frame, without coalescing consecutive calls. */
  sendPiece(
    nodeId: NodeId,
    channel: PeerChannel,
    head: Uint8Array,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    return this.send(nodeId, channel, Buffer.concat([head, source.subarray(start, end)]))
  }

  onFrame(channel: PeerChannel, listener: (from: PeerAddress, frame: Uint8Array) => void): void {
    this.frameListeners.set(channel, listener)
  }

  onDrain(listener: (nodeId: NodeId, channel: PeerChannel) => void): void {
    this.drainListeners.push(listener)
  }

  addPeerListener(listener: PeerListener): void {
    this.peerListeners.push(listener)
  }

  disconnect(nodeId: NodeId): void {
    this.#upEnd(nodeId)?.close()
  }

  close(): Promise<void> {
    this.crash()
    return Promise.resolve()
  }

  /** Closes all links, as the kernel does when a process crashes. */
  crash(): void {
    this.#isClosed = true
    this.#dialTimer?.cancel()
    for (const end of [...this.#ends.values()]) end.close()
    this.#network.forget(this)
  }

  #upEnd(nodeId: NodeId): LinkEnd | undefined {
    return this.#endsByNode.get(nodeId)?.find(end => end.isUp)
  }

  #dialSoon(isRedial = false): void {
    if (this.#isClosed || this.#dialTimer !== undefined) return
    const { random, fixedDelayMs } = this.#context
    if (fixedDelayMs !== undefined) {
      this.clock.schedule(isRedial ? fixedDelayMs + DIAL_MIN_MS : 0, () => this.#dialMembers())
      return
    }
    const delayMs = DIAL_MIN_MS + random.fraction() * (DIAL_MAX_MS - DIAL_MIN_MS) * 0.3
    this.#dialTimer = this.clock.schedule(delayMs, () => {
      this.#dialTimer = undefined
      if (!this.#dialMembers()) this.#dialSoon()
    })
  }

  /** Dials every member without a link. Returns false if a dial failed. */
  #dialMembers(): boolean {
    return this.members
      .map(peer => this.hasEndTo(peer.peerId) || this.#network.dial(this, peer))
      .every(Boolean)
  }
}
