import { isIP } from 'node:net'
import { lookup } from 'node:dns/promises'
import { identify, type Identify } from '@libp2p/identify'
import type { Connection, Libp2p, PrivateKey, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2pOptions } from 'libp2p'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { PeerAddress, PeerChannel } from '../../core/ports/peer-transport.ts'
import { streamCarrier } from './channel-carrier.ts'
import { ChannelStream } from './channel-stream.ts'
import { channelProtocol, peerChannels } from './hello-codec.ts'
import { MemberGater, splitPeerId } from './member-gater.ts'
import type { PeerRoute } from './peer-route.ts'
import { tlsEncrypter } from './tls-encrypter.ts'
import { silentLogger } from './silent-logger.ts'

interface Services<Pubsub> extends Record<string, unknown> {
  identify: Identify
  pubsub: Pubsub
}

/** Builds the pubsub service from libp2p's components. The gossip adapter provides an implementation. */
export type PubsubFactory<Pubsub> = NonNullable<Libp2pOptions<Services<Pubsub>>['services']>['pubsub']

export interface MeshHostOptions<Pubsub> {
  /** The host's private key, as returned by `openHostKey`. */
  readonly privateKey: PrivateKey
  /** IP address or host name to listen on, or the absolute path of a directory for a Unix socket. */
  readonly listenHost: string
  /** 0 picks a free port. */
  readonly listenPort: number
  /** Addresses advertised to peers instead of the listen address: `host:port`, `[v6]:port` or multiaddrs. */
  readonly announceAddresses?: readonly string[]
  /** Multiaddrs advertised before the listen address, which remains a fallback. */
  readonly preferredAddresses?: readonly string[] | undefined
  readonly pubsub: PubsubFactory<Pubsub>
  readonly logger: Logger
}

/** Raises libp2p's connection limits, whose defaults drop connections when many members start together. */
const CONNECTIONS_MAX = 4096
/**
 * Time allowed for libp2p's exchanges with a member, which may be overloaded. Identify is not retried, and gossipsub
 * depends on it. `PeerConnector` and the link's heartbeat detect a dead connection sooner.
 */
const EXCHANGE_TIMEOUT_MS = 60_000
/**
 * Passed to `net.connect`. The kernel accepts connections for an overloaded member too, so after this timeout the next address is tried.
 */
const DIAL_OPTIONS = { noDelay: true, timeout: 6000 }

/**
 * A libp2p host, on TCP or a Unix socket, that accepts and dials only cluster members. It does no discovery and persists no state.
 *
 * When one connection to a peer closes, all are closed: gossipsub keeps its streams on one connection and does not move
 * them to another.
 */
export class MeshHost<Pubsub = unknown> implements PeerRoute {
  readonly #libp2p: Libp2p<Services<Pubsub>>
  readonly #gater: MemberGater
  /** The peers that libp2p's peer store may have an entry for. */
  readonly #stored = new Set<string>()

  /** Use `createMeshHost`. */
  constructor(libp2p: Libp2p<Services<Pubsub>>, gater: MemberGater) {
    this.#libp2p = libp2p
    this.#gater = gater
    libp2p.addEventListener('connection:close', event =>
      this.dropConnections(event.detail.remotePeer.toString()),
    )
  }

  get peerId(): string {
    return this.#libp2p.peerId.toString()
  }

  /** Dialable multiaddrs, including the peer id. Loopback addresses are listed only if there are no others. */
  get addresses(): readonly string[] {
    const all = this.#libp2p.getMultiaddrs().map(String)
    const reachable = all.filter(
      address => !address.startsWith('/ip4/127.') && !address.startsWith('/ip6/::1/'),
    )
    return reachable.length > 0 ? reachable : all
  }

  get pubsub(): Pubsub {
    return this.#libp2p.services.pubsub
  }

