/**
 * Two clients write the same retained topics at the same time, with deletions and mixed QoS, while others subscribe at each QoS. The
 * writers move on to new topics, so a run leaves many final values, and most are decided during a fault. It is part of `--retained`.
 */
import type { Random } from '../../core/ports/random.ts'
import type { QoS } from '../../core/qos.ts'
import type { ClientProfile } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'
import { workloadClient } from './workload-client.ts'

export const CONTESTED_FILTER = 'c/#'
const QOS: readonly QoS[] = [0, 1, 2]
const RACE_INTERVAL_MS = 600
const RACES_PER_TOPIC = 3
/** At `retained.bytesMax` a node may not retain a new topic or a large payload. Such runs make small updates to this many topics. */
const LIMITED_TOPICS = 8

export class ContestedWorkload {
  readonly history = new History()
  readonly lasting: SimClient[] = []
  readonly #world: World
  readonly #random: Random
  readonly #isLimited: boolean
  #isOver = false

  constructor(world: World) {
    this.#world = world
    this.#random = world.random('contested')
    this.#isLimited = world.retained.retainedBytesMax !== undefined
  }

  /** True once the topics of a run with `retained.bytesMax` exist. */
  get areAllCreated(): boolean {
    const acknowledged = this.history.publishes.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined)
    return new Set(acknowledged.map(({ topic }) => topic)).size >= LIMITED_TOPICS
  }

  start(): void {
    for (const qos of QOS) this.#subscriber(`dashboard-${qos}`, qos, {})
    this.#disturbNext(this.#subscriber('tablet', 1, {}))
    this.#disturbNext(this.#subscriber('phone', 1, { cleanStart: true, expirySeconds: 0 }))
    this.#raceNext([this.#client('wall-switch', {}), this.#client('automation', {})], 0)
  }

  windDown(): void {
    this.#isOver = true
    for (const client of this.lasting) client.connect()
  }

  #raceNext(writers: readonly SimClient[], race: number): void {
    const { clock } = this.#world
    clock.schedule(this.#random.fraction() * 2 * RACE_INTERVAL_MS, () => {
      if (this.#isOver) return
      const topic = `c/${this.#isLimited ? race % LIMITED_TOPICS : Math.floor(race / RACES_PER_TOPIC)}`
      for (const writer of writers) {
        const lot = this.#isLimited ? 0.5 : this.#random.fraction()
        const qos = QOS[this.#random.uint32() % QOS.length] ?? 0
        clock.schedule(this.#random.fraction() * 2, () =>
          writer.publish(topic, qos, { retain: true, isEmpty: lot < 0.2, isLarge: lot > 0.9 }),
        )
      }
      this.#raceNext(writers, race + 1)
    })
  }

  /** The subscriber stops reading for a while, or reconnects to any node. */
  #disturbNext(client: SimClient): void {
    const { clock } = this.#world
    clock.schedule(4000 + this.#random.fraction() * 8000, () => {
      if (this.#isOver) return
      client.setStalled(true)
      clock.schedule(this.#random.fraction() * 3000, () => {
        if (this.#random.fraction() < 0.5) client.setStalled(false)
        else client.dropConnection(true)
      })
      this.#disturbNext(client)
    })
  }

  #subscriber(clientId: string, qos: QoS, profile: Partial<ClientProfile>): SimClient {
    const client = this.#client(clientId, profile)
    client.subscribe({ filter: CONTESTED_FILTER, qos, barrier: 'all' })
    return client
  }

  #client(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const client = workloadClient(this.#world, this.history, clientId, profile)
    client.connect()
    this.lasting.push(client)
    return client
  }
}
