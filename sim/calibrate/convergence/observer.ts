/**
 * Measures convergence with MQTT clients alone. After a SUBSCRIBE, a client at every other member publishes matching probes until one of
 * them arrives. A member discards probes until it routes to the subscriber, so the first probe that arrives marks that moment.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { connectMany } from '../../../bench/load/connect-many.ts'
import { clientIdOf } from '../../../bench/load/flow-spec.ts'
import type { BrokerFault, LoadConnection } from '../../../bench/load/load-connection.ts'
import type { SocketOptions } from '../../../bench/load/load-socket.ts'
import { PublishBatch, stampBytes } from '../../../bench/load/publish-batch.ts'
import { SeededRandom } from '../../ports/seeded-random.ts'

/** A connection has one SUBSCRIBE in flight, so a busy member needs many. */
const SUBSCRIBERS_PER_MEMBER = 25
export const FILTERS_PER_MEMBER = 1000
/** One in this many filters has a wildcard, as in the simulator. */
const WILDCARD_EVERY = 4
/** Probes load the brokers, so their interval grows from 1 ms to this fraction of the time since the SUBSCRIBE. */
const PROBE_INTERVAL_SHARE = 0.1

export interface ObservedLoad {
  readonly seconds: number
  readonly changesPerSecond: number
  /** Mean rate of the randomly chosen changes that are probed. */
  readonly samplesPerSecond: number
  /** Probing ends this long after the SUBSCRIBE. Default: 20 seconds. */
  readonly timeoutMs?: number
}

/** Times since the SUBSCRIBE was sent, for the first delivered probe of the slowest member. Both are infinite after a timeout. */
export interface Sample {
  /** When the probe was sent: the estimate of the convergence time. */
  readonly sentMs: number
  /** When it arrived: an upper bound, which includes forwarding and delivery. */
  readonly arrivedMs: number
}

interface Subscriber {
  readonly member: number
  readonly connection: LoadConnection
  idle: Promise<unknown>
}

export class ConvergenceObserver {
  readonly #signal: AbortSignal
  readonly #random = SeededRandom.for(1, 'workload')
  /** By member. */
  readonly #publishers: LoadConnection[] = []
  /** By member, least recently used first. */
  readonly #subscribers: Subscriber[][] = []
  /** By number of the change. */
  readonly #probeListeners = new Map<number, (member: number, sentAt: number) => void>()
  #changes = 0
  #fault: BrokerFault | undefined

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Connects clients to every worker of every node, and makes the initial subscriptions. */
  async connect(nodes: readonly SocketOptions[], workers = 1): Promise<void> {
    for (const node of nodes) {
      for (let worker = 0; worker < workers; worker++) await this.#addMember(node, workers)
    }
  }

  /** Subscribes to new filters, with Poisson arrivals on random members. Throws `BrokerFault` if a client is refused or disconnected. */
  async run(load: ObservedLoad): Promise<Sample[]> {
    const { seconds, changesPerSecond, samplesPerSecond, timeoutMs = 20_000 } = load
    const samples: Promise<Sample>[] = []
    let dueAt = performance.now()
    for (let made = 0; made < seconds * changesPerSecond && this.#isRunning; made++) {
      dueAt -= (Math.log(1 - this.#random.fraction()) * 1000) / changesPerSecond
      const waitMs = dueAt - performance.now()
      if (waitMs > 0) await sleep(waitMs)
      const change = ++this.#changes
      const filter = `change/${change}${change % WILDCARD_EVERY === 0 ? '/+' : ''}`
      const isSampled = this.#random.fraction() < samplesPerSecond / changesPerSecond
      const subscriber = this.#nextSubscriber()
      subscriber.idle = subscriber.idle
        .then(() => {
          if (isSampled) samples.push(this.#probe(change, filter, subscriber.member, timeoutMs))
          return subscriber.connection.subscribe(filter, 0)
        })
        .catch((fault: unknown) => (this.#fault ??= fault as BrokerFault))
    }
    await Promise.all(this.#subscribers.flat().map(({ idle }) => idle))
    const results = await Promise.all(samples)
    this.#signal.throwIfAborted()
    if (this.#fault !== undefined) throw this.#fault
    return results
  }

  async stop(): Promise<void> {
    const connections = [...this.#publishers, ...this.#subscribers.flat().map(({ connection }) => connection)]
    await Promise.all(connections.map(connection => connection.close()))
  }

  get #isRunning(): boolean {
    return this.#fault === undefined && !this.#signal.aborted
  }

  async #addMember(node: SocketOptions, workers: number): Promise<void> {
    const member = this.#publishers.length
    const [publisher, ...subscribers] = await connectMany(1 + SUBSCRIBERS_PER_MEMBER, index => ({
      ...node,
      version: 5,
      clientId: clientIdOf({ workers }, `observer-${index}`, member),
      cleanSession: true,
      payloadBytes: stampBytes,
      onFault: fault => (this.#fault ??= fault),
    }))
    this.#publishers.push(publisher!)
    this.#subscribers.push(subscribers.map(connection => ({ member, connection, idle: Promise.resolve() })))
    await Promise.all(
      subscribers.map((connection, index) => {
        connection.receiver = {
          onPublish: (_qos, _packetId, from, change, sentAt) =>
            this.#probeListeners.get(change)?.(from, sentAt),
          onAcknowledgement: () => {},
          onChunkStart: () => {},
          onChunkEnd: () => {},
        }
        const length = FILTERS_PER_MEMBER / SUBSCRIBERS_PER_MEMBER
        const filters = Array.from({ length }, (_, filter) => `fill/${member}/${index * length + filter}`)
        return connection.subscribe(filters, 0)
      }),
    )
  }

  #nextSubscriber(): Subscriber {
    const subscribers = this.#subscribers[this.#random.uint32() % this.#subscribers.length]!
    const subscriber = subscribers.shift()!
    subscribers.push(subscriber)
    return subscriber
  }

  /** Must be called immediately before the SUBSCRIBE is sent to the member `origin`. */
  async #probe(change: number, filter: string, origin: number, timeoutMs: number): Promise<Sample> {
    const topic = filter.replace('+', 'x')
    const packet = { version: 5, topic, qos: 0, payloadBytes: stampBytes, capacity: 1 } as const
    const unrouted = new Map(this.#publishers.entries())
    unrouted.delete(origin)
    const sample = { sentMs: 0, arrivedMs: 0 }
    const startedAt = performance.now()
    const elapsedMs = (): number => performance.now() - startedAt
    this.#probeListeners.set(change, (member, sentAt) => {
      if (!unrouted.delete(member)) return
      sample.sentMs = Math.max(sample.sentMs, sentAt - startedAt)
      sample.arrivedMs = elapsedMs()
    })
    while (unrouted.size > 0 && elapsedMs() < timeoutMs && this.#isRunning) {
      await sleep(Math.max(1, PROBE_INTERVAL_SHARE * elapsedMs()))
      for (const [publisher, connection] of unrouted)
        connection.write(new PublishBatch({ ...packet, publisher }).fill(1, change, performance.now(), 0))
    }
    this.#probeListeners.delete(change)
    return unrouted.size === 0 ? sample : { sentMs: Infinity, arrivedMs: Infinity }
  }
}