  /** Replaces the set of allowed peers and drops connections to all others. */
  admit(members: Iterable<PeerAddress>): void {
    const admitted = new Map<string, ReadonlySet<string>>()
    for (const { peerId, addresses } of members) {
      admitted.set(peerId, new Set(addresses.map(address => splitPeerId(address)[0])))
    }
    this.#forgetFormerPeers(admitted)
    this.#gater.admit(admitted)
    for (const connection of this.#libp2p.getConnections()) {
      const peerId = connection.remotePeer.toString()
      if (!admitted.has(peerId)) this.dropConnections(peerId)
    }
  }

  /** Keeps the entry of a peer that is still connected, because libp2p needs it to report the disconnect to gossipsub. */
  #forgetFormerPeers(admitted: ReadonlyMap<string, unknown>): void {
    for (const peerId of admitted.keys()) this.#stored.add(peerId)
    for (const peerId of this.#stored) {
      if (admitted.has(peerId) || this.#gater.isAdmitted(peerId)) continue
      const isConnected = this.#libp2p
        .getConnections()
        .some(({ remotePeer }) => remotePeer.toString() === peerId)
      if (isConnected) continue
      this.#stored.delete(peerId)
      void this.#deletePeer(peerId)
    }
  }

  async #deletePeer(peerId: string): Promise<void> {
    try {
      await this.#libp2p.peerStore.delete(peerIdFromString(peerId))
    } catch {
      // A member record can name an invalid peer id, which has no entry.
    }
  }

  /** Returns the open connection to an admitted peer, or dials a new one. Rejects if the peer is unreachable. */
  async connect(peer: PeerAddress, signal: AbortSignal): Promise<Connection> {
    const addresses = peer.addresses.map(text => multiaddr(`${splitPeerId(text)[0]}/p2p/${peer.peerId}`))
    return this.#libp2p.dial(addresses, { signal })
  }

  async openChannels(peer: PeerAddress, signal: AbortSignal): Promise<readonly ChannelStream[]> {
    const connection = await this.connect(peer, signal)
    const streams = await Promise.all(
      peerChannels.map(channel => connection.newStream(channelProtocol(channel), { signal })),
    )
    return streams.map(stream => new ChannelStream(streamCarrier(stream)))
  }

  async openChannel(peer: PeerAddress, channel: PeerChannel): Promise<ChannelStream> {
    const [connection] = this.#libp2p.getConnections(peerIdFromString(peer.peerId))
    if (connection === undefined) throw new Error('the connection is closed')
    return new ChannelStream(streamCarrier(await connection.newStream(channelProtocol(channel))))
  }

  isConnected(peerId: string): boolean {
    return this.#libp2p.getConnections(peerIdFromString(peerId)).some(({ status }) => status === 'open')
  }

  /** Calls `listener` for each stream a peer opens with `protocol`. */
  async handle(protocol: string, listener: (stream: Stream, peerId: string) => void): Promise<void> {
    await this.#libp2p.handle(protocol, (stream, connection) => {
      listener(stream, connection.remotePeer.toString())
    })
  }

  /** Calls `listener` for each new connection, inbound or outbound. */
  onConnection(listener: (peerId: string, isInbound: boolean) => void): void {
    this.#libp2p.addEventListener('connection:open', ({ detail }) =>
      listener(detail.remotePeer.toString(), detail.direction === 'inbound'),
    )
  }

  dropConnections(peerId: string): void {
    for (const connection of this.#libp2p.getConnections(peerIdFromString(peerId))) {
      if (connection.status !== 'open') continue
      try {
        connection.abort(new Error('dropped'))
      } catch {
        // libp2p tried to write to a socket that is already closed.
      }
    }
  }

  async close(): Promise<void> {
    await this.#libp2p.stop()
  }
}

