/**
 * The connector workload: publishers feed two connectors, one of them partitioned and pipelined. Their destinations never
 * accept poison messages. Until `windDown`, the destinations also go down and lose batches and acknowledgements, and an operator
 * changes the pipelined connector's definition.
 */
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import type { ConnectorOutcome } from '../checkers/checker.ts'
import { isPoison } from '../checkers/connectors-deliver.ts'
import { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import { PIPELINED_LIMITS, SimDestination, SINK_LIMITS } from '../world/sim-destination.ts'
import type { World } from '../world/world.ts'

const common = { maxBytes: 2 ** 40, timeoutMs: 2000 }
const sink: ConnectorDefinition = { ...common, name: 'sink', type: 'sink', filters: ['out/+'], partitions: 1 }
const pipe: ConnectorDefinition = { ...common, name: 'pipe', type: 'pipe', filters: ['out/#'], partitions: 3 }

/** The queues of the connectors in every node's configuration. */
export const simulatedConnectors = [sink, pipe].map(connectorQueue)

export class ConnectorWorkload {
  readonly lasting: readonly SimClient[]
  readonly outcome: ConnectorOutcome
  readonly #world: World
  readonly #random: Random
  readonly #destinations: ReadonlyMap<string, SimDestination>
  #isOver = false

  /** `routedMs` maps a queue name to when all nodes first routed messages to it; `watchQueues` fills it during the run. */
  constructor(world: World, routedMs: ReadonlyMap<string, number>, isRoaming: boolean) {
    const { clock, trace } = world
    this.#world = world
    this.#random = world.random('connectors')
    this.#destinations = new Map([
      [sink.type, this.#destination(new SimDestination(clock, SINK_LIMITS), true)],
      // The pipelined destination never asks for a retry: later messages could overtake the refused one and fail the order check.
      [pipe.type, this.#destination(new SimDestination(clock, PIPELINED_LIMITS), false)],
    ])
    world.addConnectorTypes(this.#destinations)
    const history = new History()
    this.lasting = [1, 2, 3].map(number => {
      const clientId = `feeder${number}`
      const nodeIds = world.workersFor(clientId)
      const home = isRoaming ? undefined : nodeIds[number % nodeIds.length]
      return new SimClient(
        { clock, trace, history, nodeIds, dial: (nodeId, listener) => world.node(nodeId).dial(listener) },
        {
          clientId,
          version: 5,
          cleanStart: false,
          expirySeconds: 40 * 86_400,
          willDelaySeconds: undefined,
          home,
        },
        world.random(`client ${clientId}`),
      )
    })
    const stored = new Map([...this.#destinations].map(([name, destination]) => [name, destination.stored]))
    this.outcome = { history, routedMs, stored }
  }

  start(): void {
    for (const [index, client] of this.lasting.entries()) {
      this.#world.clock.schedule(this.#random.fraction() * 3000, () => client.connect())
      this.#repeat(150, () => client.publish(`out/${this.#random.uint32() % 4}`, index === 0 ? 2 : 1))
    }
    for (const destination of this.#destinations.values())
      this.#repeat(6000, () => (destination.isDown = this.#random.fraction() < 0.3))
    this.#repeat(15_000, () => this.#update())
  }

  windDown(): void {
    this.#isOver = true
    for (const destination of this.#destinations.values()) destination.isDown = false
  }

  #destination(destination: SimDestination, mayRefuse: boolean): SimDestination {
    destination.respond = payloads => {
      const draw = this.#isOver ? 1 : this.#random.fraction()
      if (draw < 0.005) return 'lost'
      if (payloads.some(isPoison)) return { outcome: 'reject', error: 'poison' }
      if (draw < 0.01) return 'silent'
      return mayRefuse && draw < 0.05 ? { outcome: 'retry', error: 'overloaded' } : 'accepted'
    }
    return destination
  }

  /** Changes the pipelined connector's timeout and partition count, which restarts its senders. May be refused. */
  #update(): void {
    const { nodes } = this.#world
    const { broker } = nodes[this.#random.uint32() % nodes.length] as (typeof nodes)[number]
    const changes = {
      partitions: 1 + (this.#random.uint32() % 4),
      timeoutMs: 1000 + (this.#random.uint32() % 2000),
    }
    broker?.features.connectors.apply({ ...pipe, ...changes }).catch(() => undefined)
  }

  #repeat(meanMs: number, task: () => void): void {
    this.#world.clock.schedule(meanMs * (0.2 + this.#random.fraction() * 1.6), () => {
      if (this.#isOver) return
      task()
      this.#repeat(meanMs, task)
    })
  }
}
