/**
 * Runs a rebalance in rounds: count, plan, execute at up to the given rate, wait for disconnected clients, count again. A round
 * is limited in size, so that a rebalance that has no effect stops before it has disturbed many clients.
 */
import { errorMessage } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import { planTransfers, sum, unevenKinds, type NodeLoad, type Transfer } from './plan.ts'
import type { LoadKind } from '../../src/schemas/admin/rebalance.ts'

const ROUND_SECONDS = 10
/** Minimum round size as a fraction of the total load. Normal client churn would mask a smaller round's effect. */
const ROUND_SHARE_MIN = 0.01
const RECONNECT_TIMEOUT_MS = 30_000
const RECONNECT_POLL_MS = 500
/** On n nodes, give up after 10 × n disconnects or migrations without progress. A random load balancer would send each node about 10. */
const ATTEMPTS_PER_NODE = 10

export interface Survey {
  /** The ready nodes that reported their load. Only these take part in the rebalance. */
  readonly nodes: readonly NodeLoad[]
  readonly skipped: readonly SkippedNode[]
}

export interface SkippedNode {
  readonly nodeId: string
  readonly reason: 'draining' | 'promoted-replica' | 'joining' | 'unreachable'
}

export type Obstacle =
  | 'no-target'
  | 'nodes-skipped'
  | 'sessions-not-taken'
  | 'clients-sent-back'
  | 'clients-not-reconnecting'
  | 'membership-changed'
  | 'load-changed'
  | 'request-failed'
  | 'cancelled'

/** The output of `--json`. */
export interface RebalanceReport extends Survey {
  readonly balanced: boolean
  readonly obstacles: readonly Obstacle[]
  /** The error message, if `obstacles` includes `request-failed`. */
  readonly error: string | undefined
  readonly sessionsMigrated: number
  readonly clientsDisconnected: number
  /** The transfers that are still needed. */
  readonly plan: readonly Transfer[]
}

export interface RebalancerPorts {
  readonly signal: AbortSignal
  survey(): Promise<Survey>
  /** Returns the number of sessions migrated or clients disconnected. */
  step(transfer: Transfer): Promise<number>
  /** May resolve early once `signal` is aborted. */
  sleep(ms: number): Promise<void>
}

export class Rebalancer {
  readonly #ports: RebalancerPorts
  readonly #done = { offline: 0, connected: 0 }
  readonly #obstacles = new Set<Obstacle>()
  #survey: Survey
  #error: string | undefined

  constructor(ports: RebalancerPorts, survey: Survey) {
    this.#ports = ports
    this.#survey = survey
  }

  /** Builds the report from the session counts that the nodes last reported. */
  report(): RebalanceReport {
    const { nodes, skipped } = this.#survey
    const uneven = unevenKinds(nodes)
    const obstacles = uneven.length === 0 && this.#error === undefined ? [] : [...this.#obstacles]
    if (nodes.length < 2) obstacles.push('no-target')
    if (skipped.some(({ reason }) => reason !== 'draining' && reason !== 'promoted-replica'))
      obstacles.push('nodes-skipped')
    return {
      balanced: uneven.length === 0 && obstacles.length === 0,
      obstacles,
      error: this.#error,
      sessionsMigrated: this.#done.offline,
      clientsDisconnected: this.#done.connected,
      nodes,
      skipped,
      plan: uneven.flatMap(kind => planTransfers(nodes, kind)),
    }
  }

