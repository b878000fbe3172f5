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
import { SharedTables } from '../../routing/index/shared-tables.ts'
import { CoreClock } from '../world/cpu-core.ts'
import type { SimSharedMemory } from '../world/sim-shared-memory.ts'
import type { EtcdServer } from './etcd-server.ts'
import { GossipsubHost, type GossipsubNetwork, type HostIdentity } from './gossipsub-host.ts'
import { CLUSTER, memberCount, type PointSettings } from './point.ts'
import { TcpTransport, type TransportContext } from './tcp-transport.ts'

/** Shared by all nodes of a run. */
export interface NodeContext extends TransportContext {
  readonly settings: PointSettings
  readonly gossip: GossipsubNetwork
  readonly etcd: EtcdServer
  readonly sharedMemory: SimSharedMemory
  readonly onApplied: (origin: PeerAddress, receiver: NodeId, sequence: number, atMs: number) => void
}

/** The state of a member that survives a restart. */
export interface MemberState {
  readonly nodeId: NodeId
  /** The index of its machine. */
  readonly machine: number
  readonly host: HostIdentity
  /** The subscribed filters, oldest first. */
  readonly filters: Set<string>
}

export class InterestNode {
  readonly nodeId: NodeId
  readonly member: MemberState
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

  constructor(member: MemberState, incarnation: Incarnation, context: NodeContext) {
    const { nodeId, machine, host, filters } = member
    const { mode, batchIntervalMs } = context.settings
    const clock = new CoreClock(context.clock, host.core, error => {
      throw error
    })
    this.nodeId = nodeId
    this.member = member
    this.address = { nodeId, incarnation, peerId: host.peerId.toString(), addresses: [`/sim/${machine}`] }
    this.clock = clock
    this.#context = context
    this.#transport = new TcpTransport(this.address, clock, context)
    this.#gossip = new GossipsubHost(host, context.gossip)
    const memory = context.sharedMemory.of(String(machine), clock)
    this.interest = new InterestExchange(
      {
        clock,
        gossip: this.#gossip,
        transport: this.#transport,
        logger: silent,
        ...(mode === 'etcd' ? { records: context.etcd.register(this.address, clock) } : {}),
        local: { filters: () => [...filters] },
        remote: this.#remoteIndex,
        shared: { memory, filters: new SharedTables(this.#remoteIndex, memory) },
        onApplied: (origin, sequence, receiver = nodeId) =>
          context.onApplied(origin, receiver, sequence, clock.now()),
      },
      { cluster: CLUSTER, batchIntervalMs, digestIntervalMs: routingDefaults.digestIntervalMs },
    )
    for (const filter of filters) this.interest.added(filter)
  }

  /** Prepares the node for `join`. Gossipsub would be idle in etcd mode, so it is not started. */
  async start(): Promise<void> {
    const { settings } = this.#context
    if (settings.mode === 'gossip') await this.#gossip.start(this.#transport)
    await this.interest.load(memberCount(settings) - 1)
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

  /** Refuses further clients, finishes the queued work and ends the process. */
  async stop(kind: PointSettings['churnKind']): Promise<void> {
    this.#state = 'stopping'
    await new Promise<void>(resolve => this.clock.deliver(resolve))
    this.clock.kill()
    // The kernel closes the sockets of a killed process, so the frames that it was holding back are lost.
    if (kind === 'crash') await this.#transport.close()
    this.interest.stop()
    await this.#transport.close()
    await this.#gossip.stop()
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
    this.member.filters.add(filter)
    this.interest.added(filter)
  }

  /** Unsubscribes from the oldest filter. Returns false if none has been announced, since peers would then see no change. */
  unsubscribe(): boolean {
    const { filters } = this.member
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
