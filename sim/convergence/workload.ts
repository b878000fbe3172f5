/** The subscription changes, restarts and partition of a run, and the SUBACKs and missed messages that clients observe. */
import { limits } from '../../core/limits.ts'
import type { Random } from '../../core/ports/random.ts'
import { routingDefaults } from '../../core/routing-defaults.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import type { InterestCluster } from './interest-cluster.ts'
import type { InterestNode } from './interest-node.ts'
import {
  memberCount,
  type Partition,
  type PointCosts,
  type PointResult,
  type PointSettings,
} from './point.ts'
import { MissCount, percentilesOf } from './propagation-log.ts'

/** Delay from a SUBACK without a barrier to the probes counted in `misses.settled`. A miss this late counts as a false negative. */
const LATE_PROBE_MS = 100
/** One in this many changes is a wildcard filter. */
const WILDCARD_EVERY = 4
/** Beyond this many (change, member) pairs per second, only a random sample of the subscriptions is probed, to bound the run time. */
const PROBED_PAIRS_PER_SECOND_MAX = 5000

class BarrierLog {
  readonly subackMs: number[] = []
  readonly misses = new MissCount()
  timedOut = 0
}

export class Workload {
  readonly #cluster: InterestCluster
  readonly #settings: PointSettings
  readonly #costs: PointCosts
  readonly #barriers = { settled: new BarrierLog(), quorum: new BarrierLog(), all: new BarrierLog() }
  readonly #localMisses = new MissCount()
  readonly #lateMisses = new MissCount()
  readonly #sampling: Random
  #restarts = 0

  constructor(cluster: InterestCluster, settings: PointSettings, costs: PointCosts) {
    this.#cluster = cluster
    this.#settings = settings
    this.#costs = costs
    this.#sampling = SeededRandom.for(settings.seed, 'probes')
  }

