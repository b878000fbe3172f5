/**
 * The durable queue workload: publishers send messages, and consumers complete them, reject them, respond late or
 * disconnect while holding them.
 *
 * Dead letters are not consumed until the faults end. Consumers then promptly complete all but poison messages, and every queue
 * must end empty.
 */
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import type { ClientProfile, ClientWorld, ConsumerResponse } from '../clients/client-profile.ts'
import type { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'

const LONG_SECONDS = 40 * 86_400
const WORK_MS = 300
const CONSUMER_ACK_TIMEOUT_MS = 4000
/** One in this many messages of the `jobs` queue is a poison message, which every MQTT 5 consumer of that queue rejects. */
const POISON_ONE_IN = 23

const common = { maxBytes: 2 ** 40, inflightMax: 3, ackTimeoutMs: CONSUMER_ACK_TIMEOUT_MS, attemptsMax: 3 }
/** The queues declared in every node's configuration. */
export const simulatedQueues: readonly QueueOptions[] = [
  { ...common, name: 'jobs', filters: ['work/+'], deadLetters: 'dead' },
  { ...common, name: 'again', filters: ['work/1'] },
  { ...common, name: 'dead', filters: [] },
  { ...common, name: 'line', filters: ['line/+'], ordered: true },
  { ...common, name: 'wide', filters: ['wide/+'], ordered: true, partitions: 3 },
  { ...common, name: 'team@one', filters: ['work/2'] },
  { ...common, name: 'team@two', filters: [] },
  // This small queue is frequently full, so that it rejects messages.
  { ...common, name: 'few', filters: [], maxBytes: 1024 },
]

type ConsumerBehaviour = (random: Random) => ConsumerResponse | undefined

const soon = (random: Random): number => random.fraction() * WORK_MS
const steady: ConsumerBehaviour = random => ({ reasonCode: 0, delayMs: soon(random) })
const picky: ConsumerBehaviour = random => ({
  reasonCode: random.fraction() < 0.3 ? 0x80 : 0,
  delayMs: soon(random),
})
const late: ConsumerBehaviour = random => ({
  reasonCode: 0,
  delayMs: random.fraction() < 0.1 ? 2 * CONSUMER_ACK_TIMEOUT_MS * random.fraction() : soon(random),
})
const slow: ConsumerBehaviour = () => ({ reasonCode: 0, delayMs: 4 * WORK_MS })
const silent: ConsumerBehaviour = random => (random.fraction() < 0.05 ? undefined : steady(random))

interface Publisher {
  readonly client: SimClient
  readonly qos: 1 | 2
  readonly topic: () => string
}

export class QueueWorkload {
  readonly #clients: SimClient[] = []
  readonly #world: World
  readonly #history: History
  readonly #isRoaming: boolean
  readonly #random: Random
  readonly #publishers: Publisher[] = []
  readonly #consumers: SimClient[] = []
  #isOver = false

  constructor(world: World, history: History, isRoaming: boolean) {
    this.#world = world
    this.#history = history
    this.#isRoaming = isRoaming
    this.#random = world.random('queues')
    const topic = (): string => `work/${this.#random.uint32() % 3}`
    this.#publish('work-q1', 1, topic)
    this.#publish('work-q2', 2, topic)
    this.#publish('work-direct', 1, () => '$queue/jobs/work/direct')
    const line = (): string => `line/${this.#random.uint32() % 2}`
    this.#publish('line-q1', 1, line)
    this.#publish('line-q2', 2, line)
    this.#addConsumer('worker-line-picky', 'line', picky)
    this.#addConsumer('worker-line-late', 'line', late)
    this.#addConsumer('worker-line-silent', 'line', silent)
    const wide = (): string => `wide/${this.#random.uint32() % 5}`
    this.#publish('wide-q1', 1, wide)
    this.#publish('wide-q2', 2, wide)
    this.#publish('wide-direct', 1, () => '$queue/wide/direct')
    this.#addConsumer('worker-wide-picky', 'wide', picky)
    this.#addConsumer('worker-wide-late', 'wide', late)
    this.#publish('work-few', 1, () => '$queue/few/a')
    this.#publish('work-few-q2', 2, () => '$queue/few/b')
    this.#publish('work-team', 1, () => '$queue/team/both')
    this.#addConsumer('worker-one', 'team@one', steady)
    this.#addConsumer('worker-two', 'team@two', picky)
    this.#addConsumer('reader', 'dead', steady, {}, '$stream')
    this.#addConsumer('worker-few', 'few', slow)
    this.#addConsumer('worker-steady', 'jobs', steady)
    this.#addConsumer('worker-picky', 'jobs', picky)
    this.#addConsumer('worker-late', 'jobs', late)
    this.#addConsumer('worker-silent', 'jobs', silent, { cleanStart: true, expirySeconds: 0 })
    this.#addConsumer('worker-v4', 'jobs', steady, { version: 4 })
    this.#addConsumer('worker-again', 'again', picky)
    this.#addConsumer('worker-again-late', 'again', late)
  }

  get lasting(): readonly SimClient[] {
    return this.#clients
  }

  start(): void {
    const { clock } = this.#world
    for (const client of this.#clients) clock.schedule(this.#random.fraction() * 3000, () => client.connect())
    for (const publisher of this.#publishers) this.#publishNext(publisher)
    for (const worker of this.#consumers) this.#leaveNext(worker)
    this.#resizeNext()
  }

  /** Stops publishing, makes all consumers promptly complete all but poison messages, and adds a consumer for the dead letters. */
  windDown(): void {
    this.#isOver = true
    this.#addConsumer('undertaker', 'dead', steady)
    // Reconnect all consumers, so that those that stopped responding start again.
    for (const worker of this.#consumers) worker.dropConnection(true)
  }

  #publishNext(publisher: Publisher): void {
    this.#world.clock.schedule(400 * (0.2 + this.#random.fraction() * 1.6), () => {
      if (this.#isOver) return
      publisher.client.publish(publisher.topic(), publisher.qos)
      this.#publishNext(publisher)
    })
  }

  /** Periodically changes a queue's partition count regardless of faults. The request may be refused. */
  #resizeNext(): void {
    const { clock, nodes } = this.#world
    clock.schedule(10_000 + this.#random.fraction() * 20_000, () => {
      if (this.#isOver) return
      const { broker } = nodes[this.#random.uint32() % nodes.length] as (typeof nodes)[number]
      broker?.features.queues.resize('wide', 1 + (this.#random.uint32() % 4)).catch(() => undefined)
      this.#resizeNext()
    })
  }

  #leaveNext(worker: SimClient): void {
    const { clock } = this.#world
    clock.schedule(2000 + this.#random.fraction() * 20_000, () => {
      if (this.#isOver) return
      if (this.#random.fraction() < 0.5) worker.dropConnection(true)
      else {
        worker.disconnect()
        clock.schedule(this.#random.fraction() * 5000, () => worker.connect())
      }
      this.#leaveNext(worker)
    })
  }

  #publish(clientId: string, qos: 1 | 2, topic: () => string): void {
    this.#publishers.push({ client: this.#client(clientId, {}), qos, topic })
  }

  #addConsumer(
    clientId: string,
    queue: string,
    behaviour: ConsumerBehaviour,
    profile: Partial<ClientProfile> = {},
    kind: '$queue' | '$stream' = '$queue',
  ): void {
    const random = this.#world.random(`mood of ${clientId}`)
    const answer = (payload: string): ConsumerResponse | undefined => {
      const usual = (this.#isOver ? steady : behaviour)(random)
      const isPoison = queue === 'jobs' && Number(payload.split('-').at(-1)) % POISON_ONE_IN === 0
      return isPoison && usual !== undefined ? { ...usual, reasonCode: 0x99 } : usual
    }
    const client = this.#client(clientId, { answer, ...profile })
    client.subscribe({ filter: `${kind}/${queue}`, qos: 1, barrier: 'local' })
    this.#consumers.push(client)
  }

  #client(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const { clock, trace } = this.#world
    const world: ClientWorld = {
      clock,
      trace,
      history: this.#history,
      nodeIds: this.#world.workersFor(clientId),
      dial: (nodeId, listener) => this.#world.node(nodeId).dial(listener),
    }
    const random = this.#world.random(`client ${clientId}`)
    const home = world.nodeIds[random.uint32() % world.nodeIds.length]
    const lasting = { version: 5, cleanStart: false, expirySeconds: LONG_SECONDS } as const
    const at = { willDelaySeconds: undefined, home: this.#isRoaming ? undefined : home }
    const client = new SimClient(world, { clientId, ...lasting, ...at, ...profile }, random)
    this.#clients.push(client)
    return client
  }
}
