import { setTimeout as sleep } from 'node:timers/promises'
import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import { connectMany, forEachConcurrently } from '../load/connect-many.ts'
import { cpuSecondsDuring, cpuSecondsOf, ownCpuSeconds, rssKiB } from '../load/cpu-meter.ts'
import { SharedLedger } from '../load/delivery-ledger.ts'
import {
  backends,
  devicePayloadBytes,
  type DevicePhase,
  type DeviceResult,
  type DeviceSpec,
  type DeviceTarget,
  type RateResult,
  type Traffic,
} from './device-spec.ts'
import { userOf, type LoadTiming } from '../load/flow-spec.ts'
import { LatencyRecorder } from '../load/latency-recorder.ts'
import { BrokerFault, LoadConnection, type LoadConnectionOptions } from '../load/load-connection.ts'
import { acknowledgementHead, disconnectPacket, pingreqPacket } from '../load/mqtt-packets.ts'
import { stampedPublish } from '../load/publish-batch.ts'
import { Subscriber } from '../load/subscriber.ts'
import {
  CONCURRENT_NEIGHBOUR_CONNECTS,
  NEIGHBOUR_PAYLOAD_BYTES,
  neighbourFilters,
  neighbourOptions,
  neighbourTopic,
} from './neighbour.ts'

/** At saturation, messages are sent while fewer deliveries than this are in flight. A broadcast keeps at least two messages in flight. */
const window = 1000
/** Maximum duration of the saturation phase, so that a long run extends only the fixed-rate phase. */
const saturationMsMax = 10_000
/** Tolerated lateness of the 1 ms send timer. Any further delay counts as latency, to avoid coordinated omission. */
const timerSlackMs = 2
/** At the end of a phase, the time without a delivery after which the run stops waiting for the outstanding ones. */
const stallMs = { qos0: 2000, qos1: 15_000 }

/** Drives device traffic through a broker, at a fixed rate and then at saturation. An instance runs only once. */
export class Devices {
  readonly #spec: DeviceSpec
  #traffic: Traffic
  readonly #target: DeviceTarget
  readonly #nodes: readonly { port: number; pid: number }[]
  /** Deliveries expected per message: the device count for `broadcast`, otherwise 1. */
  readonly #copies: number
  readonly #ledger = new SharedLedger(1)
  readonly #latency = new LatencyRecorder()
  #senders: LoadConnection[] = []
  #subscribers: LoadConnection[] = []
  /** For `keep-alive`: per device, the sequence number and send time of each unanswered PINGREQ. */
  readonly #pings: [number: number, sentAt: number][][] = []
  #sent = 0
  /** Number of missing deliveries that the run stopped waiting for at the end of a phase. */
  #writtenOff = 0
  #reconnects = 0
  #isSaturating = false
  #fault: BrokerFault | undefined

  constructor(spec: DeviceSpec, target: DeviceTarget) {
    this.#spec = this.#traffic = spec
    this.#target = target
    this.#nodes = target.nodes ?? [target]
    this.#copies = spec.shape === 'broadcast' ? spec.devices : 1
  }

