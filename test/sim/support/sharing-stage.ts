import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { RetainedStage } from './retained-stage.ts'

/** The first worker and the second worker of the machines A, B and C. */
export const [A0, A1, B0, B1, C0, C1] = [0, 1, 2, 3, 4, 5]

/** Three machines with two workers each. Machine A sends retained messages to B at once, and to C in batches. */
export class SharingStage extends RetainedStage {
  #clientCount = 0

  constructor(options: Partial<WorldOptions> = {}) {
    super({ workers: 2, ...options })
  }

  static async start(options: Partial<WorldOptions> = {}): Promise<SharingStage> {
    const stage = await new SharingStage(options).boot()
    await stage.untilRole('reader')
    return stage
  }

  node(worker: number): SimNode {
    return this.world.nodes[worker] as SimNode
  }

  async untilRole(role: string | undefined): Promise<void> {
    const hasRole = (worker: number): boolean =>
      this.node(worker).isReady && this.broker(worker).retainedReplication.sharedIndex.role === role
    await this.until(() => [A1, B1, C1].every(hasRole), 60_000, 100)
    await this.pass(100)
  }

  /** Afterwards `t` is `old` on machine C, while the acknowledged `value` waits in a batch of A1. */
  async publishPending(value = 'new'): Promise<void> {
    await this.publish(A1, 't', 'old')
    // A read of a younger message would wait for the forwards of A1, which many scenarios crash.
    await this.pass(4000)
    await this.beginBatching(A1)
    await this.publish(A1, 't', value)
  }

  crash(...workers: number[]): void {
    for (const worker of workers) {
      this.node(worker).shouldRestart = false
      this.node(worker).crash('test')
    }
  }

  async restart(...workers: number[]): Promise<void> {
    for (const worker of workers) {
      this.node(worker).shouldRestart = true
      this.node(worker).boot()
    }
    await this.until(() => workers.every(worker => this.node(worker).isReady), 90_000, 100)
  }

  async subscribe(
    worker: number,
    filter: string,
    barrier: 'settled' | 'local' = 'settled',
  ): Promise<SimClient> {
    const client = await this.connect(worker, `subscriber-${this.#clientCount++}`)
    client.subscribe({ filter, qos: 1, barrier })
    await this.until(() => client.isSubscribed, 5000)
    await this.pass(50)
    return client
  }

  /** Returns what a new subscription to the topic receives. */
  async read(worker: number, topic: string): Promise<string[]> {
    const client = await this.subscribe(worker, topic)
    await this.pass(200)
    client.disconnect()
    return this.received(client, topic)
  }
}
