import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import { isFrameOfType } from '../../gossip/wire/interest-frame-codec.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import { CpuCore } from '../world/cpu-core.ts'
import { STORE } from '../world/network-conditions.ts'
import { EtcdServer } from './etcd-server.ts'
import { GossipsubNetwork } from './gossipsub-host.ts'
import { SimSharedMemory } from '../world/sim-shared-memory.ts'
import { InterestNode, type MemberState, type NodeContext } from './interest-node.ts'
import { PlacedNetwork, placements } from './placed-network.ts'
import { memberCount, type PointCosts, type PointSettings } from './point.ts'
import { PropagationLog } from './propagation-log.ts'

/** Approximate fraction of the time for which a simulated process is stalled by random pauses. */
const PAUSED_SHARE = 0.1
/** An idle process's background CPU time is charged in this many equal slices per second. */
const IDLE_SLICES_PER_SECOND = 20
/** Time for which a restarting node is down. */
const DOWNTIME_MS = 2000

/** The nodes, network and etcd of one run, on one virtual clock. */
export class InterestCluster {
  readonly clock: VirtualClock
  readonly network: PlacedNetwork
  readonly gossip: GossipsubNetwork
  readonly etcd: EtcdServer
  /** The latest incarnation of each node, which may have stopped. */
  readonly nodes: InterestNode[] = []
  readonly cores: readonly CpuCore[]
  readonly log = new PropagationLog()
  /** Frames sent over direct node-to-node streams (not gossip) since the start, by type, and their total bytes. */
  readonly frames = { deltas: 0, applied: 0, relayed: 0, digests: 0, repairs: 0, bytes: 0 }
  /** The statistics of every incarnation so far. */
  readonly stats: InterestNode['interest']['stats'][] = []
  readonly feedStats: InterestNode['interest']['feeds']['stats'][] = []
  readonly #nodeIds: readonly NodeId[]
  /** The incarnations that are registered in etcd, which may have crashed. */
  readonly #members = new Map<NodeId, InterestNode>()
  /** The latest incarnation of each member to have joined. Its changes can still arrive after it has stopped. */
  readonly #incarnations = new Map<NodeId, Incarnation>()
  readonly #context: NodeContext

  constructor(clock: VirtualClock, settings: PointSettings, costs: PointCosts) {
    const { seed, nodes, nodeWorkers, nodesPerCore, turnMs, profile, latencyMs } = settings
    const random = (purpose: string): Random => SeededRandom.for(seed, purpose)
    this.clock = clock
    const machines = Array.from({ length: nodes }, (_, machine) =>
      Array.from(
        { length: nodeWorkers },
        (_, worker) => `node-${machine}${worker === 0 ? '' : `.${worker}`}`,
      ),
    )
    this.#nodeIds = machines.flat()
    const phases = random('turns')
    this.cores = Array.from({ length: Math.ceil(memberCount(settings) / nodesPerCore) }, () => {
      const turns = turnMs === 0 ? undefined : { lengthMs: turnMs, offsetMs: phases.fraction() * turnMs }
      return new CpuCore(clock, costs.wakeMs, turns)
    })
    this.network = new PlacedNetwork(machines, placements[profile], latencyMs, random('latency'))
    this.gossip = new GossipsubNetwork(clock, settings, costs)
    this.etcd = new EtcdServer(clock, this.network, costs, random('etcd'))
    this.#context = {
      clock,
      settings,
      costs,
      network: this.network,
      gossip: this.gossip,
      etcd: this.etcd,
      random: random('links'),
      listening: new Map(),
      sharedMemory: new SimSharedMemory(),
      onSent: frame => this.#countFrame(frame),
      onApplied: ({ nodeId, incarnation }, receiver, sequence, atMs) => {
        if (incarnation === this.#incarnations.get(nodeId)) this.log.applied(nodeId, receiver, sequence, atMs)
      },
    }
    const pauses = random('pauses')
    for (const core of this.cores) {
      this.#chargeIdleWork(core)
      this.#pauseLater(core, pauses)
    }
  }

