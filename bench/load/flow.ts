import { connectMany } from './connect-many.ts'
import { cpuSecondsOf, ownCpuSeconds } from './cpu-meter.ts'
import { SequenceLedger, SharedLedger, type Ledger } from './delivery-ledger.ts'
import {
  clientIdOf,
  deliveriesPerPublish,
  filterOf,
  topicOf,
  userOf,
  type FlowResult,
  type FlowSpec,
  type LoadTarget,
  type LoadTiming,
} from './flow-spec.ts'
import { LatencyRecorder } from './latency-recorder.ts'
import { BrokerFault, type LoadConnection } from './load-connection.ts'
import { PublishBatch } from './publish-batch.ts'
import { Publisher } from './publisher.ts'
import { Subscriber } from './subscriber.ts'

/** Maximum payload bytes in one publisher write, unless a single message is larger. */
const batchBytes = 64 * 1024

/** Time without a delivery after which a QoS 0 run stops waiting for the messages in flight, or a QoS ≥ 1 run fails. */
const stallMs = { qos0: 1000, acknowledged: 10_000 }

/** Longest sleep between publish attempts when there is no fixed rate; incoming data ends the sleep early. */
const sleepMs = 2

/** Longest wait for in-flight messages after publishing has stopped. */
const drainMs = 15_000

/** Drives one stream of messages through a broker and measures it. An instance runs only once. */
export class Flow {
  readonly #spec: FlowSpec
  readonly #target: LoadTarget
  readonly #timing: LoadTiming
  readonly #ledger: Ledger
  readonly #latency = new LatencyRecorder()
  #publishers: Publisher[] = []
  #fault: BrokerFault | undefined
  #isStopped = false
  #progressAt = 0
  #progress = 0
  #step: (() => void) | undefined
  #sleeping: NodeJS.Timeout | undefined

  constructor(spec: FlowSpec, target: LoadTarget, timing: LoadTiming) {
    this.#spec = spec
    this.#target = target
    this.#timing = timing
    this.#ledger =
      spec.shape === 'shared'
        ? new SharedLedger(spec.publishers)
        : new SequenceLedger(spec.publishers, spec.subscribers)
  }

  /** Throws `BrokerFault` when the broker refuses or disconnects a client, or stalls at QoS ≥ 1. */
  async run(onWarm?: () => void): Promise<FlowResult> {
    const { warmupMs, measureMs } = this.#timing
    const connections = await this.#connect()
    const start = performance.now()
    const from = start + warmupMs
    const to = from + measureMs
    this.#latency.measure(from, to)
    await this.#publishUntil(start, from, to)
    onWarm?.()
    const before = this.#snapshot()
    await this.#publishUntil(start, to, to)
    const after = this.#snapshot()
    await this.#drain()
    const published = this.#sent()
    await Promise.all(connections.map(async connection => connection.close()))
    const seconds = after.seconds - before.seconds
    return {
      publishedPerSecond: (after.published - before.published) / seconds,
      deliveredPerSecond: (after.delivered - before.delivered) / seconds,
      published,
      ...this.#ledger.totals(published * deliveriesPerPublish(this.#spec)),
      latency: this.#latency.summary(),
      brokerCores: (after.brokerCpu - before.brokerCpu) / seconds,
      loadCores: (after.loadCpu - before.loadCpu) / seconds,
      ...(this.#target.subscribers === undefined
        ? {}
        : { subscriberBrokerCores: (after.subscriberBrokerCpu - before.subscriberBrokerCpu) / seconds }),
    }
  }

  /** Ends the measurement before `measureMs` has passed. */
  stop(): void {
    this.#isStopped = true
  }

