import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import { VirtualClock } from '../ports/virtual-clock.ts'
import { CoreClock, CpuCore } from '../world/cpu-core.ts'
import { GossipMesh } from '../world/gossip-mesh.ts'
import { MeshNetwork } from '../world/mesh-network.ts'
import { Trace } from '../world/trace.ts'
import { hopOverhead } from './hop-overhead.ts'
import { InterestNode } from './interest-node.ts'
import { PlacedNetwork, placements } from './placed-network.ts'
import type { PointCosts, PointSettings } from './point.ts'
import { PropagationLog } from './propagation-log.ts'

/** Approximate fraction of the time for which a simulated process is stalled by random pauses. */
const PAUSED_SHARE = 0.1

/** An idle process's background CPU time is charged in this many equal slices per second. */
const IDLE_SLICES_PER_SECOND = 20

/** Frames sent over direct node-to-node streams (not gossip) since the start, by type, and their total bytes. */
interface FrameCounts {
  deltas: number
  applied: number
  digests: number
  repairs: number
  bytes: number
}

/** The nodes and network of one run, on one virtual clock. */
export class InterestCluster {
  /** Does not wait for promises to settle between events, because the code that this simulation runs awaits nothing. */
  readonly clock = new VirtualClock(() => Promise.resolve())
  readonly network: PlacedNetwork
  readonly gossip: GossipMesh
  readonly nodes: readonly InterestNode[]
  readonly cores: readonly CpuCore[]
  readonly log: PropagationLog
  readonly frames: FrameCounts = { deltas: 0, applied: 0, digests: 0, repairs: 0, bytes: 0 }
  readonly uncaughtErrors: unknown[] = []
  readonly #peers: PeerAddress[] = []
  /** CPU time of one slice of an idle process's background work, excluding the wake-up. Charged per core, not per node. */
  readonly #idleMs: number
  readonly #pauses: { readonly pauseMs: number; readonly random: Random }

  constructor(settings: PointSettings, costs: PointCosts) {
    this.#idleMs = Math.max(0, costs.idleMsPerSecond / IDLE_SLICES_PER_SECOND - costs.wakeMs)
    this.#pauses = {
      pauseMs: costs.pauseMs * settings.nodesPerCore,
      random: SeededRandom.for(settings.seed, 'pauses'),
    }
    const { seed, nodes, nodesPerCore, profile, loss, gossipDegree, gossipLazy, heartbeatMs, floodPublish } =
      settings
    const nodeIds = Array.from({ length: nodes }, (_, index) => `node-${index}`)
    this.cores = Array.from(
      { length: Math.ceil(nodes / nodesPerCore) },
      () => new CpuCore(this.clock, costs.wakeMs),
    )
    const coreOf = new Map(
      nodeIds.map((nodeId, index) => [nodeId, this.cores[Math.floor(index / nodesPerCore)] as CpuCore]),
    )
    const network = new PlacedNetwork(
      nodeIds,
      placements[profile],
      loss,
      SeededRandom.for(seed, 'latency'),
      nodeId => coreOf.get(nodeId)?.aheadMs ?? 0,
    )
    this.network = network
    this.log = new PropagationLog(nodeIds)
    const byId = new Map<string, InterestNode>()
    this.gossip = new GossipMesh(
      this.clock,
      {
        isBlocked: (from, to) => network.isBlocked(from, to),
        delayMs: (from, to, bytes) => network.unrepeatedDelayMs(from, to, bytes),
      },
      SeededRandom.for(seed, 'gossip'),
      {
        degree: gossipDegree,
        lazy: gossipLazy,
        heartbeatMs,
        isFlooding: floodPublish,
        lossShare: loss,
        sendMs: costs.gossipSendMs,
        receiveMs: costs.gossipReceiveMs,
        handleMs: costs.gossipChangeMs,
        overheadMs: hopOverhead(costs, SeededRandom.for(seed, 'overhead')),
        isLinked: (a, b) => byId.get(a)?.isLinkedTo(b) === true,
      },
    )
    const mesh = new MeshNetwork({
      clock: this.clock,
      conditions: network,
      random: SeededRandom.for(seed, 'links'),
      trace: new Trace(() => this.clock.now()),
    })
    this.nodes = nodeIds.map((nodeId, index) => {
      const clock = new CoreClock(this.clock, coreOf.get(nodeId) as CpuCore, error =>
        this.uncaughtErrors.push(error),
      )
      const transport = mesh.transport(nodeId, clock)
      this.#peers.push({ nodeId, incarnation: index + 1, ...transport.self })
      const node = new InterestNode(
        { clock, transport, gossip: this.gossip.member(nodeId, transport.self.peerId, clock) },
        {
          nodeId,
          batchIntervalMs: settings.batchIntervalMs,
          frames: { frameMs: costs.streamFrameMs, bytesPerMs: costs.streamBytesPerMs },
          onAnnounced: from => this.log.announced(from.nodeId, from.interest.sequence),
          onSent: (from, to, frame, bytes) => {
            this.frames.bytes += bytes
            if (frame?.type === 'applied') {
              this.frames.applied++
              this.log.applied(to, from.nodeId, frame.sequence, clock.now())
            } else if (frame?.type === 'delta') this.frames.deltas++
            else if (frame?.type === 'digest') this.frames.digests++
            else this.frames.repairs++
          },
        },
      )
      byId.set(nodeId, node)
      return node
    })
  }

  start(filtersPerNode: number): void {
    for (const core of this.cores) {
      this.#idleLater(core)
      this.#pauseLater(core)
    }
    for (const [index, node] of this.nodes.entries()) {
      const filters = Array.from({ length: filtersPerNode }, (_, filter) => `fill/${index}/${filter}`)
      node.fill(filters)
      const peer = this.#peers[index] as PeerAddress
      node.clock.deliver(() =>
        node.start(
          peer,
          this.#peers.filter(other => other !== peer),
        ),
      )
    }
  }

  #idleLater(core: CpuCore): void {
    if (this.#idleMs === 0) return
    this.clock.schedule(1000 / IDLE_SLICES_PER_SECOND, () => {
      core.run(this.#idleMs, () => undefined)
      this.#idleLater(core)
    })
  }

  /** Schedules the next random process pause, whose length grows with the number of nodes in the process. */
  #pauseLater(core: CpuCore): void {
    const { pauseMs } = this.#pauses
    if (pauseMs === 0) return
    const meanMs = pauseMs / PAUSED_SHARE
    this.clock.schedule(-Math.log(1 - this.#pauses.random.fraction()) * meanMs, () => {
      core.stall(pauseMs)
      this.#pauseLater(core)
    })
  }

  get isSynchronized(): boolean {
    return this.nodes.every(node => node.isSynchronized)
  }

  /** Number of ordered node pairs in which one node lacks the other's current interest. */
  get divergentPairs(): number {
    const sequences = new Map(this.nodes.map(({ nodeId, interest }) => [nodeId, interest.sequence]))
    let pairs = 0
    for (const { interest } of this.nodes) {
      for (const { nodeId, known, sequence } of interest.status())
        if (!known || sequence !== sequences.get(nodeId)) pairs++
    }
    return pairs
  }
}
