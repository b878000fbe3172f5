/** The clients of `worker-soak` and `worker-reader`: their traffic, and the checks that nothing is lost. */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorMessage } from '../../core/errors.ts'
import { forEachConcurrently } from '../load/connect-many.ts'
import { LatencyRecorder } from '../load/latency-recorder.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import type { RunContext } from '../scenarios/scenario.ts'
import { RunFailure } from '../scope.ts'
import { ensure, visit } from './clients.ts'
import { SoakClient, type SoakClientOptions, type SoakMessage } from './soak-client.ts'
import { messageBytes, statusBytes, type SoakSpec } from './soak-spec.ts'

interface SoakTarget {
  tcp: SocketOptions
  tls: SocketOptions
  peers: readonly [SocketOptions, ...SocketOptions[]]
}

/** Retained updates share a write, which saves CPU time on the peers. The worker receives them in batches in any case. */
const updatesPerWrite = 250
const fillWindow = 400
/** These clients do not retry, and an overloaded node serves its newest connections first. */
const concurrentConnects = 50
const tickMs = 4
const progressIntervalMs = 2000
/** A wait ends after this long without progress. */
const stallMs = 30_000

export class SoakLoad {
  readonly counts = { delivered: 0, reconnects: 0, statuses: 0 }
  readonly latency = new LatencyRecorder()
  readonly #context: Pick<RunContext, 'progress' | 'signal'>
  readonly #spec: SoakSpec
  readonly #target: SoakTarget
  readonly #devices: SoakClient[]
  /** One persistent client per peer, with which the devices exchange messages. */
  readonly #backends: SoakClient[]
  readonly #statusWriter: SoakClient
  /** The recipient's client id for each undelivered message, by sequence. */
  readonly #undelivered = new Map<number, string>()
  /** The latest version of each retained status, or 0: first those of the devices, then those of `topics`. */
  readonly #versions: Uint32Array
  #sequence = 0
  #lostSessions = 0
  #fault: string | undefined
  #progressAt = 0

  constructor(context: Pick<RunContext, 'progress' | 'signal'>, spec: SoakSpec, target: SoakTarget) {
    this.#context = context
    this.#spec = spec
    this.#target = target
    const { tls, peers } = target
    this.#versions = new Uint32Array(spec.devices + spec.topics)
    this.#devices = Array.from({ length: spec.devices }, (_, i) => this.#client(from(tls, i), `device-${i}`))
    this.#backends = peers.map((peer, i) => this.#client(peer, `backend-${i}`))
    this.#statusWriter = this.#client(peers[0], 'status-writer')
  }

  /** Creates the retained topics and the sessions, and connects the clients. */
  async prepare(): Promise<void> {
    const { sessions, devices, topics } = this.#spec
    const writer = this.#statusWriter
    await writer.connect()
    for (let first = 0; first < topics; first += fillWindow) {
      this.#report(`published ${first} of ${topics} retained topics`)
      const length = Math.min(fillWindow, topics - first)
      writer.publish(Array.from({ length }, (_, i) => this.#nextStatus(devices + first + i)))
      const late = await this.#waitFor('PUBACKs', () => Math.max(0, writer.unacknowledged - fillWindow))
      ensure(late === 0, 'retained messages were not acknowledged')
    }
    await this.#forEach('creating session', sessions, i => visit(from(this.#target.tcp, i), i))
    await this.#forEach('connecting device', devices, i => this.#resume(this.#devices[i]!))
    for (const [i, backend] of this.#backends.entries()) {
      await backend.connect()
      await backend.subscribe(`telemetry/${i}/+`, 1)
    }
  }

  /** Sends at `share` of the spec's rates, however fast the cluster responds, until `onTick` returns false. */
  async run(onTick: (elapsedMs: number) => boolean, share = 1): Promise<void> {
    const { messagesPerSecond, reconnectsPerSecond, updatesPerSecond } = this.#spec
    const startedAt = performance.now()
    let [previousMs, elapsedMs] = [0, 0]
    const due = (perSecond: number): number =>
      Math.ceil((share * perSecond * elapsedMs) / 1000) - Math.ceil((share * perSecond * previousMs) / 1000)
    while (onTick(elapsedMs)) {
      await this.#pause(tickMs)
      previousMs = elapsedMs
      elapsedMs = performance.now() - startedAt
      this.#sendCommands(due(messagesPerSecond))
      for (let i = due(messagesPerSecond); i > 0; i--) this.#sendTelemetry()
      for (let i = due(messagesPerSecond); i > 0; i--) this.#devices[this.#pickDevice()]!.ping()
      for (let i = due(reconnectsPerSecond); i > 0; i--) this.#reconnect()
      for (let i = due(updatesPerSecond / updatesPerWrite); i > 0; i--) this.#updateStatuses()
    }
  }

  /** Call after `run`. Returns the number of messages that did not arrive. */
  untilDelivered(): Promise<number> {
    return this.#waitFor('deliveries', () => this.#undelivered.size)
  }

  /** Call after `run`. Disconnects the devices. */
  async countLosses(): Promise<{ messages: number; sessions: number; statuses: number }> {
    const clients = [...this.#devices, ...this.#backends, this.#statusWriter]
    const pending = await this.#waitFor('responses', () =>
      clients.reduce((sum, client) => sum + client.unacknowledged + Number(!client.isConnected), 0),
    )
    ensure(pending === 0, `${pending} publishes or reconnects got no response`)
    const messages = await this.untilDelivered()
    const statuses = await this.#countLostStatuses()
    await this.#forEach('checking session', this.#spec.sessions, async i => {
      await this.#devices[i]?.disconnect()
      if (!(await visit(from(this.#target.tcp, i), i))) this.#lostSessions++
    })
    return { messages, sessions: this.#lostSessions, statuses }
  }

  /** Counts the retained topics whose latest version the worker does not deliver. */
  async #countLostStatuses(): Promise<number> {
    const expected = this.#versions.slice()
    let missing = expected.filter(version => version > 0).length
    const reader = this.#client(this.#target.tcp, 'status-reader', {
      payloadBytes: statusBytes,
      onMessage: (device, version) => {
        if (expected[device] !== version) return
        expected[device] = 0
        missing--
      },
    })
    await reader.connect()
    await reader.subscribe('fleet/+/status', 0)
    return await this.#waitFor('retained messages', () => missing)
  }

  #client(socket: SocketOptions, clientId: string, options: Partial<SoakClientOptions> = {}): SoakClient {
    return new SoakClient({
      ...socket,
      clientId,
      cleanSession: false,
      payloadBytes: messageBytes,
      onFault: this.#fail,
      onMessage: (_, sequence, sentAt) => {
        if (this.#undelivered.get(sequence) !== clientId) return
        this.#undelivered.delete(sequence)
        this.counts.delivered++
        this.latency.chunkStart(performance.now())
        this.latency.record(sentAt)
        this.latency.chunkEnd()
      },
      ...options,
    })
  }

  /** A recipient may be reconnecting. */
  #sendCommands(count: number): void {
    const commands = Array.from({ length: count }, () => {
      const device = randomInt(this.#spec.devices)
      return this.#nextMessage(`fleet/${device}/command/${randomInt(10)}`, `device-${device}`)
    })
    if (count > 0) this.#backends[randomInt(this.#backends.length)]!.publish(commands)
  }

  #sendTelemetry(): void {
    const [device, backend] = [this.#pickDevice(), randomInt(this.#backends.length)]
    this.#devices[device]!.publish([
      this.#nextMessage(`telemetry/${backend}/${device}`, `backend-${backend}`),
    ])
  }

