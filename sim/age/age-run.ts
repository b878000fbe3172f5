/**
 * Ages a simulated cluster week by week. A week is about half a minute of operations under load, after which the cluster settles, the
 * checkers run, and the rest of the week is skipped.
 */
import { check, type FoundViolation } from '../checkers/all-checkers.ts'
import type { Outcome, OwnershipChange } from '../checkers/checker.ts'
import { afterWillDeadlines, stackOf } from '../chaos/chaos-run.ts'
import { clusterOutcome } from '../chaos/cluster-outcome.ts'
import { readRetained, watchOwnerships } from '../chaos/observations.ts'
import { waitForQuiescence } from '../chaos/quiescence.ts'
import { History } from '../clients/history.ts'
import { isolated } from '../world/ambient.ts'
import { World } from '../world/world.ts'
import { AgingCluster, MACHINES, ClusterStuck } from './aging-cluster.ts'
import type { Census } from './census.ts'
import { Fleet } from './fleet.ts'
import { MigrationProbe } from './migration-probe.ts'
import { abandonSessions, measureMemory } from './random-id-fleet.ts'
import { lowerLimits, skipTime, skipTo, tombstoneSettings } from './scaling.ts'
import { JOB_STATES, SingleUseWorkload } from './single-use-workload.ts'
import { measureState } from './take-census.ts'

/** Time for the last disconnects of a week to take effect. */
const DISCONNECT_MS = 1000
/** Idle time after a skip, for the cleanups that have become due. */
const CLEANUP_MS = 20_000
/** A member that is short of memory ends sessions in steps. It gets this many hours, and runs for `SHORTAGE_HOUR_MS` of each. */
const SHORTAGE_HOURS_MAX = 24
const SHORTAGE_HOUR_MS = 1000

export interface AgeOptions {
  readonly seed: number
  readonly weeks: number
  readonly workers: number
}

export interface AgeResult {
  readonly censuses: readonly Census[]
  /** The run ends after the first week with a violation. */
  readonly violations: readonly FoundViolation[]
  readonly events: AgingCluster['counts'] & { readonly connections: number; readonly publishes: number }
}

/** Must run in a simulation thread. `tamper` modifies the world before the start; tests use it to plant leaks. */
export function runAge(
  options: AgeOptions,
  onProgress: (share: number) => void,
  tamper: (world: World) => void = () => undefined,
): Promise<AgeResult> {
  lowerLimits()
  const world = new World({
    seed: options.seed,
    nodes: MACHINES,
    workers: options.workers,
    replicationFactor: 3,
    deletesReplicas: true,
    retained: tombstoneSettings(options.seed),
    latency: { baseMs: 1, jitterMs: 0.5, tailShare: 0.001, tailMs: 20, bytesPerMs: 100_000 },
    gossip: { lost: 0.02, doubled: 0.05, delayMs: 10 },
    isDetailed: false,
  })
  tamper(world)
  return isolated(
    () => new AgeRun(world).run(options.weeks, onProgress),
    reason => world.reportUncaught(`unhandled rejection: ${stackOf(reason)}`),
  )
}

/**
 * Returns the weeks after which a census is taken. A test's short run has only the four that a verdict needs, because each takes seconds.
 */
function censusWeeks(weeks: number): readonly number[] {
  const [count, interval] = weeks < 24 ? [4, Math.floor(weeks / 6)] : [12, Math.floor(weeks / 12)]
  return Array.from({ length: count }, (_, i) => weeks - (count - 1 - i) * interval)
}

class AgeRun {
  readonly #world: World
  readonly #cluster: AgingCluster
  readonly #fleet: Fleet
  readonly #probe: MigrationProbe
  readonly #ownerships: OwnershipChange[]
  readonly #censuses: Census[] = []
  readonly #violations: FoundViolation[] = []
  readonly #traffic = { connections: 0, publishes: 0 }

  constructor(world: World) {
    this.#world = world
    this.#cluster = new AgingCluster(world)
    this.#fleet = new Fleet(this.#cluster)
    this.#probe = new MigrationProbe(this.#cluster)
    this.#ownerships = watchOwnerships(world)
  }

  async run(weeks: number, onProgress: (share: number) => void): Promise<AgeResult> {
    try {
      await this.#cluster.start()
      for (let week = 1; week <= weeks && this.#violations.length === 0; week++) {
        await this.#liveWeek(week, week === weeks)
        if (censusWeeks(weeks).includes(week)) await this.#takeCensus(week)
        onProgress(week / weeks)
      }
    } catch (error) {
      if (!(error instanceof ClusterStuck)) throw error
      this.#violations.push(...check({ ...this.#outcome([error.message]), history: new History() }))
    }
    this.#count(this.#fleet.history)
    return {
      censuses: this.#censuses,
      violations: this.#violations,
      events: { ...this.#cluster.counts, ...this.#traffic },
    }
  }

  /** The week's own history is checked at once and dropped, which keeps the heap snapshots small. The fleet's is checked at the end. */
  async #liveWeek(week: number, isLast: boolean): Promise<void> {
    const [world, fleet] = [this.#world, this.#fleet]
    const workload = new SingleUseWorkload(this.#cluster, week)
    const { history, consumers } = workload
    fleet.roam()
    workload.start()
    await this.#cluster.operate(week)
    fleet.windDown()
    await workload.windDown()
    await this.#cluster.untilHealthy()
    const unsettled = await waitForQuiescence(world, [fleet, workload], [fleet.history, history, consumers])
    const retained = unsettled.length === 0 ? await readRetained(world, JOB_STATES) : []
    const outcome = await afterWillDeadlines(world, () => ({
      ...this.#outcome(unsettled),
      history,
      consumers,
      retained,
    }))
    this.#violations.push(...check(outcome))
    if (isLast && this.#violations.length === 0)
      this.#violations.push(...check({ ...this.#outcome([]), history: fleet.history }))
    this.#count(history)
    this.#count(consumers)
    fleet.disconnect()
    workload.disconnect()
    await abandonSessions(this.#cluster, week)
    await world.clock.advance(DISCONNECT_MS)
    await this.#passShortage()
    skipTo(week + 1, world)
    await world.clock.advance(CLEANUP_MS)
    this.#releaseRecords()
  }

  /** Must precede the skip, after which the fleet's own devices have been offline for almost seven days. */
  async #passShortage(): Promise<void> {
    for (let hour = 0; measureMemory(this.#cluster) && hour < SHORTAGE_HOURS_MAX; hour++) {
      skipTime(3_600_000, this.#world)
      await this.#world.clock.advance(SHORTAGE_HOUR_MS)
    }
  }

  async #takeCensus(week: number): Promise<void> {
    // Some state is pruned when the next member leaves. Without this restart, it would vary with the week's last events.
    await this.#cluster.restartNewest()
    const migrations = await this.#probe.measure(this.#fleet.restless)
    await this.#world.clock.advance(CLEANUP_MS)
    this.#censuses.push({ week, ...migrations, ...(await measureState(this.#world)) })
  }

  #outcome(unsettled: readonly string[]): Omit<Outcome, 'history'> {
    return {
      ...clusterOutcome(this.#world, this.#cluster.faults),
      ownerships: this.#ownerships,
      unsettled,
      retained: [],
    }
  }

  #count({ connections, publishes }: History): void {
    this.#traffic.connections += connections.length
    this.#traffic.publishes += publishes.length
  }

  #releaseRecords(): void {
    this.#world.trace.lines.length = 0
    for (const sockets of this.#world.nodes.flatMap(({ process }) => process?.sockets ?? []))
      for (const socket of sockets) if (socket.isClosed) sockets.delete(socket)
  }
}
