import assert from 'node:assert/strict'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { SimDestination, SINK_LIMITS } from '../../sim/world/sim-destination.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import type { ConnectorStatus, SendLimits } from '../../core/ports/connectors.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'

export const out: ConnectorDefinition = {
  name: 'out',
  type: 'sim',
  filters: ['t/#'],
  partitions: 1,
  maxBytes: 2 ** 30,
  timeoutMs: 2000,
}

/** A simulated cluster with one connector, `out`. */
export class ConnectorStage extends Stage {
  readonly destination: SimDestination
  #publisher: SimClient | undefined

  constructor(nodes: number, limits: SendLimits = SINK_LIMITS, replicationFactor = Math.min(nodes, 2)) {
    super(replicationFactor, nodes)
    this.destination = new SimDestination(this.world.clock, limits)
    this.world.connectors = {
      types: new Map([['sim', this.destination]]),
      readSecret: file => Promise.resolve(`contents of ${file}`),
    }
  }

  async start(changes: Partial<ConnectorDefinition> = {}): Promise<this> {
    for (const node of this.world.nodes) node.boot()
    await this.pass(6)
    assert.equal(await this.apply(changes), 'created')
    await this.pass(2)
    return this
  }

  apply(changes: Partial<ConnectorDefinition>, revision?: number): Promise<unknown> {
    return this.run(broker => broker.features.connectors.apply({ ...out, ...changes }, revision))
  }

  /** Runs an admin operation on the first ready node, advancing virtual time until it settles. */
  async run<Result>(task: (broker: BrokerNode) => Promise<Result>): Promise<Result> {
    const progress = { isOver: false }
    const broker = this.world.nodes.find(node => node.isReady)?.broker as BrokerNode
    const result = task(broker).finally(() => (progress.isOver = true))
    while (!progress.isOver) await this.world.clock.advance(10)
    return result
  }

  /** Publishes `count` QoS 1 messages with payloads `p-1`, `p-2` and so on. Numbering continues across calls. */
  async send(count: number, { at, topic = 't/a' }: { at?: SimNode; topic?: string } = {}): Promise<void> {
    const publisher = await this.publisher(at)
    for (let number = 0; number < count; number++)
      // `publish` returns false while the client's small in-flight window is full.
      while (!publisher.publish(topic, 1)) await this.pass(0.01)
    await this.pass(0.1)
  }

  async publisher(at = this.world.nodes[0] as SimNode): Promise<SimClient> {
    if (this.#publisher !== undefined) return this.#publisher
    this.#publisher = this.client('p')
    this.#publisher.connect(at.nodeId)
    await this.pass(0.5)
    return this.#publisher
  }

  get status(): ConnectorStatus {
    const running = this.world.nodes.filter(({ isStopped }) => !isStopped)
    const [status] = running.flatMap(({ broker }) => broker?.features.connectors.here() ?? [])
    assert.ok(status, 'no node runs the connector')
    return status
  }

  /** The sequence numbers of the messages that the destination has stored, in order of arrival and with duplicates. */
  get received(): number[] {
    return this.destination.stored.map(({ payload }) => Number(payload.slice('p-'.length)))
  }
}

export function upTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1)
}