  #updateStatuses(): void {
    const { devices, topics } = this.#spec
    this.#statusWriter.publish(
      Array.from({ length: updatesPerWrite }, () => this.#nextStatus(devices + randomInt(topics))),
    )
  }

  #reconnect(): void {
    const device = this.#pickDevice()
    const client = this.#devices[device]!
    const reconnect = async () => {
      await client.disconnect()
      await this.#resume(client)
      client.publish([this.#nextStatus(device)])
      this.counts.reconnects++
    }
    reconnect().catch(this.#fail)
  }

  async #resume(client: SoakClient): Promise<void> {
    if (!(await client.connect())) this.#lostSessions++
  }

  /** Returns the number of a random connected device. */
  #pickDevice(): number {
    const { devices } = this.#spec
    for (let i = 0, device = randomInt(devices); i < devices; i++, device = (device + 1) % devices) {
      if (this.#devices[device]!.isConnected) return device
    }
    throw new RunFailure('every device is reconnecting; the cluster is overloaded, or --devices is too low')
  }

  #nextMessage(topic: string, recipient: string): SoakMessage {
    const sequence = ++this.#sequence
    this.#undelivered.set(sequence, recipient)
    return { topic, retain: false, payloadBytes: messageBytes, subject: 0, sequence }
  }

  #nextStatus(device: number): SoakMessage {
    this.counts.statuses++
    const sequence = ++this.#versions[device]!
    return {
      topic: `fleet/device-${device}/status`,
      retain: true,
      payloadBytes: statusBytes,
      subject: device,
      sequence,
    }
  }

  async #forEach(step: string, count: number, task: (index: number) => Promise<unknown>): Promise<void> {
    const reportingTask = (index: number) => {
      this.#report(`${step} ${index + 1} of ${count}`)
      return task(index)
    }
    await forEachConcurrently(count, reportingTask, concurrentConnects)
  }

  /** Waits until `remaining` returns 0 or stops changing, and returns its last value. */
  async #waitFor(what: string, remaining: () => number): Promise<number> {
    const startedAt = performance.now()
    let [count, changedAt] = [remaining(), startedAt]
    while (count > 0 && performance.now() - changedAt < stallMs) {
      if (performance.now() - startedAt > progressIntervalMs) this.#report(`waiting for ${count} ${what}`)
      await this.#pause(10)
      if (remaining() !== count) [count, changedAt] = [remaining(), performance.now()]
    }
    return count
  }

  /** Throws if the run was interrupted or a connection has failed. */
  async #pause(ms: number): Promise<void> {
    await sleep(ms)
    this.#context.signal.throwIfAborted()
    if (this.#fault !== undefined) throw new RunFailure(this.#fault)
  }

  readonly #fail = (error: unknown): void => {
    this.#fault ??= errorMessage(error)
  }

  #report(step: string): void {
    if (performance.now() - this.#progressAt < progressIntervalMs) return
    this.#progressAt = performance.now()
    this.#context.progress(step)
  }
}

/** Spreads the devices over loopback addresses, because one address has too few ports. */
function from(target: SocketOptions, device: number): SocketOptions {
  return { ...target, localAddress: `127.0.1.${1 + (device % 250)}` }
}
