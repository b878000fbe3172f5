/**
 * One run: the cluster forms, clients subscribe for a while, optionally during a partition, and the cluster settles.
 * The result depends only on the settings and costs.
 */
import { routingDefaults } from '../../core/routing-defaults.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import { VirtualClock } from '../ports/virtual-clock.ts'
import { isolated, withVirtualGlobals } from '../world/ambient.ts'
import { InterestCluster } from './interest-cluster.ts'
import type { PointCosts, PointResult, PointSettings } from './point.ts'
import { Workload } from './workload.ts'

/** A cluster that has not formed within this time is overloaded. */
const FORMING_MS_MAX = 120_000
/** A change still unapplied this long after the workload ends counts as never applied. */
const SETTLING_MS_MAX = 20_000
/** Lets the last barriers end. */
const SETTLING_MS_MIN = routingDefaults.barrierTimeoutMs + 100
const DIVERGENCE_SAMPLES = 300
const PROGRESS_PARTS = 40
/** The part of the reported progress that stands for forming the cluster, which takes minutes with hundreds of nodes. */
const FORMING_SHARE = 0.25

type Counts = Pick<PointResult, 'gossip' | 'stream'> & {
  readonly etcd: Omit<PointResult['etcd'], 'storedBytes'>
  readonly exchange: Pick<PointResult, 'gaps' | 'repairs'>
  /** CPU time spent so far, by core index. */
  readonly busyMs: Readonly<Record<number, number>>
  readonly time: { readonly ms: number }
}

/** Simulates one combination of a sweep's settings. `onProgress` receives the completed fraction, from 0 to 1. */
export async function runPoint(
  settings: PointSettings,
  costs: PointCosts,
  onProgress: (share: number) => void = () => undefined,
): Promise<PointResult> {
  const clock = new VirtualClock()
  const random = SeededRandom.for(settings.seed, 'gossipsub')
  return isolated(
    () => withVirtualGlobals(clock, random, () => new PointRun(clock, settings, costs).run(onProgress)),
    reason => {
      throw reason
    },
  )
}

class PointRun {
  readonly #settings: PointSettings
  readonly #cluster: InterestCluster
  readonly #workload: Workload
  readonly #divergence: [number, number][] = []

  constructor(clock: VirtualClock, settings: PointSettings, costs: PointCosts) {
    this.#settings = settings
    this.#cluster = new InterestCluster(clock, settings, costs)
    this.#workload = new Workload(this.#cluster, settings, costs)
  }

  async run(onProgress: (share: number) => void): Promise<PointResult> {
    const { clock, log } = this.#cluster
    const { seconds, partition, heartbeatMs } = this.#settings
    await this.#cluster.start()
    const reports = clock.repeat(10, () => onProgress(FORMING_SHARE * this.#formedShare()))
    const formedMs = await this.#form()
    reports.cancel()
    if (formedMs === undefined)
      return this.#result(
        0,
        this.#counts(),
        'the cluster did not form because its cores are overloaded or its links time out',
      )
    // Wait two heartbeats for the gossip mesh to form.
    await clock.advance(2 * heartbeatMs)
    await this.#workload.warmUp()
    const before = this.#counts()
    const beginMs = clock.now()
    this.#workload.start()
    this.#sampleDivergence(beginMs, seconds * 1000)
    for (let part = 1; part <= PROGRESS_PARTS; part++) {
      await clock.advance((seconds * 1000) / PROGRESS_PARTS)
      onProgress(FORMING_SHARE + ((1 - FORMING_SHARE) * part) / PROGRESS_PARTS)
    }
    const counted = difference(this.#counts(), before)
    for (let waitedMs = 0; waitedMs < SETTLING_MS_MAX; waitedMs += 100) {
      if (log.isConverged && waitedMs >= SETTLING_MS_MIN) break
      await clock.advance(100)
      if (partition !== undefined) this.#noteDivergence(beginMs)
    }
    return {
      ...this.#result(formedMs, counted),
      ...(partition && { partitionRecoveryMs: log.recoveryMs(beginMs + partition.to * 1000) }),
    }
  }

  /** Returns the time that all nodes took to synchronize, or undefined on timeout. */
  async #form(): Promise<number | undefined> {
    const { clock, nodes } = this.#cluster
    for (let waitedMs = 0; waitedMs < FORMING_MS_MAX; waitedMs += 50) {
      if (nodes.every(node => node.isReady)) return waitedMs
      await clock.advance(50)
    }
    return undefined
  }

  /** Estimates how far the cluster has formed: each node fetches the interest of every other. */
  #formedShare(): number {
    const members = this.#cluster.nodes.length
    const fetched = this.#cluster.stats.reduce((sum, { repairsReceived }) => sum + repairsReceived, 0)
    return Math.min(1, fetched / (members * (members - 1)))
  }

