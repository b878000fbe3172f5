/** Subscribers that lose messages in the ways that the protocol allows, so that the loss records can be checked. Each has its own topic. */
import type { Random } from '../../core/ports/random.ts'
import { mergeRecords, recordViewOf } from '../../src/schemas/admin/losses.ts'
import type { LossOutcome } from '../checkers/checker.ts'
import type { ClientProfile } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'
import { workloadClient } from './workload-client.ts'

const TOPIC_PREFIX = 'loss/'
const PUBLISH_INTERVAL_MS = 300
/** Messages and sessions that expire do so after this time, which is shorter than most absences. */
const EXPIRY_SECONDS = 3
const ABSENCE_MS_MAX = 12_000
const PRESENCE_MS_MAX = 8000
/** Between the sizes of an ordinary and a large message. */
const SMALL_PACKET_BYTES = 1000

const SUBSCRIBERS: Readonly<Record<string, Partial<ClientProfile>>> = {
  late: {},
  expiring: { expirySeconds: EXPIRY_SECONDS },
  // It leaves with QoS 1 messages that it has received, but not yet acknowledged.
  restarting: { cleanStart: true, answer: () => ({ reasonCode: 0, delayMs: 600 }) },
  small: { maximumPacketSize: SMALL_PACKET_BYTES },
}

export class LossWorkload {
  readonly lasting: SimClient[] = []
  readonly history = new History()
  readonly #world: World
  readonly #random: Random
  readonly #isRoaming: boolean
  readonly #pairs: { subscriber: SimClient; publisher: SimClient; topic: string; qos: 1 | 2 }[] = []
  #isOver = false

  constructor(world: World, isRoaming: boolean) {
    this.#world = world
    this.#random = world.random('losses')
    this.#isRoaming = isRoaming
    world.discards.topicPrefix = TOPIC_PREFIX
    for (const [kind, profile] of Object.entries(SUBSCRIBERS))
      for (const qos of [1, 2] as const) {
        const clientId = `${kind}-q${qos}`
        const topic = TOPIC_PREFIX + clientId
        const subscriber = this.#addClient(clientId, profile)
        subscriber.subscribe({ filter: topic, qos, barrier: 'all' })
        this.#pairs.push({ subscriber, publisher: this.#addClient(`to-${clientId}`, {}), topic, qos })
      }
  }

  /** Reads the loss records of all running brokers, as the admin API does. */
  get outcome(): LossOutcome {
    const clientIds = new Set(this.#pairs.map(({ subscriber }) => subscriber.profile.clientId))
    const views = this.#world.nodes.map(({ broker }) => ({
      records:
        broker?.features.losses.ledger.find(({ name }) => clientIds.has(name), Infinity).map(recordViewOf) ??
        [],
      isTruncated: false,
      completeSinceMs: null,
    }))
    return { history: this.history, discards: this.#world.discards.all, records: mergeRecords(views).records }
  }

  start(): void {
    for (const client of this.lasting) client.connect()
    for (const { subscriber, publisher, topic, qos } of this.#pairs) {
      this.#leaveNext(subscriber)
      this.#publishNext(() => {
        const lot = this.#random.fraction()
        publisher.publish(topic, qos, {
          isLarge: lot < 0.2,
          ...(lot > 0.6 && { expirySeconds: EXPIRY_SECONDS }),
        })
      })
    }
  }

  windDown(): void {
    this.#isOver = true
    for (const { subscriber } of this.#pairs) {
      subscriber.setStalled(false)
      subscriber.connect()
    }
  }

  #addClient(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const nodeIds = this.#world.workersFor(clientId)
    const home = this.#isRoaming ? undefined : nodeIds[this.#random.uint32() % nodeIds.length]
    const client = workloadClient(this.#world, this.history, clientId, { ...profile, home })
    this.lasting.push(client)
    return client
  }

  #publishNext(publish: () => void): void {
    this.#within(2 * PUBLISH_INTERVAL_MS, () => {
      publish()
      this.#publishNext(publish)
    })
  }

  /** The client stalls before it leaves, so that messages are in flight to it. */
  #leaveNext(client: SimClient): void {
    this.#within(PRESENCE_MS_MAX, () => {
      client.setStalled(true)
      this.#within(500, () => {
        client.disconnect()
        client.setStalled(false)
        this.#within(ABSENCE_MS_MAX, () => {
          client.connect()
          this.#leaveNext(client)
        })
      })
    })
  }

  #within(delayMsMax: number, action: () => void): void {
    this.#world.clock.schedule(this.#random.fraction() * delayMsMax, () => {
      if (!this.#isOver) action()
    })
  }
}
