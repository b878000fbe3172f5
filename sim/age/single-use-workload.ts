/** One week of the clients whose ids, topics, filters and groups are never used again. */
import type { Random } from '../../core/ports/random.ts'
import type { ClientProfile } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { AgingCluster } from './aging-cluster.ts'

/** Longer than a week's activity, so that abandoned sessions expire in the skipped time after it. */
const EXPIRY_SECONDS = 86_400
const JOB_INTERVAL_MS = 1500
const JOB_MS = 4000
const ORDER_INTERVAL_MS = 1000
const DEPLOYMENT_MS = 15_000
const CONSUMERS_PER_GROUP = 2

export const JOB_STATES = 'r/#'

export class SingleUseWorkload {
  readonly history = new History()
  /** The history of the consumers and their publisher. */
  readonly consumers = new History()
  readonly #cluster: AgingCluster
  readonly #week: number
  readonly #random: Random
  readonly #watcher: SimClient
  readonly #scheduler: SimClient
  readonly #shop: SimClient
  #deployed: readonly SimClient[] = []
  /** The retained topics of jobs that have ended, or will. */
  readonly #uncleared: string[] = []
  #names = 0
  #isOver = false

  constructor(cluster: AgingCluster, week: number) {
    this.#cluster = cluster
    this.#week = week
    this.#random = cluster.world.random(`week ${week}`)
    // The wills checker knows this client by its id.
    this.#watcher = cluster.client(this.history, { clientId: 'will-watch', expirySeconds: EXPIRY_SECONDS })
    this.#watcher.subscribe({ filter: 'w/+', qos: 2, barrier: 'all' })
    this.#scheduler = this.#client(this.history, 'scheduler')
    this.#shop = this.#client(this.consumers, 'shop')
  }

  get lasting(): readonly SimClient[] {
    return [this.#watcher, this.#scheduler, this.#shop, ...this.#deployed]
  }

  start(): void {
    this.#deploy()
    for (const client of this.lasting) client.connect()
    this.#repeat(DEPLOYMENT_MS, () => this.#deploy())
    this.#repeat(JOB_INTERVAL_MS, () => this.#runJob())
    this.#repeat(ORDER_INTERVAL_MS, () => {
      this.#shop.publish(`orders/${this.#name('order')}`, 1)
      this.#shop.publish(`week-${this.#week}/${this.#name('order')}`, 1)
    })
  }

  /** Starts no more jobs, and clears the topics of all jobs. */
  async windDown(): Promise<void> {
    this.#isOver = true
    await this.#cluster.world.clock.advance(JOB_MS)
    await this.#cluster.until('all job topics are cleared', () => this.#clearTopics())
  }

  /** Disconnects all clients. Most leave their sessions to expire. */
  disconnect(): void {
    for (const client of this.lasting) client.disconnect(client === this.#watcher)
  }

  /** A job has a retained state, subscribes to its own topics, and receives a message there. It ends in one of six ways. */
  #runJob(): void {
    const { clock } = this.#cluster.world
    const isPersistent = this.#random.fraction() < 0.5
    const job = this.#client(this.history, 'job', {
      cleanStart: !isPersistent,
      expirySeconds: isPersistent ? EXPIRY_SECONDS : 0,
      willDelaySeconds: 0,
    })
    const { clientId } = job.profile
    job.subscribe({ filter: `jobs/${clientId}/input`, qos: 1, barrier: 'local' })
    job.subscribe({ filter: `jobs/${clientId}/control/#`, qos: 1, barrier: 'local' })
    job.connect()
    const state = `r/${clientId}`
    this.#scheduler.publish(state, 1, { retain: true, isLarge: this.#random.fraction() < 0.2 })
    this.#clearTopics()
    clock.schedule(JOB_MS / 2, () => job.publish(`jobs/${clientId}/input`, 1))
    clock.schedule(JOB_MS - 1, () => {
      this.#uncleared.push(state)
      const ending = this.#random.uint32() % 3
      if (ending === 0) job.dropConnection(false)
      else job.disconnect(ending === 1 && isPersistent)
    })
  }

  /** Returns false if the scheduler is offline or busy, so that topics remain. */
  #clearTopics(): boolean {
    const topics = this.#uncleared
    while (
      topics.length > 0 &&
      this.#scheduler.publish(topics[0] as string, 1, { retain: true, isEmpty: true })
    )
      topics.shift()
    return topics.length === 0
  }

  /** Replaces all consumers, of a group that is used every week and of this week's own. */
  #deploy(): void {
    for (const consumer of this.#deployed) consumer.dropConnection(false)
    const groups = [
      { group: 'backend', filter: 'orders/+' },
      { group: `week-${this.#week}`, filter: `week-${this.#week}/+` },
    ]
    this.#deployed = groups.flatMap(group =>
      Array.from({ length: CONSUMERS_PER_GROUP }, () => {
        const consumer = this.#client(this.consumers, 'pod')
        consumer.subscribe({ ...group, qos: 1, barrier: 'all' })
        consumer.connect()
        return consumer
      }),
    )
  }

  #client(history: History, role: string, profile: Partial<ClientProfile> = {}): SimClient {
    return this.#cluster.client(history, {
      clientId: this.#name(role),
      expirySeconds: EXPIRY_SECONDS,
      ...profile,
    })
  }

  #name(role: string): string {
    return `${role}-${this.#week}-${++this.#names}`
  }

  #repeat(intervalMs: number, step: () => void): void {
    const timer = this.#cluster.world.clock.repeat(intervalMs, () => (this.#isOver ? timer.cancel() : step()))
  }
}
