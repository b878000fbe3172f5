import { encodeDeltas, ExactChanges } from '../../gossip/wire/delta-codec.ts'
import { InterestExchange } from '../../gossip/interest-exchange.ts'
import type { SimGossip } from '../support/simulated/sim-gossip.ts'
import { SimGossipBus } from '../support/simulated/sim-gossip.ts'
import type { MeshTransport } from '../support/simulated/fault-free-mesh.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ProcessClock } from '../../sim/world/process-clock.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import type { Gossip, GossipListener } from '../../core/ports/gossip.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import type { LocalGroup, RemoteGroup, RemoteIndex } from '../../core/ports/routing.ts'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import { hasWildcard } from '../../core/topic.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { SharedTables } from '../../routing/index/shared-tables.ts'
import { MemoryLogger } from '../mesh/mesh-harness.ts'

/** The cluster's name, which seeds the hashes. */
const CLUSTER = 'test'

/** Wraps the production index and records what was written for each node. */
export class ObservedRemoteIndex implements RemoteIndex {
  readonly inner = new HashedRemoteIndex(CLUSTER)
  /** Each node's Bloom filter without its patterns, so that wildcards and shared subscriptions do not match. */
  readonly #exact = new HashedRemoteIndex(CLUSTER)
  readonly known = new Map<NodeId, boolean>()
  readonly #nodes = new Map<
    NodeId,
    { patterns: Map<string, number>; inner: RemoteNodeInterest; outer: RemoteNodeInterest }
  >()

  node(nodeId: NodeId): RemoteNodeInterest {
    const held = this.#nodes.get(nodeId)
    if (held !== undefined) return held.outer
    const inner = this.inner.node(nodeId)
    const exact = this.#exact.node(nodeId)
    const patterns = new Map<string, number>()
    const { known } = this
    const outer: RemoteNodeInterest = {
      setKnown(isKnown) {
        inner.setKnown(isKnown)
        exact.setKnown(isKnown)
        known.set(nodeId, isKnown)
      },
      begin(bits) {
        inner.begin(bits)
        exact.begin(bits)
      },
      writeSegment(index, words) {
        inner.writeSegment(index, words)
        exact.writeSegment(index, words)
      },
      addExact(low, high) {
        inner.addExact(low, high)
        exact.addExact(low, high)
      },
      removeExact(low, high, fallen) {
        inner.removeExact(low, high, fallen)
        exact.removeExact(low, high, fallen)
      },
      get checksums() {
        return inner.checksums
      },
      get checksum() {
        return inner.checksum
      },
      setPattern(group, filter, members) {
        const name = group === '' ? filter : `$share/${group}/${filter} × ${members}`
        for (const other of patterns.keys())
          if (other.startsWith(`$share/${group}/${filter} × `)) patterns.delete(other)
        if (members > 0) patterns.set(name, members)
        else patterns.delete(name)
        return inner.setPattern(group, filter, members)
      },
      clearPatterns() {
        inner.clearPatterns()
        patterns.clear()
      },
      segment: index => inner.segment(index),
      get patterns() {
        return inner.patterns
      },
    }
    this.#nodes.set(nodeId, { patterns, inner, outer })
    return outer
  }

  clear(nodeId: NodeId): void {
    this.inner.clear(nodeId)
    this.#exact.clear(nodeId)
    this.#nodes.delete(nodeId)
    this.known.delete(nodeId)
  }

  match(topic: string): readonly NodeId[] {
    return this.inner.match(topic)
  }

  get unknownNodes(): readonly string[] {
    return this.inner.unknownNodes
  }

  matchParts(topic: string): readonly RemoteGroup[] {
    return this.inner.matchParts(topic)
  }

  matchShared(topic: string): readonly RemoteGroup[] | undefined {
    return this.inner.matchShared(topic)
  }

  has(nodeId: NodeId): boolean {
    return this.#nodes.has(nodeId)
  }

  /**
   * Returns the node's patterns (filters announced as text), and the exact `candidates` that its Bloom filter contains.
   */
  filtersOf(nodeId: NodeId, candidates: Iterable<string>): readonly string[] {
    const held = this.#nodes.get(nodeId)
    if (held === undefined) return []
    const exact = [...candidates].filter(filter => this.#exact.match(filter).includes(nodeId))
    return [...held.patterns.keys(), ...exact].sort()
  }
}

/** A gossip wrapper that drops the messages a test selects. */
export class LossyGossip implements Gossip {
  readonly #inner: SimGossip
  #listener: GossipListener | undefined
  /** Returns true to drop an incoming message. */
  loses: (message: Uint8Array, from: string) => boolean = () => false

  constructor(inner: SimGossip) {
    this.#inner = inner
    inner.onMessage((message, from) => {
      if (!this.loses(message, from)) this.#listener?.(message, from)
    })
  }

  publish(message: Uint8Array): boolean {
    return this.#inner.publish(message)
  }

  onMessage(listener: GossipListener): void {
    this.#listener = listener
  }

