import assert from 'node:assert/strict'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { World } from '../../../sim/world/world.ts'
import type { Publication } from '../../../core/publication.ts'
import { brokerMessage } from '../../../src/mqtt/own-publications.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { sources } from '../../../src/mqtt/publish-origin.ts'

/** A simulated cluster for scenarios with retained messages. Node 0 sends them to node 1 at once, and to the others in batches. */
export class RetainedStage {
  readonly world: World
  readonly #history = new History()

  constructor(options: Partial<ConstructorParameters<typeof World>[0]> = {}) {
    const latency = { baseMs: 0.2, jitterMs: 0.5, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    this.world = new World({ seed: 1, nodes: 3, latency, gossip, isDetailed: false, ...options })
  }

  async boot(count = this.world.nodes.length): Promise<this> {
    for (const node of this.world.nodes.slice(0, count)) node.boot()
    await this.pass(3000)
    return this
  }

  async pass(ms: number): Promise<void> {
    await this.world.clock.advance(ms)
    assert.deepEqual(this.world.uncaughtErrors, [])
  }

  async until(condition: () => boolean, timeoutMs: number, stepMs = 1): Promise<void> {
    for (let ms = 0; !condition(); ms += stepMs) {
      assert(ms < timeoutMs, `not within ${timeoutMs} ms: ${String(condition)}`)
      await this.pass(stepMs)
    }
  }

  broker(node: number): BrokerNode {
    return this.world.nodes[node]?.broker as BrokerNode
  }

  /** Publishes a retained message at QoS 1, and returns the ms until its acknowledgement. */
  async publish(node: number, topic: string, text: string, more: Partial<Publication> = {}): Promise<number> {
    const beganMs = this.world.clock.now()
    let isAcknowledged = false
    const message = { ...brokerMessage(topic, text, 1, true), ...more }
    void this.broker(node)
      .mqtt.publications.publishAndWait(message, { source: sources.broker })
      .then(() => (isAcknowledged = true))
    await this.until(() => isAcknowledged, 5000)
    return this.world.clock.now() - beganMs
  }

  /** Publishes often enough for the node to begin batching. The next batch is due in almost two seconds. */
  async beginBatching(node = 0): Promise<void> {
    for (let count = 0; count < 3; count++) await this.publish(node, 'frequent', 'x')
    await this.pass(10)
  }

  async valueOn(node: number, topic: string): Promise<string | undefined> {
    const values: (string | undefined)[] = []
    this.broker(node).mqtt.retained.complete(topic, whole =>
      values.push(whole && Buffer.from(whole.payload).toString()),
    )
    await this.until(() => values.length > 0, 10_000)
    return values[0]
  }

  /** With `willDelaySeconds`, the client has a will on `w/CLIENT_ID`. */
  async connect(node: number, clientId: string, willDelaySeconds?: number): Promise<SimClient> {
    const { clock, trace } = this.world
    const client = new SimClient(
      {
        clock,
        trace,
        history: this.#history,
        nodeIds: [this.world.nodes[node]?.nodeId as string],
        dial: (nodeId, listener) => this.world.node(nodeId).dial(listener),
      },
      { clientId, version: 5, cleanStart: true, expirySeconds: 0, willDelaySeconds },
      this.world.random(clientId),
    )
    client.connect()
    await this.until(() => client.isConnected, 5000)
    return client
  }

  /** Returns the payloads that the client received on the topic, each prefixed with `stored` if RETAIN was set, or else `live`. */
  received({ profile }: SimClient, topic: string): string[] {
    return this.#history.deliveries
      .filter(delivery => delivery.clientId === profile.clientId && delivery.topic === topic)
      .map(({ isRetained, payload }) => `${isRetained ? 'stored' : 'live'} ${payload}`)
  }
}
