import { PeerCapabilities } from '../../core/capabilities.ts'
import { limits } from '../../core/limits.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type {
  PeerAddress,
  PeerChannel,
  PeerListener,
  PeerTransport,
} from '../../core/ports/peer-transport.ts'
import { steppedTimeout } from '../../core/stepped-timeout.ts'
import { streamCarrier } from './channel-carrier.ts'
import { ChannelStream } from './channel-stream.ts'
import { channelProtocol, decodeHello, optionalChannel, peerChannels } from './hello-codec.ts'
import type { MeshHost } from './mesh-host.ts'
import { MeshStats } from '../../core/mesh-stats.ts'
import { HANDSHAKE_TIMEOUT_MS_MAX, PeerConnector, type HelloFault } from './peer-connector.ts'
import type { PeerLink, PeerLinkListener } from './peer-link.ts'
import { PeerProbe } from './peer-probe.ts'
import type { SiblingSockets } from './sibling-sockets.ts'

export interface Libp2pPeerTransportComponents extends BasePorts {
  readonly host: MeshHost
  /** Unix sockets to this node's siblings: the nodes that were started on this machine with the same socket directory and secret. */
  readonly siblings?: SiblingSockets | undefined
}

export interface Libp2pPeerTransportOptions {
  readonly cluster: string
  /** True if peers may be unable to reach this node's port, so this node dials them sooner. Default: false. */
  readonly dialsEagerly?: boolean | undefined
}

const HEARTBEAT_MS = 1000

type FrameListener = (from: PeerAddress, frame: Uint8Array) => void

/**
 * Implements `PeerTransport` over a libp2p host, and over Unix sockets for peers that `siblings` reaches. `close` closes
 * only the links, not the host or the socket server.
 */
export class Libp2pPeerTransport implements PeerTransport {
  readonly stats = new MeshStats()
  readonly #components: Libp2pPeerTransportComponents
  readonly #options: Libp2pPeerTransportOptions
  readonly #connectors = new Map<NodeId, PeerConnector>()
  readonly #probes = new Map<NodeId, PeerProbe>()
  readonly #frameListeners = new Map<PeerChannel, FrameListener>()
  #onForward: FrameListener | undefined // cached from the map to avoid a lookup per frame
  readonly capabilities = new PeerCapabilities()
  readonly #peerListeners: PeerListener[] = [this.capabilities]
  readonly #drainListeners: ((nodeId: NodeId, channel: PeerChannel) => void)[] = []
  readonly #linkListener: PeerLinkListener
  #dirty: PeerLink[] = []
  /** Peer id → the last reason its hello was refused, so that repeated dials produce only one warning. */
  readonly #refused = new Map<string, string>()
  #self: { readonly nodeId: NodeId; readonly incarnation: Incarnation } | undefined
  #members: readonly PeerAddress[] = []
  #probed: readonly PeerAddress[] = []
  readonly #heartbeat: Timer
  #closed = false

  private constructor(components: Libp2pPeerTransportComponents, options: Libp2pPeerTransportOptions) {
    this.#components = components
    this.#options = options
    this.#heartbeat = components.clock.repeat(HEARTBEAT_MS, () => {
      for (const { link } of [...this.#connectors.values()]) link?.beat(components.clock.now())
    })
    this.#linkListener = {
      onUp: link => this.#onUp(link),
      onFrame: (link, channel, frame) => this.#onFrame(link, channel, frame),
      onDrain: (link, channel) => {
        for (const listener of this.#drainListeners) listener(link.peer.nodeId, channel)
      },
      onDown: (link, _reason, wasUp) => this.#onDown(link, wasUp),
    }
  }

