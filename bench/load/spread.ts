import { setTimeout as sleep } from 'node:timers/promises'
import { connectMany } from './connect-many.ts'
import type { LoadTiming } from './flow-spec.ts'
import { LatencyRecorder, type LatencySummary } from './latency-recorder.ts'
import { BrokerFault, type LoadConnection, type LoadReceiver } from './load-connection.ts'
import type { SubackBarrier } from './mqtt-packets.ts'
import { PublishBatch } from './publish-batch.ts'

const payloadBytes = 64

/** How long to wait for outstanding probe messages at the end of a run before counting them as missed. */
const lossTimeoutMs = 2000

/** One in this many subscriptions uses a wildcard filter. */
const wildcardEvery = 4

/** A load of new subscriptions, made round-robin at the brokers of one cluster. */
export interface SpreadSpec {
  /** Part of every topic and client id. It must differ between runs against the same cluster. */
  prefix: string
  barrier: SubackBarrier
  /** Subscriptions per second in the whole cluster. Each has a distinct filter, and every fourth has a wildcard. */
  changesPerSecond: number
  /** Delays after SUBACK, in ms, at which each of the other brokers is sent a probe (a message matching the new filter). May be empty. */
  probesAfterMs: readonly number[]
}

/** The MQTT ports of the cluster's brokers. */
export interface SpreadTarget {
  ports: readonly number[]
}

export interface SpreadResult {
  changes: number
  /** Number of SUBSCRIBEs that failed, for example because the SUBACK barrier timed out. */
  refused: number
  /** Time from when a SUBSCRIBE was due to its SUBACK. */
  suback: LatencySummary
  /** Per entry of `probesAfterMs`: probes published, and probes that the subscriber never received. */
  probes: { sent: number; missed: number }[]
}

/**
 * Measures subscription propagation: subscribes at each broker in turn, then publishes at the others. An instance runs only once, and its
 * clients stay connected until `close`.
 */
export class Spread {
  readonly #spec: SpreadSpec
  readonly #target: SpreadTarget
  readonly #timing: LoadTiming
  readonly #latency = new LatencyRecorder()
  readonly #probes: { sent: number; missed: number }[]
  /** The brokers whose probe message has not arrived yet, keyed by `subscription index × probesAfterMs.length + delay index`. */
  readonly #awaited = new Map<number, Set<number>>()
  readonly #laterProbes: Promise<void>[] = []
  #subscribers: LoadConnection[] = []
  #publishers: LoadConnection[] = []
  #refused = 0
  #fault: BrokerFault | undefined

  constructor(spec: SpreadSpec, target: SpreadTarget, timing: LoadTiming) {
    this.#spec = spec
    this.#target = target
    this.#timing = timing
    this.#probes = spec.probesAfterMs.map(() => ({ sent: 0, missed: 0 }))
  }

  /** Throws `BrokerFault` when a broker refuses or closes a connection. A close during a SUBSCRIBE only counts in `refused`. */
  async run(): Promise<SpreadResult> {
    const { changesPerSecond, probesAfterMs } = this.#spec
    const { warmupMs, measureMs } = this.#timing
    this.#subscribers = await this.#connect('sub')
    this.#publishers = await this.#connect('pub')
    for (const connection of this.#subscribers) connection.receiver = this.#receiver
    const start = performance.now()
    const from = start + warmupMs
    const to = from + measureMs
    this.#latency.measure(from, to)
    const changes: Promise<void>[] = []
    const queues = this.#subscribers.map(() => Promise.resolve())
    for (let dueMs = start; dueMs < to; dueMs += 1000 / changesPerSecond) {
      await until(dueMs)
      if (this.#fault !== undefined) throw this.#fault
      const change = changes.length
      const broker = change % queues.length
      // Each connection has at most one SUBSCRIBE in flight. A delayed one is timed from when it was due.
      const done = (queues[broker] ?? Promise.resolve()).then(() => this.#change(change, broker, dueMs))
      queues[broker] = done
      changes.push(done)
    }
    await Promise.all(changes)
    await Promise.all(this.#laterProbes)
    await this.#waitForProbes()
    for (const [number, brokers] of this.#awaited) {
      const place = this.#probes[number % probesAfterMs.length]
      if (place !== undefined) place.missed += brokers.size
    }
    return {
      changes: changes.length,
      refused: this.#refused,
      suback: this.#latency.summary(),
      probes: this.#probes,
    }
  }

  /** Closes all clients at once, which also ends their subscriptions. */
  async close(): Promise<void> {
    const connections = [...this.#subscribers, ...this.#publishers]
    await Promise.all(connections.map(connection => connection.close()))
  }

  async #connect(role: 'sub' | 'pub'): Promise<LoadConnection[]> {
    const { ports } = this.#target
    return await connectMany(ports.length, index => ({
      port: ports[index] ?? 0,
      version: 5,
      payloadBytes,
      clientId: `${this.#spec.prefix}-${role}-${index}`,
      cleanSession: true,
      onFault: fault => {
        this.#fault ??= fault
      },
    }))
  }

  async #change(change: number, broker: number, dueMs: number): Promise<void> {
    const { prefix, barrier, probesAfterMs } = this.#spec
    const hasWildcard = change % wildcardEvery === wildcardEvery - 1
    const topic = `bench/${prefix}/${change}${hasWildcard ? '/x' : ''}`
    const filter = hasWildcard ? `bench/${prefix}/${change}/+` : topic
    try {
      await this.#subscribers[broker]?.subscribe(filter, 0, barrier)
    } catch (error) {
      if (!(error instanceof BrokerFault)) throw error
      this.#refused++
      return
    }
    this.#latency.chunkStart(performance.now())
    this.#latency.record(dueMs)
    this.#latency.chunkEnd()
    for (const [place, afterMs] of probesAfterMs.entries()) {
      const number = change * probesAfterMs.length + place
      if (afterMs === 0) this.#probe(number, place, topic, broker)
      else
        this.#laterProbes.push(
          until(performance.now() + afterMs).then(() => this.#probe(number, place, topic, broker)),
        )
    }
  }

  /** Publishes a message to the newly subscribed topic at every broker except the subscriber's. `place` indexes `probesAfterMs`. */
  #probe(number: number, place: number, topic: string, subscribersBroker: number): void {
    const awaited = new Set<number>()
    this.#awaited.set(number, awaited)
    for (const [broker, connection] of this.#publishers.entries()) {
      if (broker === subscribersBroker) continue
      awaited.add(broker)
      const options = { version: 5, topic, qos: 0, payloadBytes, publisher: broker, capacity: 1 } as const
      connection.write(new PublishBatch(options).fill(1, number, performance.now(), 0))
    }
    const probes = this.#probes[place]
    if (probes !== undefined) probes.sent += awaited.size
  }

  readonly #receiver: LoadReceiver = {
    onPublish: (_qos, _packetId, broker, number) => {
      const awaited = this.#awaited.get(number)
      awaited?.delete(broker)
      if (awaited?.size === 0) this.#awaited.delete(number)
    },
    onAcknowledgement: () => {},
    onChunkStart: () => {},
    onChunkEnd: () => {},
  }

  async #waitForProbes(): Promise<void> {
    const deadline = performance.now() + lossTimeoutMs
    while (this.#awaited.size > 0 && performance.now() < deadline) await until(performance.now() + 20)
    if (this.#fault !== undefined) throw this.#fault
  }
}

async function until(atMs: number): Promise<void> {
  const waitMs = atMs - performance.now()
  if (waitMs > 0) await sleep(waitMs)
}
