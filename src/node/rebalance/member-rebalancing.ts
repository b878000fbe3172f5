/** Executes the steps of a rebalance on one member, with the session offers and disconnects that a drain uses. */
import type { ClusterOwnership } from '../../../coordination/cluster-ownership.ts'
import { pause } from '../../../core/backoff.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { configuredIdOf, machineOf, workerNumberOf, type Member } from '../../../core/ports/membership.ts'
import { forEachConcurrently, within } from '../../../core/promises.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientDirectory, HeldSession } from '../../mqtt/connection/client-directory.ts'
import { preferredWorker } from '../../../core/preferred-worker.ts'
import type { ReconnectTracker } from '../drain/reconnect-tracker.ts'
import type {
  RebalanceAnswer,
  RebalanceLoad,
  RebalanceStep,
  Rebalancing,
} from '../../schemas/admin/rebalance.ts'

/** Longest duration of a step. It is below the timeouts of the member proxy and of the command's requests. */
const STEP_TIMEOUT_MS = 2000
const WINDOW_POLL_MS = 100
const CONCURRENT_OFFERS_MAX = 64

export interface RebalancingPorts {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly clients: Pick<ClientDirectory, 'held' | 'dismiss'>
  readonly reconnects: ReconnectTracker
  readonly ownership: Pick<ClusterOwnership, 'offer'>
  members(): readonly Member[]
  /** Ready, reachable members of other nodes. */
  targets(): readonly NodeId[]
  /** False while this member is joining, draining or stopping. */
  isReady(): boolean
}

export class MemberRebalancing implements Rebalancing {
  readonly #ports: RebalancingPorts
  /** Sessions with an offer in flight. An offer can outlive its step, and a session must not be offered twice at once. */
  readonly #offered = new Set<ClientId>()

  constructor(ports: RebalancingPorts) {
    this.#ports = ports
  }

  load(): RebalanceLoad {
    let connected = 0
    let offline = 0
    for (const { isConnected } of this.#sessions()) {
      if (isConnected) connected++
      else offline++
    }
    const { nodeId } = this.#ports
    const self = this.#ports.members().find(member => member.nodeId === nodeId)
    return {
      connected,
      offline,
      workers:
        self === undefined
          ? [nodeId]
          : this.#workersOf(machineOf(self))
              .filter(({ isDedicated }) => isDedicated !== true)
              .map(configuredIdOf),
    }
  }

  async step({ kind, count, to }: RebalanceStep): Promise<RebalanceAnswer> {
    if (!this.#ports.isReady()) return { refusal: 'source-not-ready' }
    const ready = this.#ports.targets()
    const workers = this.#workersOf(to)
    const targets = workers.map(({ nodeId }) => nodeId).filter(worker => ready.includes(worker))
    if (targets.length === 0) return { refusal: 'target-not-ready' }
    if (kind === 'connected') return { done: await this.#disconnect(count) }
    return { done: await this.#migrate(count, targets, workers[0]?.isDedicated === true ? 1 : 0) }
  }

  /** Disconnects clients as the reconnect window allows, but at least one: the command takes 0 to mean that no client is left. */
  async #disconnect(count: number): Promise<number> {
    const { clock, clients, reconnects } = this.#ports
    const lastPollAtMs = clock.now() + STEP_TIMEOUT_MS - WINDOW_POLL_MS
    let done = 0
    while (this.#ports.isReady()) {
      const allowed = Math.min(count - done, Math.max(reconnects.available, done === 0 ? 1 : 0))
      const dismissed = clients.dismiss(allowed, 'rebalance')
      reconnects.add(dismissed)
      done += dismissed.length
      if (done === count || dismissed.length < allowed || clock.now() >= lastPollAtMs) break
      await pause(clock, WINDOW_POLL_MS)
    }
    return done
  }

  /** `first` is the worker number of the first target. */
  async #migrate(count: number, targets: readonly NodeId[], first: number): Promise<number> {
    const { clock, ownership } = this.#ports
    let left = count
    // Includes offers that are pending at the timeout; otherwise the command would request replacements and migrate too many.
    let migrated = 0
    const offline = this.#offline(() => left > 0 && this.#ports.isReady())
    const offering = forEachConcurrently(offline, CONCURRENT_OFFERS_MAX, async clientId => {
      left--
      migrated++
      this.#offered.add(clientId)
      this.#ports.reconnects.forget(clientId)
      // A client that returns through the target's plain MQTT acceptor normally reaches the same worker, which saves a second migration.
      const worker = targets[preferredWorker(clientId, first + targets.length, first) - first] as NodeId
      if (!(await ownership.offer(clientId, worker).catch(() => false))) migrated--
      this.#offered.delete(clientId)
    })
    await within(clock, STEP_TIMEOUT_MS, offering)
    left = 0
    return migrated
  }

  /** Yields the offline sessions that have no offer in flight, for as long as `mayContinue`. */
  *#offline(mayContinue: () => boolean): Generator<ClientId, void> {
    for (const { clientId, isConnected } of this.#sessions()) {
      if (!mayContinue()) return
      if (!isConnected && !this.#offered.has(clientId)) yield clientId
    }
  }

  /** Yields client sessions, except those that are migrating away, which their new owner counts. */
  *#sessions(): Generator<HeldSession, void> {
    for (const session of this.#ports.clients.held())
      if (session.departure === undefined && queueNameOf(session.clientId) === undefined) yield session
  }

  /** Returns the node's workers in the order of their worker numbers. */
  #workersOf(node: NodeId): Member[] {
    return this.#ports
      .members()
      .filter(member => machineOf(member) === node && member.promotedReplica === undefined)
      .sort((a, b) => workerNumberOf(a) - workerNumberOf(b))
  }
}