  /** Creates the transport and registers it with the host. Only one transport per host is allowed. */
  static async create(
    components: Libp2pPeerTransportComponents,
    options: Libp2pPeerTransportOptions,
  ): Promise<Libp2pPeerTransport> {
    const transport = new Libp2pPeerTransport(components, options)
    const { host, siblings } = components
    host.onConnection((peerId, isInbound) => transport.#onConnection(peerId, isInbound))
    for (const channel of [...peerChannels, optionalChannel]) {
      await host.handle(channelProtocol(channel), (stream, peerId) =>
        transport.#onStream(channel, new ChannelStream(streamCarrier(stream)), peerId),
      )
    }
    siblings?.onStream((channel, stream, peerId) => transport.#onStream(channel, stream, peerId))
    return transport
  }

  get self(): { readonly peerId: string; readonly addresses: readonly string[] } {
    const { host, siblings } = this.#components
    const { peerId, addresses } = host
    return { peerId, addresses: siblings === undefined ? addresses : [...addresses, siblings.address] }
  }

  start(nodeId: NodeId, incarnation: Incarnation): void {
    if (this.#self !== undefined) throw new Error('the peer transport was started twice')
    this.#self = { nodeId, incarnation }
    this.setMembers(this.#members, this.#probed)
  }

  setMembers(members: readonly PeerAddress[], probed: readonly PeerAddress[] = []): void {
    this.#members = members
    this.#probed = probed
    if (this.#self === undefined || this.#closed) return
    const wanted = new Map(members.map(member => [member.nodeId, member]))
    for (const [nodeId, connector] of this.#connectors) {
      const member = wanted.get(nodeId)
      if (member !== undefined && isSameIncarnation(member, connector.peer)) continue
      this.#connectors.delete(nodeId)
      connector.stop(
        member === undefined ? 'the peer is no longer a member' : 'the peer has a new incarnation',
      )
    }
    for (const [nodeId, probe] of this.#probes) {
      if (probed.some(peer => isSameIncarnation(peer, probe.peer))) continue
      this.#probes.delete(nodeId)
      probe.stop()
    }
    this.#components.host.admit([...members, ...probed])
    this.#refused.clear()
    const { host, siblings, clock, random, logger } = this.#components
    const { cluster, dialsEagerly = false } = this.#options
    const context = { stats: this.stats, clock, random, logger, cluster, dialsEagerly, self: this.#self }
    for (const member of members) {
      if (this.#connectors.has(member.nodeId)) continue
      const route = siblings?.reaches(member) === true ? siblings : host
      const connector = new PeerConnector(member, { ...context, route, listener: this.#linkListener })
      this.#connectors.set(member.nodeId, connector)
    }
    for (const peer of probed)
      if (!this.#probes.has(peer.nodeId) && siblings?.reaches(peer) !== true)
        this.#probes.set(peer.nodeId, new PeerProbe(peer, { ...context, route: host }))
  }

  isReachable(nodeId: NodeId): boolean {
    // Siblings have no probe, because no firewall separates them.
    return this.#probes.get(nodeId)?.isConnected ?? this.#probed.some(peer => peer.nodeId === nodeId)
  }

  /** Returns the member's address and incarnation, whether or not its link is up; undefined for this node or a non-member. */
  peer(nodeId: NodeId): PeerAddress | undefined {
    return this.#connectors.get(nodeId)?.peer
  }

  isUp(nodeId: NodeId): boolean {
    return this.#connectors.get(nodeId)?.link?.isUp === true
  }

  send(nodeId: NodeId, channel: PeerChannel, frame: Uint8Array, highWaterBytes?: number): boolean {
    const link = this.#connectors.get(nodeId)?.link
    if (link === undefined) return false
    if (frame.length > limits.peerFrameBytesMax) {
      this.#components.logger.error(
        'dropped an outgoing frame that exceeds the size limit; this is a bug in Grapevine',
        {
          event: 'link.frame-too-large',
          peer: nodeId,
          channel,
          bytes: frame.length,
        },
      )
      return false
    }
    if (!link.send(channel, frame, highWaterBytes)) return false
    this.stats.countFrame(channel, frame.length)
    if (!link.isFlushDue) this.#markDirty(link)
    return true
  }

  sendPiece(
    nodeId: NodeId,
    channel: PeerChannel,
    head: Uint8Array,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const link = this.#connectors.get(nodeId)?.link
    if (link?.sendPiece(channel, head, source, start, end) !== true) return false
    this.stats.countFrame(channel, end - start)
    if (!link.isFlushDue) this.#markDirty(link)
    return true
  }

  onFrame(channel: PeerChannel, listener: FrameListener): void {
    this.#frameListeners.set(channel, listener)
    if (channel === 'forward') this.#onForward = listener
  }

  onDrain(listener: (nodeId: NodeId, channel: PeerChannel) => void): void {
    this.#drainListeners.push(listener)
  }

  addPeerListener(listener: PeerListener): void {
    this.#peerListeners.push(listener)
  }

  disconnect(nodeId: NodeId, reason: string): void {
    const link = this.#connectors.get(nodeId)?.link
    if (link === undefined) return
    this.#components.logger.warn('closing the link to a peer', {
      event: 'link.closing',
      peer: nodeId,
      reason,
    })
    link.close(reason)
  }

  close(): Promise<void> {
    this.#closed = true
    this.#heartbeat.cancel()
    for (const connector of this.#connectors.values()) connector.stop('this node is stopping')
    this.#connectors.clear()
    for (const probe of this.#probes.values()) probe.stop()
    return Promise.resolve()
  }

  #markDirty(link: PeerLink): void {
    link.isFlushDue = true
    if (this.#dirty.push(link) === 1) this.#components.clock.defer(this.#flush, 'output')
  }

  readonly #flush = (): void => {
    const links = this.#dirty
    this.#dirty = []
    this.stats.writes += links.length
    for (const link of links) link.flush()
  }

  #onUp(link: PeerLink): void {
    this.#refused.delete(link.peer.peerId)
    for (const listener of this.#peerListeners) listener.onPeerUp(link.peer, link.features)
  }

  #onDown(link: PeerLink, wasUp: boolean): void {
    if (!wasUp || this.#closed) return
    const silentMs = this.#components.clock.now() - link.heardAtMs
    for (const listener of this.#peerListeners) listener.onPeerDown(link.peer, silentMs)
  }

  #onFrame(link: PeerLink, channel: PeerChannel, frame: Uint8Array): void {
    if (channel === 'forward') this.#onForward?.(link.peer, frame)
    else this.#frameListeners.get(channel)?.(link.peer, frame)
  }

  #onConnection(peerId: string, isInbound: boolean): void {
    for (const connector of this.#connectors.values()) {
      if (connector.peer.peerId === peerId) connector.connected(isInbound)
    }
  }

  /** Handles an inbound stream. Its hello identifies the link that it belongs to. */
  #onStream(channel: PeerChannel, stream: ChannelStream, peerId: string): void {
    const timeout = steppedTimeout(this.#components.clock, HANDSHAKE_TIMEOUT_MS_MAX, () =>
      stream.close('timed out waiting for the peer’s hello'),
    )
    stream.setListener({
      onFrame: frame => {
        timeout.cancel()
        const fault = this.#onHello(channel, stream, peerId, frame)
        if (fault === undefined) return
        this.#logRefusal(peerId, fault)
        stream.close(fault.reason)
      },
      onDrain: () => undefined,
      onClose: () => timeout.cancel(),
    })
  }

  #onHello(
    channel: PeerChannel,
    stream: ChannelStream,
    peerId: string,
    frame: Uint8Array,
  ): HelloFault | undefined {
    if (this.#self === undefined || this.#closed) {
      return { reason: 'this node has not joined yet, or is stopping', isTransient: true }
    }
    const hello = decodeHello(frame)
    if (hello === undefined) return { reason: 'the peer’s first frame is not a hello', isTransient: false }
    for (const connector of this.#connectors.values()) {
      if (connector.peer.peerId === peerId) return connector.accept(channel, stream, hello)
    }
    return { reason: `the peer claims to be ${hello.nodeId} but is not a member`, isTransient: true }
  }

  #logRefusal(peerId: string, { reason, isTransient }: HelloFault): void {
    const { logger } = this.#components
    const fields = { peerId, reason }
    if (isTransient || this.#refused.get(peerId) === reason)
      logger.debug('refused a link', { event: 'link.refused', ...fields })
    else logger.warn('refused a link', { event: 'link.refused', ...fields })
    this.#refused.set(peerId, reason)
  }
}

function isSameIncarnation(a: PeerAddress, b: PeerAddress): boolean {
  return (
    a.incarnation === b.incarnation &&
    a.peerId === b.peerId &&
    a.addresses.length === b.addresses.length &&
    a.addresses.every((address, i) => address === b.addresses[i])
  )
}
