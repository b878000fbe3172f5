/**
 * One incarnation of a broker, reduced to the parts that propagate subscriptions: the production interest exchange and remote index,
 * wired as in `src/node/assembly/routing-parts.ts`, with gossipsub or the etcd feed.
 *
 * Sessions, ownership, MQTT and the routes to offline nodes are left out.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { routingDefaults } from '../../core/routing-defaults.ts'
import { InterestExchange } from '../../gossip/interest-exchange.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { CoreClock } from '../world/cpu-core.ts'
import type { EtcdServer } from './etcd-server.ts'
import { GossipsubHost, type GossipsubNetwork, type HostIdentity } from './gossipsub-host.ts'
import { CLUSTER, type PointSettings } from './point.ts'
import { TcpTransport, type TransportContext } from './tcp-transport.ts'

/** Shared by all nodes of a run. */
export interface NodeContext extends TransportContext {
  readonly settings: PointSettings
  readonly gossip: GossipsubNetwork
  readonly etcd: EtcdServer
}

/** The state of a node that survives a restart. */
export interface Machine {
  readonly nodeId: NodeId
  readonly host: HostIdentity
  /** The subscribed filters, oldest first. */
  readonly filters: Set<string>
}

export class InterestNode {
  readonly nodeId: NodeId
  readonly machine: Machine
  readonly address: PeerAddress
  readonly clock: CoreClock
  readonly interest: InterestExchange
  readonly #context: NodeContext
  readonly #remoteIndex = new HashedRemoteIndex(CLUSTER)
  readonly #transport: TcpTransport
  readonly #gossip: GossipsubHost
  #state: 'starting' | 'joining' | 'ready' | 'stopping' = 'starting'
  /** The number of filters that were added while the node's sequence was `sequence`. */
  #lastBatch = { sequence: 0, added: 0 }

  constructor(machine: Machine, incarnation: Incarnation, context: NodeContext) {
    const { nodeId, host, filters } = machine
    const { mode, batchIntervalMs } = context.settings
    const clock = new CoreClock(context.clock, host.core, error => {
      throw error
    })
    this.nodeId = nodeId
    this.machine = machine
    this.address = { nodeId, incarnation, peerId: host.peerId.toString(), addresses: [`/sim/${nodeId}`] }
    this.clock = clock
    this.#context = context
    this.#transport = new TcpTransport(this.address, clock, context)
    this.#gossip = new GossipsubHost(host, context.gossip)
    this.interest = new InterestExchange(
      {
        ...{ clock, gossip: this.#gossip, transport: this.#transport, logger: silent },
        ...(mode === 'etcd' ? { records: context.etcd.register(this.address, clock) } : {}),
        local: { filters: () => [...filters] },
        remote: this.#remoteIndex,
      },
      { cluster: CLUSTER, batchIntervalMs, digestIntervalMs: routingDefaults.digestIntervalMs },
    )
    for (const filter of filters) this.interest.added(filter)
  }

  /** Prepares the node for `join`. Gossipsub would be idle in etcd mode, so it is not started. */
  async start(): Promise<void> {
    const { mode, nodes } = this.#context.settings
    if (mode === 'gossip') await this.#gossip.start(this.#transport)
    await this.interest.load(nodes - 1)
  }

  join(members: readonly PeerAddress[]): void {
    const { mode } = this.#context.settings
    this.#state = 'joining'
    this.#transport.start()
    this.interest.start(this.nodeId, this.address.incarnation)
    this.interest.feeds.follow({ writes: [mode], reads: [mode], compares: undefined }, () => {})
    this.setMembers(members)
  }

  /** `members` includes this node. */
  setMembers(members: readonly PeerAddress[]): void {
    const peers = members.filter(({ nodeId }) => nodeId !== this.nodeId)
    this.interest.setMembers(peers)
    this.#transport.setMembers(peers)
  }

  /** Refuses further clients, finishes the queued work and shuts down cleanly. */
  async stop(): Promise<void> {
    this.#state = 'stopping'
    await new Promise<void>(resolve => this.clock.deliver(resolve))
    this.clock.kill()
    this.interest.stop()
    await this.#transport.close()
    await this.#gossip.stop()
    this.#context.etcd.deregister(this.address)
  }

  /** True if the node serves clients: it has exchanged its interest with all members, and is not stopping. */
  get isReady(): boolean {
    const { interest } = this
    if (this.#state === 'joining' && interest.missing.length === 0 && interest.unheard.length === 0)
      this.#state = 'ready'
    return this.#state === 'ready'
  }

  /** Subscribes to a new filter. */
  subscribe(filter: string): void {
    this.#lastBatch = { sequence: this.interest.sequence, added: this.#unannounced + 1 }
    this.machine.filters.add(filter)
    this.interest.added(filter)
  }

  /** Unsubscribes from the oldest filter. Returns false if none has been announced, since peers would then see no change. */
  unsubscribe(): boolean {
    const { filters } = this.machine
    const [oldest] = filters
    if (oldest === undefined || filters.size === this.#unannounced) return false
    filters.delete(oldest)
    this.interest.removed(oldest)
    return true
  }

  /** True if a message published here on the topic is forwarded to `nodeId`. */
  routesTo(nodeId: NodeId, topic: string): boolean {
    return this.#remoteIndex.match(topic).includes(nodeId)
  }

  get #unannounced(): number {
    return this.#lastBatch.sequence === this.interest.sequence ? this.#lastBatch.added : 0
  }
}

const silent: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => silent,
}
