import type { ClientProfile } from '../../../sim/clients/client-profile.ts'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import { World } from '../../../sim/world/world.ts'

/** Time until every node serves and, with replication, has an in-sync replica. */
export const READY_MS = 6000

/** A simulated cluster of three nodes by default, on a reliable network, with the history of its clients. */
export class ClusterWorld extends World {
  readonly history = new History()

  /** `copies` is the replication factor. `prepare` runs before the nodes boot. */
  static async start(
    replicationFactor: number,
    options: Partial<WorldOptions> = {},
    prepare?: (world: ClusterWorld) => void,
  ): Promise<ClusterWorld> {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    const world = new ClusterWorld({
      seed: 1,
      nodes: 3,
      replicationFactor,
      latency,
      gossip,
      isDetailed: false,
      ...options,
    })
    prepare?.(world)
    for (const node of world.nodes) node.boot()
    await world.clock.advance(READY_MS)
    return world
  }

  /** Returns an unconnected client with a persistent session. It reconnects only to `nodeId`. */
  client(clientId: string, nodeId: string, profile: Partial<ClientProfile> = {}): SimClient {
    const { clock, trace, history } = this
    return new SimClient(
      { clock, trace, history, nodeIds: [nodeId], dial: (at, listener) => this.node(at).dial(listener) },
      {
        clientId,
        version: 5,
        cleanStart: false,
        expirySeconds: 3600,
        willDelaySeconds: undefined,
        ...profile,
      },
      new SeededRandom(1),
    )
  }

  async connect(clientId: string, nodeId: string, profile: Partial<ClientProfile> = {}): Promise<SimClient> {
    const client = this.client(clientId, nodeId, profile)
    client.connect()
    await this.clock.advance(200)
    return client
  }

  /** Connects a client and subscribes it to `filter` at QoS 1. */
  async subscribe(
    clientId: string,
    nodeId: string,
    filter: string,
    profile: Partial<ClientProfile> = {},
  ): Promise<SimClient> {
    const client = await this.connect(clientId, nodeId, profile)
    client.subscribe({ filter, qos: 1, barrier: 'all' })
    await this.clock.advance(500)
    return client
  }

  /** Returns the configured ids of the nodes that hold the session. Promoted replicas are not counted. */
  holdersOf(clientId: string): string[] {
    return this.nodes
      .filter(({ broker }) => broker?.mqtt.sessions.held.has(clientId))
      .map(({ nodeId }) => nodeId)
  }

  /** Returns the payloads that the client has received, in order. */
  receivedBy(clientId: string): string[] {
    return this.history.deliveries
      .filter(delivery => delivery.clientId === clientId)
      .map(({ payload }) => payload)
  }
}