  /** Injects a message as if `from` had signed it, bypassing `loses`. */
  forge(message: Uint8Array, from: string): void {
    this.#listener?.(message, from)
  }
}

/** One node's interest exchange with simulated dependencies. */
export class InterestNode {
  readonly address: PeerAddress
  readonly transport: MeshTransport
  readonly gossip: LossyGossip
  readonly index = new ObservedRemoteIndex()
  readonly logger = new MemoryLogger()
  readonly filters = new Set<string>()
  /** This node's shared subscriptions, keyed by `$share/<group>/<filter>`. */
  readonly groups = new Map<string, LocalGroup>()
  readonly exchange: InterestExchange
  /** Runs the exchange's timers. */
  readonly clock: ProcessClock
  readonly #bus: SimGossip
  readonly #world: InterestWorld

  constructor(world: InterestWorld, nodeId: NodeId, incarnation: Incarnation, filters: readonly string[]) {
    this.#world = world
    this.clock = new ProcessClock(world.clock, 0, error => {
      throw error
    })
    this.transport = world.network.transport(nodeId)
    this.address = { nodeId, incarnation, ...this.transport.self }
    this.#bus = world.bus.member(this.address.peerId)
    this.gossip = new LossyGossip(this.#bus)
    const memory = world.memoryOf(nodeId, this.clock)
    this.exchange = new InterestExchange(
      {
        gossip: this.gossip,
        transport: this.transport,
        local: { filters: () => [...this.filters] },
        remote: this.index,
        shared: memory && { memory, filters: new SharedTables(this.index.inner, memory) },
        clock: this.clock,
        logger: this.logger,
      },
      {
        cluster: CLUSTER,
        batchIntervalMs: world.batchIntervalMs,
        digestIntervalMs: 1000,
        alwaysRelays: world.alwaysRelays,
      },
    )
    for (const filter of new Set(filters)) this.subscribe(filter)
    this.exchange.start(nodeId, incarnation)
    this.transport.start(nodeId, incarnation)
  }

  subscribe(filter: string): void {
    this.filters.add(filter)
    this.#world.mention(filter)
    this.exchange.added(filter)
  }

  unsubscribe(filter: string, mayReturn = false): void {
    this.filters.delete(filter)
    this.exchange.removed(filter, mayReturn)
  }

  share(group: string, filter: string, members: number, connected = members): void {
    const key = `$share/${group}/${filter}`
    if (members > 0) this.groups.set(key, { group, filter, members, connected })
    else this.groups.delete(key)
    this.exchange.groupChanged(group, filter, members, connected)
  }

  /** This node's subscribed filters, sorted, in the format of `seen`. */
  get wanted(): readonly string[] {
    const shared = [...this.groups].map(([name, { members }]) => `${name} × ${members}`)
    return [...this.filters, ...shared].sort()
  }

  /** Returns this node's sorted view of another node's filters, or undefined while they are unknown. */
  seen(nodeId: NodeId): readonly string[] | undefined {
    if (this.index.known.get(nodeId) !== true) return undefined
    return this.index.filtersOf(nodeId, this.#world.mentioned)
  }

  async die(): Promise<void> {
    this.exchange.stop()
    this.#bus.close()
    await this.transport.close()
  }
}

/** A cluster in virtual time. `join` and `leave` simulate membership. */
export class InterestWorld {
  readonly clock = new VirtualClock()
  readonly network = new FaultFreeMesh(this.clock)
  readonly bus = new SimGossipBus(this.clock)
  /** Applies to the nodes that join afterwards. */
  batchIntervalMs = 20
  alwaysRelays = false
  /** With shared memory, only `match` of a node's index shows the borrowed Bloom filters. */
  memoryOf: (nodeId: NodeId, process: ProcessClock) => SharedMemory | undefined = () => undefined
  readonly #nodes: InterestNode[] = []
  /** Exact filters that `seen` looks up, because a Bloom filter's contents cannot be enumerated. */
  readonly mentioned = new Set<string>()

  mention(filter: string): void {
    if (!hasWildcard(filter)) this.mentioned.add(filter)
  }

  /** Starts a node and adds it to the membership, in place of any member with the same id. */
  join(nodeId: NodeId, incarnation: Incarnation, filters: readonly string[] = []): InterestNode {
    const node = new InterestNode(this, nodeId, incarnation, filters)
    const before = this.#nodes.findIndex(({ address }) => address.nodeId === nodeId)
    this.#nodes.splice(before === -1 ? this.#nodes.length : before, 1, node)
    this.#announce()
    return node
  }

  leave(node: InterestNode): void {
    this.#nodes.splice(this.#nodes.indexOf(node), 1)
    this.#announce()
  }

  advance(ms: number): Promise<void> {
    return this.clock.advance(ms)
  }

  #announce(): void {
    for (const node of this.#nodes) {
      const others = this.#nodes.filter(other => other !== node).map(({ address }) => address)
      node.exchange.setMembers(others)
      node.transport.setMembers(others)
    }
  }
}

/** Encodes a delta (a batch of subscription changes) that adds exact filters to a Bloom filter that was never rebuilt. */
export function exactDelta(
  nodeId: string,
  incarnation: number,
  firstSequence: number,
  filters: string[],
): Uint8Array {
  const exact = new ExactChanges()
  const hasher = new TopicHasher(CLUSTER)
  for (const filter of filters) {
    hasher.hash(filter)
    exact.added(hasher.low, hasher.high)
  }
  const message = encodeDeltas({ nodeId, incarnation, firstSequence, generation: 1, exact, patterns: [] })[0]
  return message as Uint8Array
}