  async #connect(): Promise<LoadConnection[]> {
    const { publishers, subscribers, qos, cleanSession, payloadBytes, window } = this.#spec
    const common = { ...this.#target, payloadBytes, onFault: this.#onFault }
    const { port } = this.#target.subscribers ?? this.#target
    const subscribed = await connectMany(
      subscribers,
      index => ({
        ...common,
        port,
        clientId: clientIdOf(this.#target, 'sub', index),
        cleanSession,
        user: userOf(this.#target, index),
      }),
      async (connection, index) => connection.subscribe(filterOf(this.#spec, index), qos),
    )
    for (const [index, connection] of subscribed.entries()) {
      new Subscriber({ index, connection, ledger: this.#ledger, latency: this.#latency, wake: this.#wake })
    }
    const publishing = await connectMany(publishers, index => ({
      ...common,
      clientId: clientIdOf(this.#target, 'pub', index),
      cleanSession: true,
      user: userOf(this.#target, index),
    }))
    this.#publishers = publishing.map((connection, index) => {
      const options = { version: this.#target.version, topic: topicOf(this.#spec, index), qos, payloadBytes }
      const capacity = Math.max(1, Math.min(window, Math.floor(batchBytes / payloadBytes)))
      const batch = new PublishBatch({ ...options, publisher: index, capacity })
      return new Publisher({
        index,
        qos,
        connection,
        batch,
        window,
        wake: this.#wake,
        ledger: this.#ledger,
        copies: deliveriesPerPublish(this.#spec),
      })
    })
    return [...subscribed, ...publishing]
  }

  readonly #onFault = (fault: BrokerFault): void => {
    this.#fault ??= fault
  }

  /** Publishes until the time `until`. A fixed-rate schedule runs from `start` to just before `end`. */
  async #publishUntil(start: number, until: number, end: number): Promise<void> {
    const { ratePerSecond, publishers } = this.#spec
    const intervalMs = ratePerSecond === null ? 0 : (1000 * publishers) / ratePerSecond
    await this.#turns(now => {
      let isBehind = false
      for (const [index, publisher] of this.#publishers.entries()) {
        if (ratePerSecond === null) publisher.pumpClosedLoop(now)
        else if (publisher.pumpFixedRate(now, start + (index * intervalMs) / publishers, intervalMs, end))
          isBehind = true
      }
      // The messages that are overdue at the end have the highest latencies, so they must not be omitted.
      return (now >= until && !(isBehind && now >= end)) || this.#isStopped
    })
  }

  /** Waits until nothing is in flight, for at most `drainMs`. */
  async #drain(): Promise<void> {
    const deadline = performance.now() + drainMs
    await this.#turns(now => now > deadline || this.#publishers.every(publisher => publisher.idle))
  }

  /**
   * Calls `turn` repeatedly until it returns true. A fixed rate needs exact timing and spins. The closed loop sleeps
   * until data arrives or `sleepMs` passes, because spinning would slow a broker that runs on a sibling hyperthread.
   */
  async #turns(turn: (now: number) => boolean): Promise<void> {
    this.#progressAt = performance.now()
    await new Promise<void>((resolve, reject) => {
      const step = () => {
        this.#sleeping = undefined
        const now = performance.now()
        this.#watchProgress(now)
        if (this.#fault !== undefined) reject(this.#fault)
        else if (turn(now)) resolve()
        else if (this.#spec.ratePerSecond !== null) setImmediate(step)
        else this.#sleeping = setTimeout(step, sleepMs)
      }
      this.#step = step
      step()
    })
  }

  readonly #wake = (): void => {
    if (this.#sleeping === undefined || this.#step === undefined) return
    clearTimeout(this.#sleeping)
    this.#sleeping = undefined
    setImmediate(this.#step)
  }

  #watchProgress(now: number): void {
    const stalled = now - this.#progressAt
    if (this.#ledger.delivered !== this.#progress || this.#publishers.every(publisher => publisher.idle)) {
      this.#progress = this.#ledger.delivered
      this.#progressAt = now
    } else if (this.#spec.qos > 0 && stalled > stallMs.acknowledged) {
      this.#fault ??= new BrokerFault(`no delivery for ${stallMs.acknowledged} ms with messages in flight`)
    } else if (this.#spec.qos === 0 && stalled > stallMs.qos0) {
      for (const publisher of this.#publishers) publisher.writeOffOutstanding()
      this.#progressAt = now
    }
  }

  #sent(): number {
    return this.#publishers.reduce((sum, publisher) => sum + publisher.sent, 0)
  }

  #snapshot() {
    return {
      seconds: performance.now() / 1000,
      published: this.#sent(),
      delivered: this.#ledger.delivered,
      brokerCpu: cpuSecondsOf(this.#target.pid),
      subscriberBrokerCpu: cpuSecondsOf(this.#target.subscribers?.pid ?? this.#target.pid),
      loadCpu: ownCpuSeconds(),
    }
  }
}