  async run(ratePerSecond: number): Promise<RebalanceReport> {
    try {
      await this.#balance('offline', ratePerSecond)
      await this.#balance('connected', ratePerSecond)
      // Balance the offline sessions again: a disconnected client that has not returned may have left one behind.
      if (!this.#obstacles.has('sessions-not-taken')) await this.#balance('offline', ratePerSecond)
    } catch (error) {
      this.#obstacles.add('request-failed')
      this.#error = errorMessage(error)
    }
    if (this.#ports.signal.aborted) this.#obstacles.add('cancelled')
    // With no other obstacle, only client churn can have left the cluster uneven. `report` omits this obstacle if the
    // cluster is even.
    if (this.#obstacles.size === 0) this.#obstacles.add('load-changed')
    return this.report()
  }

  get #isStopped(): boolean {
    return this.#ports.signal.aborted || this.#obstacles.has('membership-changed')
  }

  /**
   * Runs rounds until the load is even or an obstacle is found. The loop terminates because every round either lowers
   * `lowestSurplus` or increases `attempts`, which is bounded.
   */
  async #balance(kind: LoadKind, ratePerSecond: number): Promise<void> {
    const surplus = (): number => sum(planTransfers(this.#survey.nodes, kind), ({ count }) => count)
    let lowestSurplus = surplus()
    let attempts = 0
    while (!this.#isStopped && unevenKinds(this.#survey.nodes).includes(kind)) {
      const { nodes } = this.#survey
      const total = this.#total(kind)
      const round = planTransfers(
        nodes,
        kind,
        Math.max(ratePerSecond * ROUND_SECONDS, total * ROUND_SHARE_MIN),
      )
      const done = await this.#execute(round, ratePerSecond)
      await this.#recount()
      if (kind === 'connected' && !(await this.#awaitReconnects(total, done))) return
      attempts += Math.max(1, done)
      // A round-robin load balancer sends 1 in n reconnects to an underloaded node; a quarter of that rate counts as progress.
      if (lowestSurplus - surplus() >= attempts / (4 * nodes.length)) {
        lowestSurplus = surplus()
        attempts = 0
      } else if (!this.#isStopped && (done === 0 || attempts >= ATTEMPTS_PER_NODE * nodes.length)) {
        this.#obstacles.add(kind === 'offline' ? 'sessions-not-taken' : 'clients-sent-back')
        return
      }
    }
  }

  /** Runs the transfers round-robin, at most `ratePerSecond` sessions per step. Returns the number of sessions affected. */
  async #execute(round: readonly Transfer[], ratePerSecond: number): Promise<number> {
    const pending = [...round]
    let total = 0
    for (let next = pending.shift(); next !== undefined && !this.#isStopped; next = pending.shift()) {
      const count = Math.min(next.count, ratePerSecond, limits.rebalanceStepMax)
      const [done] = await Promise.all([
        this.#ports.step({ ...next, count }),
        this.#ports.sleep((count / ratePerSecond) * 1000),
      ])
      this.#done[next.kind] += done
      total += done
      if (done > 0 && next.count > done) pending.push({ ...next, count: next.count - done })
    }
    return total
  }

  /**
   * Returns false if more than half of the disconnected clients have not reconnected by the timeout. Continuing would
   * lower the mean number of clients per node with every round, until all clients are disconnected.
   */
  async #awaitReconnects(totalBefore: number, disconnected: number): Promise<boolean> {
    const missing = (): number => totalBefore - this.#total('connected')
    for (let waitedMs = 0; waitedMs < RECONNECT_TIMEOUT_MS; waitedMs += RECONNECT_POLL_MS) {
      if (this.#isStopped || missing() <= disconnected * 0.02) return true
      await this.#ports.sleep(RECONNECT_POLL_MS)
      await this.#recount()
    }
    if (missing() <= disconnected / 2) return true
    this.#obstacles.add('clients-not-reconnecting')
    return false
  }

  async #recount(): Promise<void> {
    const members = (): string =>
      this.#survey.nodes.flatMap(({ workers }) => workers.map(({ nodeId }) => nodeId)).join()
    const before = members()
    this.#survey = await this.#ports.survey()
    if (members() !== before) this.#obstacles.add('membership-changed')
  }

  #total(kind: LoadKind): number {
    return sum(this.#survey.nodes, node => node[kind])
  }
}
