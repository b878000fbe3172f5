/**
 * Long-lived retained messages on `k/…`, and clients that subscribe to them while they change. Each topic has one writer, so the order of
 * its messages is known. The workload has its own history, which the retained checkers read.
 */
import type { Random } from '../../core/ports/random.ts'
import type { ClientProfile, DesiredSubscription } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { RetainedSettings } from '../world/node-options.ts'
import type { World } from '../world/world.ts'
import { ContestedWorkload } from './contested-workload.ts'
import { workloadClient } from './workload-client.ts'

/** Topics per writer: several times what a subscriber may have in flight, so that retained messages have to wait. */
const TOPICS = 40
const WRITE_INTERVAL_MS = 500
const ALL: DesiredSubscription = { filter: 'k/#', qos: 1, barrier: 'all' }

/** Tombstones outlast ordinary faults, but not the long ones. Every third seed reaches `retained.bytesMax`. */
export function retainedSettings(seed: number): RetainedSettings {
  return { retainedTombstoneTtlMs: 30_000, ...(seed % 3 === 0 && { retainedBytesMax: 30_000 }) }
}

export class RetainedWorkload {
  readonly history = new History()
  readonly lasting: SimClient[] = []
  readonly contested: ContestedWorkload
  readonly #world: World
  readonly #random: Random
  #isOver = false

  constructor(world: World) {
    this.#world = world
    this.#random = world.random('retained')
    this.contested = new ContestedWorkload(world)
  }

  start(): void {
    for (const name of ['a', 'b']) this.#writeNext(this.#client(`writer-${name}`, 0, {}), name, 0)
    const newcomer = this.#client('newcomer', 5000, { cleanStart: true, expirySeconds: 0 })
    newcomer.subscribe({ ...ALL, barrier: 'local' })
    this.#reconnectNext(newcomer)
    this.#client('latecomer', 5000 + this.#random.fraction() * 30_000, {}).subscribe(ALL)
  }

  windDown(): void {
    this.#isOver = true
    for (const client of this.lasting) client.connect()
  }

  /** Creates the writer's topics in order, and then changes them at random. */
  #writeNext(writer: SimClient, name: string, created: number): void {
    const isCreating = created < TOPICS
    this.#world.clock.schedule(this.#random.fraction() * (isCreating ? 50 : 2 * WRITE_INTERVAL_MS), () => {
      if (this.#isOver) return
      // Squaring makes a few topics busy, and leaves others unchanged through a long fault.
      const topic = `k/${name}/${isCreating ? created : Math.floor(TOPICS * this.#random.fraction() ** 2)}`
      const isSent = writer.publish(topic, 1, isCreating ? { retain: true } : this.#change())
      this.#writeNext(writer, name, isCreating && isSent ? created + 1 : created)
    })
  }

  /** At the limit a node refuses a new topic, so none is created once large payloads can reach the limit. */
  #change(): Parameters<SimClient['publish']>[2] {
    const lot = this.#random.fraction()
    const isLimited = this.#world.retained.retainedBytesMax !== undefined
    const firstMessages = this.history.publishes.filter(({ sequence }) => sequence <= TOPICS)
    const areAllCreated =
      firstMessages.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined).length === 2 * TOPICS
    return {
      retain: lot > 0.2,
      isEmpty: lot > 0.2 && lot < 0.45 && !isLimited,
      isLarge: lot > 0.7 && areAllCreated && (!isLimited || this.contested.areAllCreated),
    }
  }

  /** Starts a new session, and stops reading for a while, so that live messages arrive while retained ones wait. */
  #reconnectNext(client: SimClient): void {
    const { clock } = this.#world
    clock.schedule(5000 + this.#random.fraction() * 5000, () => {
      if (this.#isOver) return
      client.dropConnection(false)
      client.connect()
      clock.schedule(this.#random.fraction() * 200, () => client.setStalled(true))
      clock.schedule(200 + this.#random.fraction() * 3000, () => client.setStalled(false))
      this.#reconnectNext(client)
    })
  }

  #client(clientId: string, connectAfterMs: number, profile: Partial<ClientProfile>): SimClient {
    const { clock } = this.#world
    const client = workloadClient(this.#world, this.history, clientId, profile)
    clock.schedule(connectAfterMs, () => client.connect())
    this.lasting.push(client)
    return client
  }
}
