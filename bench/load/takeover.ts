import { setTimeout as sleep } from 'node:timers/promises'
import { AcknowledgementCounter } from './acknowledgement-counter.ts'
import { forEachConcurrently } from './connect-many.ts'
import { SequenceLedger } from './delivery-ledger.ts'
import type { LoadTiming } from './flow-spec.ts'
import { LatencyRecorder, type LatencySummary } from './latency-recorder.ts'
import { BrokerFault, LoadConnection, type LoadConnectionOptions } from './load-connection.ts'
import { disconnectPacket, type ProtocolVersion } from './mqtt-packets.ts'
import { PublishBatch } from './publish-batch.ts'
import { Subscriber } from './subscriber.ts'

/** Publishes in flight while the queues are filled. */
const window = 100

/** Time without a message after which the missing ones count as lost. */
const lossTimeoutMs = 5000

/** A load of sessions that migrate between two brokers while their client is still connected to the old owner. */
export interface TakeoverSpec {
  sessions: number
  /** QoS 1 messages queued in each session. They are not acknowledged until the run ends, so the queue length stays constant. */
  queued: number
  payloadBytes: number
  /** Pause between one takeover and the next. */
  pauseMs: number
}

export interface TakeoverTarget {
  ports: readonly [number, number]
  version: ProtocolVersion
}

export interface TakeoverResult {
  /** Time from opening the socket to a CONNACK with Session Present 1. */
  latency: LatencySummary
  /** Queued messages received when the sessions are drained at the end of the run. */
  delivered: number
  lost: number
}

/** Migrates sessions with queued messages back and forth, one at a time. Single use. */
export class Takeover {
  readonly #spec: TakeoverSpec
  readonly #target: TakeoverTarget
  readonly #timing: LoadTiming
  readonly #latency = new LatencyRecorder()
  /** Each session's current broker and connection. */
  readonly #places: { broker: 0 | 1; connection: LoadConnection }[] = []
  #fault: BrokerFault | undefined

  constructor(spec: TakeoverSpec, target: TakeoverTarget, timing: LoadTiming) {
    this.#spec = spec
    this.#target = target
    this.#timing = timing
  }

  /** Throws `BrokerFault` when a broker refuses a client or has no session for it. */
  async run(): Promise<TakeoverResult> {
    const { sessions, pauseMs } = this.#spec
    const { warmupMs, measureMs } = this.#timing
    await this.#fill()
    await forEachConcurrently(sessions, async session => {
      this.#places[session] = { broker: 0, connection: await this.#open(session, 0) }
    })
    const from = performance.now() + warmupMs
    this.#latency.measure(from, from + measureMs)
    for (let session = 0; performance.now() < from + measureMs; session = (session + 1) % sessions) {
      await this.#migrate(session)
      await sleep(pauseMs)
    }
    return { latency: this.#latency.summary(), ...(await this.#fetch()) }
  }

  async #migrate(session: number): Promise<void> {
    const place = this.#places[session]
    if (place === undefined) throw new Error(`session ${session} has no connection`)
    const broker = place.broker === 0 ? 1 : 0
    const sentAt = performance.now()
    const connection = await this.#open(session, broker)
    this.#latency.chunkStart(performance.now())
    this.#latency.record(sentAt)
    this.#latency.chunkEnd()
    if (!connection.isSessionPresent)
      throw new BrokerFault(`session ${session} was lost: Session Present is 0`)
    this.#places[session] = { broker, connection }
    await place.connection.close()
  }

  async #open(session: number, broker: 0 | 1): Promise<LoadConnection> {
    return await LoadConnection.open(this.#client(session, broker))
  }

  /** Returns a session's connection options. Connection loss is ignored, since every takeover causes one. */
  #client(session: number, broker: 0 | 1): LoadConnectionOptions {
    const { ports, version } = this.#target
    const { payloadBytes } = this.#spec
    return {
      port: ports[broker],
      version,
      payloadBytes,
      clientId: `bench-moving-${session}`,
      cleanSession: false,
      onFault: () => {},
    }
  }

  /** Creates the sessions on the first broker and fills their queues. */
  async #fill(): Promise<void> {
    const { sessions, queued, payloadBytes } = this.#spec
    await forEachConcurrently(sessions, async session => {
      const connection = await this.#open(session, 0)
      await connection.subscribe(topicOf(session), 1)
      await connection.close(disconnectPacket)
    })
    const connection = await LoadConnection.open({
      ...this.#client(0, 0),
      clientId: 'bench-pub',
      cleanSession: true,
      onFault: fault => {
        this.#fault ??= fault
      },
    })
    const acknowledgements = new AcknowledgementCounter(connection)
    const { version } = this.#target
    for (let session = 0; session < sessions; session++) {
      const topic = topicOf(session)
      const options = { version, topic, qos: 1, payloadBytes, publisher: session, capacity: window } as const
      const batch = new PublishBatch(options)
      for (let sequence = 0; sequence < queued; sequence += window) {
        const count = Math.min(window, queued - sequence)
        connection.write(batch.fill(count, sequence, 0, 0))
        await acknowledgements.next(count, () => this.#fault)
      }
    }
    await connection.close(disconnectPacket)
  }

  /** Takes over every session once more and drains its queue, to verify that no message was lost. */
  async #fetch(): Promise<{ delivered: number; lost: number }> {
    const { sessions, queued } = this.#spec
    const ledger = new SequenceLedger(sessions, 1)
    let lastAt = performance.now()
    const connections = this.#places.map(({ broker }, session) => {
      const connection = LoadConnection.start(this.#client(session, broker === 0 ? 1 : 0))
      const wake = (): void => {
        lastAt = performance.now()
      }
      new Subscriber({ index: 0, connection, ledger, latency: new LatencyRecorder(), wake })
      return connection
    })
    while (ledger.delivered < sessions * queued && performance.now() - lastAt < lossTimeoutMs) await sleep(5)
    const before = this.#places.map(({ connection }) => connection)
    await Promise.all([...connections, ...before].map(connection => connection.close()))
    const { delivered, lost } = ledger.totals(sessions * queued)
    return { delivered, lost }
  }
}

function topicOf(session: number): string {
  return `bench/takeover/${session}`
}
