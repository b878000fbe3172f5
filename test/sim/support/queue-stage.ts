import type { QueueChanges, QueueOptions, QueueStatus } from '../../../core/ports/queues.ts'
import type { ClientProfile, ConsumerResponse } from '../../../sim/clients/client-profile.ts'
import { type DeliveryRecord, History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'

export const defaults = {
  filters: [],
  maxBytes: 2 ** 30,
  inflightMax: 10,
  ackTimeoutMs: 3000,
  attemptsMax: 5,
}

export type Answer = (payload: string) => ConsumerResponse | undefined

/** A delivery to a consumer: its payload and attempt number. */
type Got = readonly [payload: string, attempt: number | undefined]

/** A simulated cluster with helpers for queue scenarios. */
export class Stage {
  readonly world: World
  readonly #history = new History()

  constructor(
    replicationFactor: number,
    nodes = 2,
    queues: readonly QueueOptions[] = [],
    options: Partial<WorldOptions> = {},
  ) {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    this.world = new World({
      seed: 1,
      nodes,
      latency,
      gossip,
      isDetailed: false,
      replicationFactor,
      queues,
      ...options,
    })
  }

  pass(seconds: number): Promise<void> {
    return this.world.clock.advance(seconds * 1000)
  }

  statusOf(name: string): QueueStatus | undefined {
    return this.world.nodes
      .flatMap(({ broker }) => broker?.features.queues.here() ?? [])
      .find(queue => queue.name === name)
  }

  ownerOf(name: string): SimNode {
    return this.world.node(this.statusOf(name)?.nodeId ?? `the node of ${name}`)
  }

  otherThan(node: SimNode): SimNode {
    return this.world.nodes.find(other => other !== node) as SimNode
  }

  /** Starts the nodes, and waits until they serve. */
  async boot(nodes = this.world.nodes): Promise<this> {
    for (const node of nodes) node.boot()
    await this.pass(6)
    return this
  }

  /** Returns the highest number of unacknowledged messages that the client has held. */
  peakHeld(clientId: string): number {
    const answers = this.#history.answers.filter(({ connection }) => connection.clientId === clientId)
    const held = this.#deliveries(clientId).map(
      (delivery, index) => index + 1 - answers.filter(({ atMs }) => atMs <= delivery.atMs).length,
    )
    return Math.max(0, ...held)
  }

  /** Declares a queue and returns its name. With `notOn` and no `options.name`, declares queues until one is not owned by that node. */
  async declare(options: Partial<QueueOptions> = {}, notOn?: SimNode): Promise<string> {
    for (let number = 0; ; number++) {
      const name = options.name ?? `queue-${number}`
      await this.#manage(queues => queues.declare({ ...defaults, ...options, name }))
      await this.pass(3)
      if (notOn === undefined || this.ownerOf(name) !== notOn) return name
    }
  }

  update(name: string, changes: QueueChanges): Promise<unknown> {
    return this.#manage(queues => queues.update(name, changes))
  }

  resize(name: string, partitions: number): Promise<unknown> {
    return this.#manage(queues => queues.resize(name, partitions))
  }

  delete(name: string): Promise<unknown> {
    return this.#manage(queues => queues.delete(name))
  }

  async #manage(
    task: (queues: NonNullable<SimNode['broker']>['features']['queues']) => Promise<unknown>,
  ): Promise<unknown> {
    const broker = this.world.nodes.find(node => node.broker !== undefined)?.broker
    let isOver = false
    const outcome = broker && task(broker.features.queues).finally(() => (isOver = true))
    outcome?.catch(() => undefined)
    while (!isOver) await this.world.clock.advance(10)
    return await outcome
  }

  client(clientId: string, answer?: Answer, queue?: string, kind = '$queue'): SimClient {
    const client = this.clientWith({ clientId, ...(answer && { answer }) })
    if (queue !== undefined) client.subscribe({ filter: `${kind}/${queue}`, qos: 1, barrier: 'local' })
    return client
  }

  /** Creates an MQTT 5 client with a persistent session and no will, unless `profile` says otherwise. */
  clientWith(profile: Partial<ClientProfile> & Pick<ClientProfile, 'clientId'>): SimClient {
    const { clock, trace, nodes } = this.world
    return new SimClient(
      {
        clock,
        trace,
        history: this.#history,
        nodeIds: nodes.map(({ nodeId }) => nodeId),
        dial: (nodeId, listener) => this.world.node(nodeId).dial(listener),
      },
      { version: 5, cleanStart: false, expirySeconds: 3600, willDelaySeconds: undefined, ...profile },
      this.world.random(profile.clientId),
    )
  }

  async publish(at: SimNode, queue: string, count: number): Promise<SimClient> {
    const publisher = this.client('p')
    publisher.connect(at.nodeId)
    await this.pass(1)
    for (let number = 0; number < count; number++) publisher.publish(`$queue/${queue}/topic`, 1)
    await this.pass(0.2)
    return publisher
  }

  got(clientId: string): readonly Got[] {
    return this.#deliveries(clientId).map(({ payload, attempt }) => [payload, attempt])
  }

  #deliveries(clientId: string): readonly DeliveryRecord[] {
    return this.#history.deliveries.filter(delivery => delivery.clientId === clientId)
  }
}
