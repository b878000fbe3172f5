/**
 * Runs the unmodified `@libp2p/gossipsub` with the broker's options, in place of a libp2p host: it gives the library streams over the
 * simulated connections, and charges CPU time for each RPC. The library uses global timers, so it needs `withVirtualGlobals`.
 */
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import type { GossipSub, GossipSubComponents } from '@libp2p/gossipsub'
import { RPC } from '@libp2p/gossipsub/message'
import { start, stop, type PeerId, type PrivateKey, type Topology } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import type { Clock } from '../../core/ports/clock.ts'
import type { Gossip, GossipListener } from '../../core/ports/gossip.ts'
import { areSiblings } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import { GossipsubGossip, gossipsubService } from '../../gossip/gossipsub-adapter.ts'
import { gossipsubTuning } from '../../gossip/gossipsub-tuning.ts'
import { silentLogger } from '../../src/mesh/silent-logger.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import type { CpuCore } from '../world/cpu-core.ts'
import { CLUSTER, type PointCosts, type PointSettings } from './point.ts'
import { inOrder, type TcpStream } from './tcp-stream.ts'
import type { TcpTransport } from './tcp-transport.ts'
import { waitingTime } from './waiting-time.ts'

/** The broker does not score addresses, so all peers can have the same. */
const REMOTE_ADDRESS = multiaddr('/ip4/127.0.0.1/tcp/1')

export interface HostIdentity {
  readonly privateKey: PrivateKey
  readonly peerId: PeerId
  readonly core: CpuCore
}

/** The state that all hosts of a run share. */
export class GossipsubNetwork {
  readonly traffic = { copies: 0, duplicates: 0, told: 0, asked: 0, bytes: 0 }
  readonly byPeerId = new Map<string, HostIdentity>()
  /** The receiving end of the gossip stream on each direction of a connection. */
  readonly inputs = new WeakMap<TcpStream, InboundStream>()
  readonly clock: Clock
  readonly costs: PointCosts
  readonly tuning: typeof gossipsubTuning
  /** Draws the latency of a hop beyond its network delay and CPU time. */
  readonly hopWaitMs: () => number
  readonly #random: Random

