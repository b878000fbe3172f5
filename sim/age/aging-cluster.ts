/** The machines of an aging cluster, and its operator, who restarts and replaces them one at a time. */
import type { NodeId } from '../../core/ids.ts'
import type { Random } from '../../core/ports/random.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { FaultInjector } from '../chaos/fault-injector.ts'
import type { Fault } from '../chaos/fault-plan.ts'
import type { ClientProfile } from '../clients/client-profile.ts'
import type { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { World } from '../world/world.ts'

/** The first machines are never restarted, because a restart would hide what has leaked in their heaps. */
const PERMANENT_MACHINES = 2
export const MACHINES = PERMANENT_MACHINES + 2
const RESTARTS_PER_WEEK = 4
const WEEKS_PER_MODE_SWITCH = 6
const POLL_MS = 250
/** Time allowed for any one step, including a failover that waits for a grace period. */
const STEP_TIMEOUT_MS = 900_000
/** Range of a crashed node's downtime. After the longer ones, it has been failed over. */
const DOWNTIME_MS = { from: 500, to: 8000 }

type Machine = readonly SimNode[]

/** Thrown if the cluster does not reach a state in time, or a permanent node has stopped. */
export class ClusterStuck extends Error {}

export class AgingCluster {
  readonly world: World
  readonly faults: Fault[] = []
  readonly counts = { restarts: 0, crashes: 0, modeSwitches: 0, drained: 0, lost: 0 }
  /** Oldest first. */
  readonly #machines: Machine[]
  readonly #random: Random
  #permanentBrokers: readonly (BrokerNode | undefined)[] = []

  constructor(world: World) {
    this.world = world
    this.#machines = [...world.machines]
    this.#random = world.random('operator')
  }

  /** Returns an unconnected MQTT 5 client. Unless it has a `home`, each of its connections goes to any current machine. */
  client(history: History, profile: Pick<ClientProfile, 'clientId'> & Partial<ClientProfile>): SimClient {
    const { clock, trace, nodes } = this.world
    const workers = (): readonly NodeId[] => this.workersFor(profile.clientId).map(({ nodeId }) => nodeId)
    return new SimClient(
      {
        clock,
        trace,
        history,
        get nodeIds() {
          return workers()
        },
        dial: (nodeId, listener) => nodes.find(node => node.nodeId === nodeId)?.dial(listener),
      },
      { version: 5, cleanStart: false, expirySeconds: 0, willDelaySeconds: undefined, ...profile },
      this.world.random(`client ${profile.clientId}`),
    )
  }

  /** Returns the client's worker on each machine, starting with the permanent ones. */
  workersFor(clientId: string): readonly SimNode[] {
    return this.#machines.map(workers => workers[preferredWorker(clientId, workers.length, 0)] as SimNode)
  }

  async start(): Promise<void> {
    for (const node of this.world.nodes) node.boot()
    await this.untilHealthy()
    this.#permanentBrokers = this.#permanentNodes.map(({ broker }) => broker)
  }

  /** Runs one week's restarts, its crash, its replacement of the oldest replaceable machine, and sometimes a mode switch. */
  async operate(week: number): Promise<void> {
    const switchesMode = week % WEEKS_PER_MODE_SWITCH === 1
    if (switchesMode) await this.#setMode('etcd')
    for (let i = 0; i < RESTARTS_PER_WEEK; i++)
      await this.#restart(i % 2 === 0 ? 'restart' : 'restart-in-place')
    if (switchesMode) await this.#setMode('gossip')
    await this.#crash()
    await this.#add()
    const oldest = this.#machines[PERMANENT_MACHINES] as Machine
    await (week % 2 === 0 ? this.#lose(oldest) : this.#drain(oldest))
    this.#machines.splice(PERMANENT_MACHINES, 1)
    this.world.removeMachine(oldest)
    if (week % 4 === 0) await this.#forget(oldest)
    if (this.#permanentNodes.some(({ broker }) => !this.#permanentBrokers.includes(broker)))
      throw new ClusterStuck('a permanent node has restarted, which would hide a leak on its heap')
  }

  restartNewest(): Promise<void> {
    return this.#restart('restart', this.#machines.at(-1))
  }

  /** Advances the clock until the condition holds. Throws a `ClusterStuck`. */
  async until(what: string, condition: () => boolean, pollMs = POLL_MS): Promise<void> {
    const { clock } = this.world
    const deadlineMs = clock.now() + STEP_TIMEOUT_MS
    while (!condition()) {
      if (clock.now() > deadlineMs) throw new ClusterStuck(`timed out waiting until ${what}`)
      await clock.advance(pollMs)
    }
  }

  async #restart(kind: 'restart' | 'restart-in-place', machine = this.#anyReplaceable()): Promise<void> {
    const processes = machine.map(({ process }) => process)
    await this.#during(kind, machine, 1, async () => {
      await this.until('a node has stopped', () =>
        machine.every(({ process }) => !processes.includes(process)),
      )
      await this.untilHealthy()
    })
    this.counts.restarts++
  }

  async #crash(): Promise<void> {
    const downtimeMs = DOWNTIME_MS.from + this.#random.fraction() * (DOWNTIME_MS.to - DOWNTIME_MS.from)
    await this.#during('kill', this.#anyReplaceable(), downtimeMs, () => this.untilHealthy())
    this.counts.crashes++
  }

  async #add(): Promise<void> {
    const machine = this.world.addMachine()
    for (const node of machine) node.boot()
    await this.untilHealthy()
    this.#machines.push(machine)
  }

  async #drain(machine: Machine): Promise<void> {
    for (const node of machine) node.shouldRestart = false
    await this.#during('restart', machine, 1, () =>
      this.until('a drained node has stopped', () => machine.every(({ isRunning }) => !isRunning)),
    )
    this.counts.drained++
  }

  async #lose(machine: Machine): Promise<void> {
    const { clock } = this.world
    const atMs = clock.now()
    for (const node of machine) {
      node.shouldRestart = false
      node.loseMachine()
    }
    await this.until('a lost node has been failed over', () =>
      machine.every(({ name }) => this.#observer.coordinator.knownNodes.retired.has(name)),
    )
    this.faults.push({
      kind: 'burn',
      node: (machine[0] as SimNode).nodeId,
      atMs,
      durationMs: clock.now() - atMs,
    })
    this.counts.lost++
  }

  async #forget(machine: Machine): Promise<void> {
    let isDone = false
    const forgotten = this.#observer.control
      .forgetNode((machine[0] as SimNode).nodeId)
      .finally(() => (isDone = true))
    await this.until('a node is forgotten', () => isDone)
    await forgotten
  }

  async #setMode(mode: 'etcd' | 'gossip'): Promise<void> {
    const [node] = this.world.nodes as [SimNode]
    const atMs = this.world.clock.now()
    node.setMode(mode)
    await this.until(`the mode is ${mode}`, () => {
      const status = this.#observer.control.mode()
      return status.mode === mode && status.current === undefined
    })
    this.faults.push({ kind: 'mode-set', node: node.nodeId, atMs, durationMs: this.world.clock.now() - atMs })
    this.counts.modeSwitches++
  }

  /** Injects a fault into all workers of a machine. For the checkers, it lasts until `recovery` has returned. */
  async #during(
    kind: 'restart' | 'restart-in-place' | 'kill',
    machine: Machine,
    durationMs: number,
    recovery: () => Promise<void>,
  ): Promise<void> {
    const { clock } = this.world
    const fault = { kind, node: (machine[0] as SimNode).nodeId, hitsAllWorkers: true, atMs: clock.now() }
    new FaultInjector(this.world, []).inject({ ...fault, durationMs })
    await recovery()
    this.faults.push({ ...fault, durationMs: clock.now() - fault.atMs })
  }

  /** Waits until every node is ready, has an in-sync replica on a current node, and counts exactly the current nodes as members. */
  untilHealthy(): Promise<void> {
    const { nodes } = this.world
    const isCurrent = (name: NodeId): boolean => nodes.some(node => node.name === name)
    return this.until('all nodes are ready and replicated', () =>
      nodes.every(({ isReady, broker, name }) => {
        if (!isReady || broker === undefined) return false
        const { members, replication } = broker.coordinator
        const hosts = replication.records.replicaHostsOf(name)
        return (
          members.length === nodes.length &&
          members.every(
            ({ nodeId, promotedReplica }) => isCurrent(nodeId) && promotedReplica === undefined,
          ) &&
          hosts.length > 0 &&
          hosts.every(isCurrent) &&
          broker.replica?.behindSinceMs === undefined
        )
      }),
    )
  }

  get #permanentNodes(): readonly SimNode[] {
    return this.#machines.slice(0, PERMANENT_MACHINES).flat()
  }

  #anyReplaceable(): Machine {
    const replaceable = this.#machines.slice(PERMANENT_MACHINES)
    return replaceable[this.#random.uint32() % replaceable.length] as Machine
  }

  /** The broker to which the operator talks. */
  get #observer(): BrokerNode {
    const broker = this.world.nodes[0]?.broker
    if (broker === undefined) throw new ClusterStuck('the first node has stopped')
    return broker
  }
}
