import { setTimeout as sleep } from 'node:timers/promises'
import { AcknowledgementCounter } from './acknowledgement-counter.ts'
import { connectMany } from './connect-many.ts'
import { SequenceLedger } from './delivery-ledger.ts'
import type { LoadTarget } from './flow-spec.ts'
import { LatencyRecorder } from './latency-recorder.ts'
import type { BrokerFault } from './load-connection.ts'
import { LoadConnection, type LoadConnectionOptions } from './load-connection.ts'
import { disconnectPacket, encodeSubscribe } from './mqtt-packets.ts'
import { PublishBatch } from './publish-batch.ts'
import { Subscriber } from './subscriber.ts'

/**
 * Messages stored before the subscribers connect. `queue`: `messages` at QoS 1 for each offline persistent session,
 * timed from the reconnect to the last message. `retained`: `messages` retained topics, timed from the connect to the last
 * message; each subscriber fetches them all with one wildcard filter.
 */
export interface BacklogSpec {
  kind: 'queue' | 'retained'
  subscribers: number
  messages: number
  payloadBytes: number
}

export interface BacklogResult {
  deliveredPerSecond: number
  delivered: number
  lost: number
  duplicated: number
}

/** Publishes in flight while the backlog is built. */
const window = 100

/** Time without a message after which the missing ones count as lost. */
const lossTimeoutMs = 3000

/** Builds the backlog, drains it and counts the messages. Throws `BrokerFault` if the broker refuses or closes a connection. */
export async function runBacklog(spec: BacklogSpec, target: LoadTarget): Promise<BacklogResult> {
  return await new Backlog(spec, target).run()
}

class Backlog {
  readonly #spec: BacklogSpec
  readonly #target: LoadTarget
  readonly #ledger: SequenceLedger
  #fault: BrokerFault | undefined
  #lastAt = 0

  constructor(spec: BacklogSpec, target: LoadTarget) {
    this.#spec = spec
    this.#target = target
    const streams = spec.kind === 'queue' ? spec.subscribers : spec.messages
    this.#ledger = new SequenceLedger(streams, spec.subscribers)
  }

  async run(): Promise<BacklogResult> {
    const { subscribers, messages } = this.#spec
    if (this.#spec.kind === 'queue') {
      const subscribed = await connectMany(
        subscribers,
        index => this.#client(index),
        async (connection, index) => connection.subscribe(this.#filter(index), 1),
      )
      await Promise.all(subscribed.map(async connection => connection.close(disconnectPacket)))
    }
    await this.#publish()
    const start = performance.now()
    const connections = Array.from({ length: subscribers }, (_, index) => this.#fetch(index))
    await this.#waitForDeliveries(subscribers * messages)
    await Promise.all(connections.map(async connection => connection.close()))
    const seconds = (this.#lastAt - start) / 1000
    return {
      deliveredPerSecond: this.#ledger.delivered / seconds,
      ...this.#ledger.totals(subscribers * messages),
    }
  }

  #client(index: number): LoadConnectionOptions {
    return {
      ...this.#target,
      clientId: `bench-sub-${index}`,
      cleanSession: this.#spec.kind === 'retained',
      payloadBytes: this.#spec.payloadBytes,
      onFault: fault => {
        this.#fault ??= fault
      },
    }
  }

  #filter(index: number): string {
    return this.#spec.kind === 'queue' ? `bench/queue/${index}` : 'bench/retained/+'
  }

  /** Connects a subscriber. Its receiver is set before CONNACK, because stored messages may arrive in the same read. */
  #fetch(index: number): LoadConnection {
    const connection = LoadConnection.start(this.#client(index))
    const onReceived = () => {
      this.#lastAt = performance.now()
    }
    new Subscriber({
      index,
      connection,
      ledger: this.#ledger,
      latency: new LatencyRecorder(),
      wake: onReceived,
    })
    if (this.#spec.kind === 'retained') {
      connection.write(encodeSubscribe(this.#target.version, this.#filter(index), 1))
    }
    return connection
  }

  async #waitForDeliveries(awaited: number): Promise<void> {
    this.#lastAt = performance.now()
    while (this.#ledger.delivered < awaited && performance.now() - this.#lastAt < lossTimeoutMs) {
      if (this.#fault !== undefined) throw this.#fault
      await sleep(5)
    }
  }

  /** Publishes the backlog at QoS 1 in batches of `window`, waiting for each batch to be acknowledged. */
  async #publish(): Promise<void> {
    const { kind, subscribers, messages, payloadBytes } = this.#spec
    const connection = await LoadConnection.open({
      ...this.#client(0),
      clientId: 'bench-pub',
      cleanSession: true,
    })
    const acknowledgements = new AcknowledgementCounter(connection)
    const { version } = this.#target
    const common = { version, qos: 1, payloadBytes } as const
    const flush = async (packets: Uint8Array[]) => {
      for (const packet of packets) connection.write(packet)
      await acknowledgements.next(packets.length, () => this.#fault)
    }
    for (let stream = 0; stream < (kind === 'queue' ? subscribers : 1); stream++) {
      let packets: Uint8Array[] = []
      for (let message = 0; message < messages; message++) {
        const addressed =
          kind === 'queue'
            ? { topic: `bench/queue/${stream}`, publisher: stream }
            : { topic: `bench/retained/${message}`, publisher: message, retain: true }
        packets.push(new PublishBatch({ ...common, ...addressed, capacity: 1 }).fill(1, message, 0, 0))
        if (packets.length < window && message < messages - 1) continue
        await flush(packets)
        packets = []
      }
    }
    await connection.close(disconnectPacket)
  }
}