  /** Starts the nodes in the course of one gossip heartbeat, so that their heartbeats are out of phase. Then all join at once. */
  async start(): Promise<void> {
    const { nodeWorkers, nodesPerCore, filtersPerNode, heartbeatMs } = this.#context.settings
    let starting = this.#nodeIds.length
    for (const [index, nodeId] of this.#nodeIds.entries()) {
      const host = await this.gossip.createIdentity(this.cores[Math.floor(index / nodesPerCore)]!)
      const filters = new Set(
        Array.from({ length: filtersPerNode }, (_, filter) => `fill/${index}/${filter}`),
      )
      const node = this.#incarnate({ nodeId, machine: Math.floor(index / nodeWorkers), host, filters })
      this.nodes.push(node)
      void node.start().then(() => starting--)
      await this.clock.advance(heartbeatMs / this.#nodeIds.length)
    }
    while (starting > 0) await this.clock.advance(1)
    this.#join(this.nodes)
  }

  /** Stops or kills the member. It returns as a new incarnation with the same subscriptions. */
  async restart(node: InterestNode): Promise<void> {
    const { churnKind } = this.#context.settings
    await node.stop(churnKind)
    this.log.left(node.nodeId, this.clock.now())
    if (churnKind === 'stop') this.#deregister(node)
    await new Promise<void>(resolve => this.clock.schedule(DOWNTIME_MS, resolve))
    // The lease of a crashed member outlasts the downtime, so its next incarnation revokes it.
    if (churnKind === 'crash') this.#deregister(node)
    const next = this.#incarnate(node.member)
    this.nodes[this.nodes.indexOf(node)] = next
    await next.start()
    this.#join([next])
    this.#announceMembers()
  }

  /** Number of ordered pairs of members in which one lacks the other's current interest. */
  get divergentPairs(): number {
    let pairs = 0
    for (const { interest, clock } of this.#members.values()) {
      if (clock.isDead) continue
      for (const { nodeId, known, sequence } of interest.status())
        if (!known || sequence !== this.#members.get(nodeId)?.interest.sequence) pairs++
    }
    return pairs
  }

  #incarnate(member: MemberState): InterestNode {
    const node = new InterestNode(member, this.stats.length + 1, this.#context)
    this.stats.push(node.interest.stats)
    this.feedStats.push(node.interest.feeds.stats)
    return node
  }

  #join(nodes: readonly InterestNode[]): void {
    for (const node of nodes) {
      this.#members.set(node.nodeId, node)
      this.#incarnations.set(node.nodeId, node.address.incarnation)
      this.log.joined(node.nodeId, this.clock.now())
    }
    for (const node of nodes) node.join(this.#addresses())
  }

  #deregister({ address }: InterestNode): void {
    this.etcd.deregister(address)
    this.#members.delete(address.nodeId)
    this.#announceMembers()
  }

  /** Tells each member of a membership change after a round trip to etcd, whatever the packet loss or partition. */
  #announceMembers(): void {
    const addresses = this.#addresses()
    for (const node of this.#members.values()) {
      this.clock.schedule(this.network.roundTripMs(STORE, node.nodeId), () =>
        node.clock.deliver(() => node.setMembers(addresses)),
      )
    }
  }

  #addresses(): PeerAddress[] {
    return Array.from(this.#members.values(), ({ address }) => address)
  }

  #countFrame(bytes: Uint8Array): void {
    this.frames.bytes += bytes.length
    if (isFrameOfType(bytes, 'applied')) this.frames.applied++
    else if (isFrameOfType(bytes, 'envelopes')) this.frames.relayed++
    else if (isFrameOfType(bytes, 'delta')) this.frames.deltas++
    else if (isFrameOfType(bytes, 'digest')) this.frames.digests++
    else this.frames.repairs++
  }

  /** Charges an idle process's background work, once per core. The core adds the cost of waking up. */
  #chargeIdleWork(core: CpuCore): void {
    const { idleMsPerSecond, wakeMs } = this.#context.costs
    const sliceMs = idleMsPerSecond / IDLE_SLICES_PER_SECOND - wakeMs
    if (sliceMs > 0) this.clock.repeat(1000 / IDLE_SLICES_PER_SECOND, () => core.run(sliceMs, () => {}))
  }

  /** Schedules the next random process pause, whose length grows with the number of nodes in the process. */
  #pauseLater(core: CpuCore, random: Random): void {
    const pauseMs = this.#context.costs.pauseMs * this.#context.settings.nodesPerCore
    if (pauseMs === 0) return
    this.clock.schedule((-Math.log(1 - random.fraction()) * pauseMs) / PAUSED_SHARE, () => {
      core.stall(pauseMs)
      this.#pauseLater(core, random)
    })
  }
}