  constructor(clock: Clock, settings: PointSettings, costs: PointCosts) {
    this.clock = clock
    this.costs = costs
    this.tuning = tuningOf(settings)
    this.#random = SeededRandom.for(settings.seed, 'gossip')
    const workMs = costs.gossipSendMs + costs.gossipReceiveMs + costs.wakeMs
    this.hopWaitMs = waitingTime(costs.gossipHopMsP50, costs.gossipHopMsP99, workMs, this.#random)
  }

  async createIdentity(core: CpuCore): Promise<HostIdentity> {
    const privateKey = await generateKeyPairFromSeed('Ed25519', this.#random.bytes(32))
    const identity = { privateKey, peerId: peerIdFromPrivateKey(privateKey), core }
    this.byPeerId.set(identity.peerId.toString(), identity)
    return identity
  }
}

export class GossipsubHost implements Gossip {
  readonly #network: GossipsubNetwork
  readonly #core: CpuCore
  readonly #service: GossipSub
  #gossip: GossipsubGossip | undefined
  #listener: GossipListener | undefined
  #onStream: ((stream: InboundStream, connection: object) => void) | undefined
  #topology: Topology | undefined

  constructor({ core, ...identity }: HostIdentity, network: GossipsubNetwork) {
    this.#network = network
    this.#core = core
    // Only the parts of libp2p that gossipsub uses with the broker's options.
    const components = {
      ...identity,
      logger: silentLogger,
      peerStore: { merge: async () => {} },
      registrar: {
        handle: (_: string, onStream: () => void) => (this.#onStream = onStream),
        register: (_: string, topology: Topology) => (this.#topology = topology),
        unhandle: () => (this.#onStream = undefined),
        unregister: () => (this.#topology = undefined),
      },
    }
    this.#service = gossipsubService(CLUSTER, network.tuning)(components as unknown as GossipSubComponents)
  }

  /** Starts gossipsub, which then uses every link to another machine. Siblings have no libp2p connection. */
  async start(transport: TcpTransport): Promise<void> {
    const { traffic, costs, byPeerId } = this.#network
    await start(this.#service)
    this.#gossip = new GossipsubGossip(this.#service, CLUSTER)
    this.#gossip.onMessage((message, from) => {
      traffic.duplicates-- // `#send` counts every copy that arrives
      this.#core.spend(costs.gossipChangeMs)
      this.#listener?.(message, from)
    })
    transport.addPeerListener({
      onPeerUp: peer => {
        if (areSiblings(peer, transport.self)) return
        const { nodeId, peerId } = peer
        this.#connect(byPeerId.get(peerId)!, transport.outputTo(nodeId)!, transport.self.nodeId < nodeId)
      },
      onPeerDown: ({ peerId }) => void this.#topology?.onDisconnect?.(byPeerId.get(peerId)!.peerId),
    })
  }

  stop(): Promise<void> {
    return stop(this.#service)
  }

  publish(message: Uint8Array): boolean {
    return this.#gossip?.publish(message) === true
  }

  onMessage(listener: GossipListener): void {
    this.#listener = listener
  }

  /** Gives gossipsub the peer's stream, upon which it opens its own. */
  #connect({ peerId: remotePeer, core }: HostIdentity, output: TcpStream, isDialler: boolean): void {
    const input = new InboundStream()
    this.#network.inputs.set(output.reverse, input)
    const receiver = { core, lastArrivalMs: 0 }
    this.#onStream?.(input, {
      remotePeer,
      remoteAddr: REMOTE_ADDRESS,
      direction: isDialler ? 'outbound' : 'inbound',
      newStream: async ([protocol]: readonly string[]) => ({
        protocol,
        send: (data: Pick<Uint8Array, 'subarray'>) => this.#send(data.subarray(), output, receiver),
        addEventListener: () => {},
        close: async () => {},
      }),
    })
  }

  #send(
    frame: Uint8Array,
    output: TcpStream,
    receiver: { readonly core: CpuCore; lastArrivalMs: number },
  ): void {
    const { clock, costs, traffic, inputs, hopWaitMs } = this.#network
    const lengthBytes = frame.findIndex(byte => byte < 0x80) + 1
    const { messages, control } = RPC.decode(frame.subarray(lengthBytes))
    traffic.copies += messages.length
    traffic.told += control?.ihave.length ?? 0
    traffic.asked += control?.iwant.length ?? 0
    traffic.bytes += frame.length
    const receive = (): void => {
      if (inputs.get(output)?.push(frame) === true) traffic.duplicates += messages.length
    }
    this.#core.spend(costs.gossipSendMs)
    output.write(frame.length, this.#core.outputDelayMs, () => {
      receiver.lastArrivalMs = inOrder(receiver.lastArrivalMs, clock.now() + hopWaitMs())
      clock.schedule(receiver.lastArrivalMs - clock.now(), () =>
        receiver.core.run(costs.gossipReceiveMs, receive),
      )
    })
  }
}

/** Needs no buffer: promises settle between simulation events, so gossipsub has asked for the next frame before it arrives. */
class InboundStream implements AsyncIterable<Uint8Array> {
  #resolveRead: ((result: IteratorResult<Uint8Array>) => void) | undefined;

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    return { next: () => new Promise(resolve => (this.#resolveRead = resolve)) }
  }

  /** Returns false if gossipsub has closed the stream. */
  push(frame: Uint8Array): boolean {
    this.#resolveRead?.({ value: frame })
    return this.#resolveRead !== undefined
  }

  async close(): Promise<void> {
    this.#resolveRead = undefined
  }
}

/** Returns the broker's options with the point's settings. The bounds of the mesh degree keep their proportions. */
function tuningOf({
  gossipDegree,
  gossipLazy,
  heartbeatMs,
  floodPublish,
}: PointSettings): typeof gossipsubTuning {
  const { D, Dlo, Dhi, Dscore } = gossipsubTuning
  const scaled = (bound: number): number => Math.ceil((bound * gossipDegree) / D)
  return {
    ...gossipsubTuning,
    D: gossipDegree,
    Dlo: scaled(Dlo),
    Dhi: scaled(Dhi),
    Dscore: scaled(Dscore),
    Dlazy: gossipLazy,
    heartbeatInterval: heartbeatMs,
    floodPublish,
  }
}