  #sampleDivergence(beginMs: number, durationMs: number): void {
    if (this.#settings.partition === undefined) return
    const everyMs = Math.max(100, durationMs / DIVERGENCE_SAMPLES)
    for (let atMs = 0; atMs < durationMs; atMs += everyMs)
      this.#cluster.clock.schedule(atMs, () => this.#noteDivergence(beginMs))
  }

  #noteDivergence(beginMs: number): void {
    const atMs = this.#cluster.clock.now() - beginMs
    this.#divergence.push([Math.round(atMs) / 1000, this.#cluster.divergentPairs])
  }

  #counts(): Counts {
    const { gossip, frames, etcd, stats, feedStats, cores, clock } = this.#cluster
    const sum = (key: 'deltasSent' | 'gaps' | 'repairs'): number =>
      stats.reduce((total, counts) => total + counts[key], 0)
    return {
      gossip: { published: sum('deltasSent'), ...gossip.traffic },
      stream: { ...frames },
      etcd: {
        ...etcd.traffic,
        deltasRead: feedStats.reduce((total, feed) => total + feed.recordedDeltas, 0),
      },
      exchange: { gaps: sum('gaps'), repairs: sum('repairs') },
      busyMs: Object.fromEntries(cores.map((core, index) => [index, core.busyMs])),
      time: { ms: clock.now() },
    }
  }

  #result(formedMs: number, counted: Counts, fault?: string): PointResult {
    const { log, etcd } = this.#cluster
    const { gossip, stream, exchange, busyMs, time } = counted
    const shares = Object.values(busyMs).map(ms => (time.ms === 0 ? 0 : ms / time.ms))
    return {
      ...(fault === undefined ? {} : { fault }),
      settings: this.#settings,
      formedMs,
      converged: fault === undefined && log.isConverged,
      changes: log.changes,
      neverApplied: log.missing,
      everywhere: log.everywhere(),
      perNode: log.perNode(),
      curve: log.curve(),
      catchUp: log.catchUp(),
      ...this.#workload.result(),
      gossip,
      stream,
      etcd: { ...counted.etcd, storedBytes: etcd.storedBytes },
      ...exchange,
      cpu: {
        mean: rounded(shares.reduce((sum, share) => sum + share, 0) / shares.length),
        most: rounded(Math.max(...shares)),
      },
      divergence: this.#divergence,
    }
  }
}

function difference(after: Counts, before: Counts): Counts {
  return {
    gossip: minus(after.gossip, before.gossip),
    stream: minus(after.stream, before.stream),
    etcd: minus(after.etcd, before.etcd),
    exchange: minus(after.exchange, before.exchange),
    busyMs: minus(after.busyMs, before.busyMs),
    time: minus(after.time, before.time),
  }
}

function minus<T extends Readonly<Record<string, number>>>(after: T, before: T): T {
  const rest = Object.entries(after).map(([name, value]) => [name, value - (before[name] ?? 0)] as const)
  return Object.fromEntries(rest) as T
}

function rounded(share: number): number {
  return Math.round(share * 10_000) / 10_000
}
