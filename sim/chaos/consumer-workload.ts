/**
 * A backend that consumes shared subscriptions with persistent sessions. Its consumers hang, and are replaced under new client ids, one by
 * one or all at once. One group uses QoS 1, and another QoS 2.
 */
import type { Random } from '../../core/ports/random.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'
import { workloadClient } from './workload-client.ts'

const CONSUMERS = 3
const PUBLISHERS = 3
const BURST_MAX = 10
const BURST_GAP_MS_MAX = 1500
const HEALTHY_MS_MAX = 6000
/** Longer than the time after which a member counts as stalled. */
const HANG_MS_MAX = 8000
const REPLACEMENT_GAP_MS_MAX = 4000

interface Group {
  readonly qos: 1 | 2
  readonly consumers: SimClient[]
  readonly replaced: SimClient[]
}

export class ConsumerWorkload {
  readonly history = new History()
  /** The clients that must be connected at the end. */
  readonly lasting: SimClient[] = []
  readonly #world: World
  readonly #random: Random
  readonly #groups: readonly Group[] = ([1, 2] as const).map(qos => ({ qos, consumers: [], replaced: [] }))
  #isOver = false

  constructor(world: World) {
    this.#world = world
    this.#random = world.random('consumers')
  }

  start(): void {
    for (const group of this.#groups) {
      this.#deploy(group)
      for (let i = 0; i < PUBLISHERS; i++) {
        const publisher = workloadClient(this.#world, this.history, `sensor-q${group.qos}-${i}`, {})
        this.lasting.push(publisher)
        publisher.connect()
        this.#publishNext(publisher, `up/${group.qos}/${i}`, group.qos)
      }
    }
  }

  /**
   * Leaves one new consumer connected in each group. The replaced consumers of the QoS 2 group return, because only they can complete the
   * deliveries that were in flight [MQTT-4.8.2-5].
   */
  windDown(): void {
    this.#isOver = true
    for (const group of this.#groups) {
      this.#remove(group, CONSUMERS)
      this.lasting.push(this.#addConsumer(group), ...(group.qos === 2 ? group.replaced : []))
    }
    for (const client of this.lasting) client.connect()
  }

  #publishNext(publisher: SimClient, topic: string, qos: 1 | 2): void {
    this.#within(BURST_GAP_MS_MAX, () => {
      for (let left = this.#random.uint32() % BURST_MAX; left >= 0; left--) publisher.publish(topic, qos)
      this.#publishNext(publisher, topic, qos)
    })
  }

  #deploy(group: Group): void {
    while (group.consumers.length < CONSUMERS) this.#addConsumer(group).connect()
    this.#within(HEALTHY_MS_MAX, () => this.#hang(group))
  }

  #hang(group: Group): void {
    const hung = group.consumers.slice(0, 1 + (this.#random.uint32() % CONSUMERS))
    for (const consumer of hung) consumer.setStalled(true)
    this.#within(HANG_MS_MAX, () => {
      if (this.#random.fraction() < 0.25) for (const consumer of hung) consumer.setStalled(false)
      else this.#remove(group, hung.length)
      this.#within(REPLACEMENT_GAP_MS_MAX, () => this.#deploy(group))
    })
  }

  #addConsumer({ qos, consumers, replaced }: Group): SimClient {
    const clientId = `pod-q${qos}-${consumers.length + replaced.length}`
    const consumer = workloadClient(this.#world, this.history, clientId, {})
    consumer.subscribe({ group: 'backend', filter: `up/${qos}/+`, qos, barrier: 'all' })
    consumers.push(consumer)
    return consumer
  }

  #remove({ consumers, replaced }: Group, count: number): void {
    for (const consumer of consumers.splice(0, count)) {
      consumer.dropConnection(false)
      replaced.push(consumer)
    }
  }

  /** Runs the action after a random delay, unless the workload has ended by then. */
  #within(delayMsMax: number, action: () => void): void {
    this.#world.clock.schedule(this.#random.fraction() * delayMsMax, () => {
      if (!this.#isOver) action()
    })
  }
}
