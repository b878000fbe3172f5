/**
 * Long backlogs on small disks: subscribers, a shared group, a queue's consumer and a connector's destination stay away while large
 * messages arrive for them. Some absences end below the backlog's share of the disk and some beyond it, and some returns are too short to
 * catch up.
 *
 * Each session is fed by one publisher on one topic. The checker relies on that order to tell what a session held when it missed a message.
 */
import type { ConnectorDefinition, QueueOptions } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import type { BacklogOutcome, QueueOutcome } from '../checkers/checker.ts'
import type { ConsumerResponse, DesiredSubscription } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import { SimDestination, SINK_LIMITS } from '../world/sim-destination.ts'
import type { World } from '../world/world.ts'
import { limitDisks, SMALL_FLOORS } from './small-disks.ts'
import { workloadClient } from './workload-client.ts'

/** With these sizes, a publisher sends about 110 KB per second. */
const PUBLISH_INTERVAL_MS = 100
const LARGE_SHARE = 0.5
const IMAGE_SHARE = 0.15
/** Late enough for the clients to have subscribed. */
const FIRST_ABSENCE_AT_MS = 4000
const ABSENCE_MS = { from: 15_000, to: 60_000 }
const PRESENCE_MS = { from: 200, to: 15_000 }
/** Makes a backlog take seconds to drain, so that faults and migrations interrupt it. */
const ACKNOWLEDGEMENT_DELAY_MS_MAX = 150

const connector: ConnectorDefinition = {
  name: 'export',
  type: 'export',
  filters: ['export/+'],
  partitions: 2,
  timeoutMs: 2000,
}

/** The queues of this workload. They have no `maxBytes`, so they share the disk. */
export const backlogQueues: readonly QueueOptions[] = [
  { name: 'bulk', filters: ['bulk/+'], inflightMax: 10, ackTimeoutMs: 4000, attemptsMax: 1000 },
  connectorQueue(connector),
]

/** Consumers that leave and return together. */
interface Absentee {
  readonly leave: () => void
  readonly comeBack: () => void
  /** True if it returns only when the faults have ended. */
  readonly isAbandoned?: boolean
}

export class BacklogWorkload {
  readonly lasting: SimClient[] = []
  readonly outcome: BacklogOutcome
  readonly #world: World
  readonly #random: Random
  readonly #isRoaming: boolean
  readonly #publishers: (() => void)[] = []
  readonly #absentees: Absentee[] = []
  #isOver = false

  /** The queue's clients are recorded in `work.history`, so that the checker of all queues covers them. */
  constructor(world: World, work: QueueOutcome, isRoaming: boolean) {
    this.#world = world
    this.#random = world.random('backlogs')
    this.#isRoaming = isRoaming
    const history = new History()
    this.#addSessions(history)
    this.#addPublisher(work.history, 'bulk-loader', 1, ['bulk/0', 'bulk/1'])
    this.#addAbsentees(work.history, ['worker-bulk'], { filter: '$queue/bulk', qos: 1, barrier: 'local' })
    this.outcome = {
      history,
      connector: this.#addConnector(work),
      floors: SMALL_FLOORS,
      samples: limitDisks(world),
    }
  }

  start(): void {
    for (const client of this.lasting) client.connect()
    for (const publish of this.#publishers) this.#publishNext(publish)
    for (const absentee of this.#absentees) this.#after(FIRST_ABSENCE_AT_MS, () => this.#leave(absentee))
  }

  windDown(): void {
    this.#isOver = true
    for (const { comeBack } of this.#absentees) comeBack()
  }

  #addSessions(history: History): void {
    for (const qos of [1, 2] as const) {
      const subscription = { filter: `log/${qos}`, qos, barrier: 'all' } as const
      this.#addPublisher(history, `logger-q${qos}`, qos, [subscription.filter])
      this.#addAbsentees(history, [`archiver-q${qos}`], subscription)
    }
    const subscription = { filter: 'log/1', qos: 1, barrier: 'all' } as const
    this.#addAbsentees(history, ['abandoned'], subscription, true)
    this.#addAbsentees(history, ['batch-0', 'batch-1'], { ...subscription, group: 'batch' })
  }

  #addConnector({ routedMs }: QueueOutcome): BacklogOutcome['connector'] {
    const destination = new SimDestination(this.#world.clock, SINK_LIMITS)
    this.#world.addConnectorTypes([[connector.type, destination]])
    this.#absentees.push({
      leave: () => (destination.isDown = true),
      comeBack: () => (destination.isDown = false),
    })
    const history = new History()
    this.#addPublisher(history, 'exporter', 2, ['export/0', 'export/1', 'export/2', 'export/3'])
    return { history, routedMs, stored: new Map([[connector.name, destination.stored]]) }
  }

  #addPublisher(history: History, clientId: string, qos: 1 | 2, topics: readonly string[]): void {
    const client = this.#addClient(history, clientId)
    this.#publishers.push(() => {
      const size = this.#random.fraction()
      const topic = topics[this.#random.uint32() % topics.length] as string
      client.publish(topic, qos, { isLarge: size < LARGE_SHARE, isImage: size < IMAGE_SHARE })
    })
  }

  #addAbsentees(
    history: History,
    clientIds: readonly string[],
    subscription: DesiredSubscription,
    isAbandoned = false,
  ): void {
    const clients = clientIds.map(clientId => this.#addClient(history, clientId))
    for (const client of clients) client.subscribe(subscription)
    this.#absentees.push({
      leave: () => clients.forEach(client => client.dropConnection(false)),
      comeBack: () => clients.forEach(client => client.connect()),
      isAbandoned,
    })
  }

  #addClient(history: History, clientId: string): SimClient {
    const nodeIds = this.#world.workersFor(clientId)
    const home = this.#isRoaming ? undefined : nodeIds[this.#random.uint32() % nodeIds.length]
    const answer = (): ConsumerResponse => ({
      reasonCode: 0,
      delayMs: this.#random.fraction() * ACKNOWLEDGEMENT_DELAY_MS_MAX,
    })
    const client = workloadClient(this.#world, history, clientId, { home, answer })
    this.lasting.push(client)
    return client
  }

  #publishNext(publish: () => void): void {
    this.#after(PUBLISH_INTERVAL_MS * (0.2 + this.#random.fraction() * 1.6), () => {
      publish()
      this.#publishNext(publish)
    })
  }

  #leave(absentee: Absentee): void {
    absentee.leave()
    if (absentee.isAbandoned === true) return
    const absenceMs = ABSENCE_MS.from + this.#random.fraction() * (ABSENCE_MS.to - ABSENCE_MS.from)
    // A log-uniform duration covers short and long returns equally.
    const presenceMs = PRESENCE_MS.from * (PRESENCE_MS.to / PRESENCE_MS.from) ** this.#random.fraction()
    this.#after(absenceMs, absentee.comeBack)
    this.#after(absenceMs + presenceMs, () => this.#leave(absentee))
  }

  /** Runs the action after the delay, unless the workload has ended by then. */
  #after(delayMs: number, action: () => void): void {
    this.#world.clock.schedule(delayMs, () => {
      if (!this.#isOver) action()
    })
  }
}