/** Creates a listening host. Throws `GrapevineError` PORT_IN_USE or ADDRESS_UNAVAILABLE naming the address. */
export async function createMeshHost<Pubsub>(options: MeshHostOptions<Pubsub>): Promise<MeshHost<Pubsub>> {
  const { logger, preferredAddresses = [] } = options
  const gater = new MemberGater(peerId =>
    logger.debug('refused a connection from a non-member', { event: 'link.non-member-refused', peerId }),
  )
  const listenAddress = await listenMultiaddr(options.listenHost, options.listenPort)
  try {
    const libp2p = await createLibp2p<Services<Pubsub>>({
      privateKey: options.privateKey,
      addresses: {
        listen: [listenAddress],
        announce: (options.announceAddresses ?? []).map(announcedMultiaddr),
        announceFilter: own => [...preferredAddresses.map(address => multiaddr(address)), ...own],
      },
      transports: [tcp({ backlog: limits.listenBacklog, dialOpts: DIAL_OPTIONS })],
      connectionEncrypters: [tlsEncrypter(peerId => gater.denyInboundEncryptedConnection(peerId))],
      connectionGater: gater,
      connectionManager: {
        maxConnections: CONNECTIONS_MAX,
        maxIncomingPendingConnections: CONNECTIONS_MAX,
        inboundConnectionThreshold: CONNECTIONS_MAX,
        maxParallelDials: CONNECTIONS_MAX,
        // `PeerConnector` chooses the order.
        addressSorter: () => 0,
        addressDialTimeout: EXCHANGE_TIMEOUT_MS,
        inboundUpgradeTimeout: EXCHANGE_TIMEOUT_MS,
        inboundStreamProtocolNegotiationTimeout: EXCHANGE_TIMEOUT_MS,
        outboundStreamProtocolNegotiationTimeout: EXCHANGE_TIMEOUT_MS,
      },
      // By default an entry expires after six hours. Gossipsub then misses that peer's disconnect, and keeps the peer forever.
      peerStore: { maxPeerAge: Infinity },
      // Links have their own heartbeat, and libp2p's monitor throws from its timer on a half-closed connection.
      connectionMonitor: { enabled: false },
      services: { identify: identify({ timeout: EXCHANGE_TIMEOUT_MS }), pubsub: options.pubsub },
      logger: silentLogger,
    })
    return new MeshHost(libp2p, gater)
  } catch (error) {
    throw listenError(error, `${options.listenHost}:${options.listenPort}`)
  }
}

async function listenMultiaddr(host: string, port: number): Promise<string> {
  // A new name for each process, because a killed process leaves its socket file behind.
  if (host.startsWith('/')) return `/unix/${encodeURIComponent(`${host}/.mesh-${process.pid}`)}`
  if (isIP(host) !== 0) return ipMultiaddr(host, port)
  try {
    return ipMultiaddr((await lookup(host)).address, port)
  } catch (error) {
    throw new GrapevineError(
      'ADDRESS_UNAVAILABLE',
      `the mesh listen host ${host} cannot be resolved (${errorMessage(error)}): set an IP address of this machine`,
      { cause: error },
    )
  }
}

function ipMultiaddr(ip: string, port: string | number): string {
  return `/${isIP(ip) === 6 ? 'ip6' : 'ip4'}/${ip}/tcp/${port}`
}

function announcedMultiaddr(address: string): string {
  if (address.startsWith('/')) return multiaddr(address).toString()
  const at = address.lastIndexOf(':')
  const host = address.slice(0, at).replace(/^\[|\]$/g, '')
  const port = address.slice(at + 1)
  return isIP(host) === 0 ? `/dns/${host}/tcp/${port}` : ipMultiaddr(host, port)
}

function listenError(error: unknown, address: string): unknown {
  const message = errorMessage(error)
  if (message.includes('EADDRINUSE')) {
    return new GrapevineError(
      'PORT_IN_USE',
      `the mesh address ${address} is in use by another process: stop it or choose another mesh port`,
      { cause: error },
    )
  }
  if (/EADDRNOTAVAIL|EACCES|ENOTFOUND/.test(message)) {
    return new GrapevineError(
      'ADDRESS_UNAVAILABLE',
      `the mesh cannot listen on ${address}: it is not an address of this machine, or not permitted; choose another`,
      { cause: error },
    )
  }
  return error
}