  /** Makes unmeasured changes for `settings.warmUpSeconds`, at a rate that rises linearly to that of the workload. */
  async warmUp(): Promise<void> {
    const { seed, warmUpSeconds, changesPerSecond, unsubscribeShare } = this.#settings
    const { clock, nodes } = this.#cluster
    const random = SeededRandom.for(seed, 'warm-up')
    const changes = (warmUpSeconds * changesPerSecond) / 2
    for (let number = 0; number < changes; number++) {
      const node = nodes[random.uint32() % nodes.length]!
      clock.schedule(1000 * warmUpSeconds * Math.sqrt(number / changes), () =>
        node.clock.core.run(this.#costs.packetMs, () => {
          if (random.fraction() >= unsubscribeShare || !node.unsubscribe())
            node.subscribe(`warm-up/${number}`)
        }),
      )
    }
    await clock.advance(1000 * warmUpSeconds)
  }

  /** Schedules the events of the next `settings.seconds`. Packet loss begins now and lasts until the end of the run. */
  start(): void {
    const { seed, loss, churnPerMinute, partition } = this.#settings
    this.#cluster.network.lossShare = loss
    this.#scheduleChanges(SeededRandom.for(seed, 'workload'))
    if (churnPerMinute > 0) this.#scheduleRestarts(SeededRandom.for(seed, 'churn'))
    if (partition !== undefined) this.#schedulePartition(partition)
  }

  result(): Pick<PointResult, 'restarts' | 'settledBarrier' | 'suback' | 'refused' | 'misses'> {
    const { settled, quorum, all } = this.#barriers
    return {
      restarts: this.#restarts,
      settledBarrier: {
        suback: percentilesOf(settled.subackMs),
        timedOut: settled.timedOut,
        misses: settled.misses,
      },
      suback: { quorum: percentilesOf(quorum.subackMs), all: percentilesOf(all.subackMs) },
      refused: { quorum: quorum.timedOut, all: all.timedOut },
      misses: { local: this.#localMisses, settled: this.#lateMisses, quorum: quorum.misses, all: all.misses },
    }
  }

  #scheduleChanges(random: Random): void {
    const { seconds, changesPerSecond, arrivals, unsubscribeShare } = this.#settings
    const meanMs = 1000 / changesPerSecond
    const next = (number: number, afterMs: number): void => {
      const gapMs = arrivals === 'even' ? meanMs : -Math.log(1 - random.fraction()) * meanMs
      if (afterMs + gapMs > seconds * 1000) return
      this.#cluster.clock.schedule(gapMs, () => {
        const ready = this.#readyNodes()
        const node = ready[(arrivals === 'even' ? number : random.uint32()) % ready.length]!
        this.#change(node, number, random.fraction() < unsubscribeShare)
        next(number + 1, afterMs + gapMs)
      })
    }
    next(0, 0)
  }

  /** Restarts random nodes at even intervals, from a random offset. The last ready node is spared. */
  #scheduleRestarts(random: Random): void {
    const { seconds, churnPerMinute } = this.#settings
    const intervalMs = 60_000 / churnPerMinute
    for (let atMs = random.fraction() * intervalMs; atMs < seconds * 1000; atMs += intervalMs) {
      this.#cluster.clock.schedule(atMs, () => {
        const ready = this.#readyNodes()
        if (ready.length === 1) return
        this.#restarts++
        void this.#cluster.restart(ready[random.uint32() % ready.length]!)
      })
    }
  }

  #schedulePartition({ from, to, cut }: Partition): void {
    const { clock, network, nodes } = this.#cluster
    const machines = cut === 'half' ? Math.ceil(this.#settings.nodes / 2) : 1
    const cutOff = nodes
      .filter(({ nodeId, member }) =>
        cut === 'zone' ? network.zoneOf(nodeId) === 0 : member.machine < machines,
      )
      .map(({ nodeId }) => nodeId)
    clock.schedule(from * 1000, () => network.cut(cutOff))
    clock.schedule(to * 1000, () => network.cut([]))
  }

  #readyNodes(): InterestNode[] {
    return this.#cluster.nodes.filter(node => node.isReady)
  }

  /** The work queues on the node's core, and latency counts from the packet's arrival. A node without filters subscribes instead. */
  #change(node: InterestNode, number: number, isUnsubscribe: boolean): void {
    const { clock, log } = this.#cluster
    const change = log.changed(node.nodeId, clock.now())
    node.clock.core.run(this.#costs.packetMs, () => {
      change.sequence = node.interest.sequence + 1
      if (!isUnsubscribe || !node.unsubscribe()) this.#subscribe(node, number, change.atMs)
    })
  }

  /** Subscribes to a new filter, and observes every barrier for it. */
  #subscribe(node: InterestNode, number: number, arrivedMs: number): void {
    const filter = `change/${number}${number % WILDCARD_EVERY === WILDCARD_EVERY - 1 ? '/+' : ''}`
    node.subscribe(filter)
    const pairsPerSecond = this.#settings.changesPerSecond * memberCount(this.#settings)
    const isProbed = this.#sampling.fraction() < PROBED_PAIRS_PER_SECOND_MAX / pairsPerSecond
    if (isProbed) {
      this.#probe(node, filter, this.#localMisses)
      this.#cluster.clock.schedule(LATE_PROBE_MS, () => this.#probe(node, filter, this.#lateMisses))
    }
    for (const level of ['settled', 'quorum', 'all'] as const) {
      const barrier = this.#barriers[level]
      const timeoutMs = level === 'settled' ? limits.settledMs : routingDefaults.barrierTimeoutMs
      node.interest.whenApplied(level, timeoutMs, isApplied => {
        if (!isApplied) barrier.timedOut++
        if (!isApplied && level !== 'settled') return
        barrier.subackMs.push(this.#cluster.clock.now() + node.clock.core.outputDelayMs - arrivedMs)
        if (isProbed) this.#probe(node, filter, barrier.misses)
      })
    }
  }

  /**
   * Checks on every other ready node whether the filter is routed to `node`, at the earliest time that a client could have
   * relayed the SUBACK there. These probes queue on each core but cost no CPU time, so they delay no other work.
   */
  #probe(node: InterestNode, filter: string, misses: MissCount): void {
    const { clock, network } = this.#cluster
    const topic = filter.replace('+', 'x')
    const nearMs = node.clock.core.outputDelayMs + network.travelMs(node.nodeId, node.nodeId)
    for (const other of this.#readyNodes()) {
      if (other === node) continue
      clock.schedule(nearMs + network.travelMs(node.nodeId, other.nodeId), () =>
        other.clock.core.observe(() => {
          const isSubscribed = node.isReady && node.member.filters.has(filter)
          if (isSubscribed && other.isReady) misses.count(!other.routesTo(node.nodeId, topic))
        }),
      )
    }
  }
}