  /** Throws `BrokerFault` if the broker refuses or closes a connection, or loses a session. */
  async run({ warmupMs, measureMs }: LoadTiming): Promise<DeviceResult> {
    await this.connect()
    await this.#saturate(warmupMs)
    await this.#drain()
    await this.#sendAtRate(warmupMs / 2)
    const start = performance.now()
    this.#latency.measure(start, start + measureMs)
    const halves = async () => {
      const half = () => this.#measure(() => this.#sendAtRate(measureMs / 2))
      return [await half(), await half()] as const
    }
    const [fixed] = await Promise.all([halves(), this.#churn(start, measureMs)])
    await this.#drain()
    const saturated = await this.#measure(() => this.#saturate(Math.min(measureMs, saturationMsMax)))
    await this.#drain()
    await sleep(this.#spec.ackDelayMs ?? 0)
    await Promise.all([...this.#senders, ...this.#subscribers].map(client => client.close(disconnectPacket)))
    const { lost, duplicated } = this.#ledger.totals(this.#sent * this.#copies)
    const latency = this.#latency.summary()
    return { fixed, saturated, latency, lost, duplicated, reconnects: this.#reconnects }
  }

  /** Measures the connected devices at saturation. Unlike `run`, it can be repeated. */
  async saturatedTurn({ warmupMs, measureMs }: LoadTiming): Promise<DevicePhase> {
    await this.#saturate(warmupMs)
    await this.#drain()
    return this.#measure(() => this.#saturate(measureMs).then(() => this.#drain()))
  }

  /** Measures the connected devices at a fixed rate, for `measureMs` or until `stop` aborts. It can be repeated. */
  async fixedRateTurn(
    traffic: Traffic,
    { warmupMs, measureMs }: LoadTiming,
    stop?: AbortSignal,
  ): Promise<RateResult & { sent: number }> {
    this.#traffic = traffic
    const lostBefore = this.#writtenOff
    await this.#sendAtRate(warmupMs)
    const sentBefore = this.#sent
    this.#latency.reset()
    this.#latency.measure(performance.now(), Infinity)
    const phase = await this.#measure(() => this.#sendAtRate(measureMs, stop))
    await this.#drain()
    const { p50Ms, p99Ms } = this.#latency.summary()
    return { ...phase, p50Ms, p99Ms, lost: this.#writtenOff - lostBefore, sent: this.#sent - sentBefore }
  }

  /** Returns the broker's CPU time in µs per connect of a sender. The subscribers connect first, and warm up the broker. */
  async connect(): Promise<number> {
    const { shape, devices, subscribers = devices, qos } = this.#spec
    const count = shape === 'keep-alive' ? 0 : shape === 'fan-in' ? backends : subscribers
    this.#subscribers = await forEachConcurrently(count, async index => {
      const connection = await this.#openSubscriber(index, index + 1)
      const filter = `${this.#prefixOf(shape === 'pairs' ? index : 0)}/+`
      await connection.subscribe(shape === 'fan-in' ? '$share/bench/bench/#' : filter, qos)
      return connection
    })
    const senders = shape === 'broadcast' ? 1 : devices
    const cpuSeconds = await cpuSecondsDuring(this.#nodes, async () => {
      this.#senders = await connectMany(senders, index => this.#optionsOf('pub', index, index))
    })
    if (qos === 2) this.#senders.forEach(releaseOnPubrec)
    if (shape === 'keep-alive') this.#countPingResponses()
    return (1e6 * cpuSeconds) / senders
  }

  /** Replaces `connect` for the `neighbours` shape, in which the subscribers are also the senders. */
  async connectNeighbours(): Promise<void> {
    const { devices, firstDevice = 0, qos } = this.#spec
    const connect = async (index: number) => {
      const connection = await this.#openSubscriber(index, index, neighbourOptions(firstDevice + index))
      await connection.subscribe(neighbourFilters(firstDevice + index), qos)
      return connection
    }
    this.#senders = await forEachConcurrently(devices, connect, CONCURRENT_NEIGHBOUR_CONNECTS)
  }

  #countPingResponses(): void {
    for (const connection of this.#senders) {
      const pings: [number, number][] = []
      this.#pings.push(pings)
      connection.onPingResponse = () => {
        const [number, sentAt] = pings.shift() ?? [0, 0]
        this.#ledger.deliver(0, 0, number)
        this.#latency.chunkStart(performance.now())
        this.#latency.record(sentAt)
        this.#latency.chunkEnd()
        this.#fillWindow()
      }
    }
  }

  #optionsOf(role: 'pub' | 'sub', index: number, node: number): LoadConnectionOptions {
    const { routes } = this.#target
    return {
      ...this.#target,
      port: routes?.[index % routes.length]?.[role] ?? this.#nodes[node % this.#nodes.length]?.port ?? 0,
      clientId: `bench-${role}-${index}`,
      cleanSession: role === 'pub' || this.#spec.reconnectsPerSecond === undefined,
      user: userOf(this.#target, index),
      payloadBytes: devicePayloadBytes,
      onFault: fault => (this.#fault ??= fault),
    }
  }

  #openSubscriber(
    index: number,
    node: number,
    overrides?: Partial<LoadConnectionOptions>,
  ): Promise<LoadConnection> {
    const copies = this.#copies
    const ledger = {
      deliver: (_subscriber: number, _publisher: number, number: number) =>
        this.#ledger.deliver(0, 0, number * copies + (index % copies)),
    }
    // Attach the subscriber before CONNACK, because a resumed session's messages may arrive in the same read.
    return LoadConnection.open({ ...this.#optionsOf('sub', index, node), ...overrides }, connection => {
      new Subscriber({
        index,
        connection,
        ledger,
        latency: this.#latency,
        wake: this.#fillWindow,
        ackDelayMs: this.#spec.ackDelayMs,
      })
    })
  }

  #prefixOf(device: number): string {
    return `bench/${userOf(this.#target, device) ?? 'site'}/device-${device}`
  }

  get #outstanding(): number {
    return this.#sent * this.#copies - this.#ledger.delivered - this.#writtenOff
  }

  /** Sends the next message from the next sender. */
  #send(sentAt: number): void {
    const { shape, topicsPerDevice, devices, firstDevice = 0 } = this.#spec
    const { qos, subscribers = devices } = this.#traffic
    const number = this.#sent++
    const device = number % this.#senders.length
    const round = Math.floor(number / this.#senders.length)
    const connection = this.#senders[device] as LoadConnection
    if (shape === 'keep-alive') {
      this.#pings[device]?.push([number, sentAt])
      connection.write(pingreqPacket)
      return
    }
    const isNeighbour = shape === 'neighbours'
    const topic = isNeighbour
      ? neighbourTopic(firstDevice + ((device + 1) % devices))
      : `${this.#prefixOf(device % subscribers)}/${round % topicsPerDevice}`
    const payloadBytes = isNeighbour ? NEIGHBOUR_PAYLOAD_BYTES : devicePayloadBytes
    const options = { version: this.#target.version, topic, qos, payloadBytes }
    connection.write(stampedPublish(options, round, number, sentAt))
  }

  async #sendAtRate(durationMs: number, stop?: AbortSignal): Promise<void> {
    const intervalMs = 1000 / this.#traffic.ratePerSecond
    const start = performance.now()
    let dueAt = start
    await this.#until(now => {
      for (; dueAt <= now && dueAt < start + durationMs; dueAt += intervalMs)
        this.#send(Math.min(performance.now(), dueAt + timerSlackMs))
      return now >= start + durationMs || stop?.aborted === true
    })
  }

  async #saturate(durationMs: number): Promise<void> {
    const end = performance.now() + durationMs
    this.#isSaturating = true
    this.#fillWindow()
    await this.#until(now => now >= end)
    this.#isSaturating = false
  }

  readonly #fillWindow = (): void => {
    while (this.#isSaturating && this.#outstanding < Math.max(window, this.#copies + 1))
      this.#send(performance.now())
  }

  /** Reconnects subscribers to their next node, one at a time, at `reconnectsPerSecond`. A slow reconnect delays the following ones. */
  async #churn(start: number, durationMs: number): Promise<void> {
    const intervalMs = 1000 / (this.#spec.reconnectsPerSecond ?? 0)
    const { length } = this.#subscribers
    for (let dueAt = start + intervalMs; dueAt < start + durationMs; dueAt += intervalMs) {
      await sleep(Math.max(0, dueAt - performance.now()))
      if (performance.now() >= start + durationMs) return
      const index = this.#reconnects % length
      const moves = Math.floor(this.#reconnects++ / length) + 1
      await this.#subscribers[index]?.close(disconnectPacket)
      const connection = await this.#openSubscriber(index, index + 1 + moves)
      this.#subscribers[index] = connection
      if (!connection.isSessionPresent) throw new BrokerFault(`the session of subscriber ${index} was lost`)
    }
  }

  async #drain(): Promise<void> {
    const patienceMs = this.#traffic.qos === 0 ? stallMs.qos0 : stallMs.qos1
    let [outstanding, changedAt] = [this.#outstanding, performance.now()]
    await this.#until(now => {
      if (this.#outstanding !== outstanding) [outstanding, changedAt] = [this.#outstanding, now]
      return outstanding <= 0 || now - changedAt > patienceMs
    })
    this.#writtenOff += outstanding
  }

  /** Calls `turn` about once per millisecond until it returns true. */
  async #until(turn: (now: number) => boolean): Promise<void> {
    while (this.#fault === undefined && !turn(performance.now())) await sleep(1)
    if (this.#fault !== undefined) throw this.#fault
  }

  async #measure(phase: () => Promise<void>): Promise<DevicePhase> {
    const sum = (of: (pid: number) => number) => this.#nodes.reduce((total, { pid }) => total + of(pid), 0)
    const [brokerCpu, loadCpu] = [sum(cpuSecondsOf), ownCpuSeconds()]
    const [start, delivered] = [performance.now(), this.#ledger.delivered]
    await phase()
    const seconds = (performance.now() - start) / 1000
    return {
      deliveredPerSecond: (this.#ledger.delivered - delivered) / seconds,
      brokerCores: (sum(cpuSecondsOf) - brokerCpu) / seconds,
      loadCores: (ownCpuSeconds() - loadCpu) / seconds,
      residentMib: sum(rssKiB) / 1024,
    }
  }
}

function releaseOnPubrec(connection: LoadConnection): void {
  connection.receiver = {
    onChunkStart() {},
    onChunkEnd() {},
    onPublish() {},
    onAcknowledgement(type, id) {
      if (type === packetType.pubrec)
        connection.write(Uint8Array.of(acknowledgementHead.pubrel, 2, id >> 8, id & 0xff))
    },
  }
}
