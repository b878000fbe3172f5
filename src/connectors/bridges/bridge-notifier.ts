/**
 * Publishes a bridge's state as a retained message: `1` while it is connected, and `0` otherwise. On the remote broker, `0` is its will.
 */
import type { DriverContext } from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { brokerMessage } from '../../mqtt/own-publications.ts'
import { encodePath } from '../../mqtt/bridges/loop-marker.ts'
import type { RemoteClient, RemoteOptions } from './remote-client.ts'

export class BridgeNotifier {
  readonly topic: string
  readonly #isLocalOnly: boolean
  readonly #bridgeId: string
  readonly #context: DriverContext
  #isConnected: boolean | undefined
  /** Resolves once the latest state has been published in this cluster, or that has failed. */
  #published: Promise<unknown> = Promise.resolve()

  constructor(topic: string, isLocalOnly: boolean, bridgeId: string, context: DriverContext) {
    this.topic = topic
    this.#isLocalOnly = isLocalOnly
    this.#bridgeId = bridgeId
    this.#context = context
  }

  will(qos: 0 | 1, retain: boolean): RemoteOptions['will'] {
    return this.#isLocalOnly ? undefined : { topic: this.topic, payload: Buffer.from('0'), qos, retain }
  }

  /** Publishes `1` on the remote broker, and waits for its response, so that a refusal is not blamed on another message. */
  async announce(client: RemoteClient, retain: boolean): Promise<void> {
    if (this.#isLocalOnly) return
    const message = brokerMessage(this.topic, '1', 1, retain)
    const result = await new Promise<number | Error>(settle => client.publish({ ...message, settle }))
    if (typeof result === 'number') return
    const advice = 'if the remote broker denies that topic, set notifications.localOnly'
    throw new Error(`cannot publish the state on ${this.topic}: ${result.message}; ${advice}`)
  }

  /** Publishes the state in this cluster if it has changed. */
  set(isConnected: boolean): void {
    if (isConnected === this.#isConnected) return
    this.#isConnected = isConnected
    // The partition's new owner may already have published its own state.
    if (!this.#context.isOwner()) return
    const { retainAvailable } = this.#context.broker.options
    const message = {
      ...brokerMessage(this.topic, isConnected ? '1' : '0', 1, retainAvailable),
      // The path keeps this bridge from exporting the message.
      properties: encodePath(this.topic, [this.#bridgeId]),
    }
    this.#published = this.#published.then(() => this.#publish(message))
  }

  async #publish(message: Publication): Promise<void> {
    const local = this.#context.openPublisher()
    // This fails only on a node that is stopping. The partition's next owner begins by publishing `0`.
    await local.publish(message).catch(() => undefined)
    local.close('the state has been published')
  }
}
