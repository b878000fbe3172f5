/** The traffic that reaches one first worker while ten million clients reconnect to twenty machines (PROTOCOL 10.7 and 10.11). */
import { randomBytes, randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { timeOfWallMs } from '../../core/hybrid-clock.ts'
import type { NodeId } from '../../core/ids.ts'
import { decodeEntries } from '../../routing/retained/entry-frames.ts'
import { RetainedLink } from '../../routing/retained/retained-links.ts'
import { NO_SUMMARY } from '../../routing/retained/sharing/sharing-context.ts'
import { encodePublish, stampPublish } from '../../routing/wire/forward-codec.ts'
import { decodeRetainedFrame, type EncodedEntry } from '../../routing/wire/retained-frame-codec.ts'
import type { OpenBroker } from '../../src/node/wiring/open-broker.ts'
import { ensure } from './clients.ts'

/** In ten minutes, each client causes a will and a status. Its hourly update of 500 B comes on top. */
export const STORM_UPDATES_PER_SECOND = Math.round(10_000_000 * (2 / 600 + 1 / 3600))
const UPDATES_PER_REGULAR_UPDATE = 13
/** A machine is the second copy of one update in twenty, which is forwarded and committed before its PUBACK. */
const UPDATES_PER_FORWARD = 20
/** The machine's own share of the returning clients subscribe again. */
const UPDATES_PER_SUBSCRIBE = STORM_UPDATES_PER_SECOND / (10_000_000 / 600 / 20)
/** Two seconds of updates from one of 220 workers. */
const BATCH_ENTRIES = 328
/** The load pauses while this many batches, forwards or lookups are unanswered. Each is a fifth of a second in the storm. */
const WINDOW = { batches: 20, forwards: 360, lookups: 1600 }
const STALL_MS = 60_000

const REGULAR_BYTES = 500
const STATUSES = [Buffer.from('offline'), Buffer.from('online')]
const COMMAND_FILTERS = ['a', 'b', 'c', 'd', 'e', 'in/#', 'job/+', 'rpc/+/call', 'ota/+/+/#']
const noise = randomBytes(1024 * 1024)

const prefixOf = (device: number) => `fleet/device-${String(device).padStart(8, '0')}`
const topicOf = (device: number) => `${prefixOf(device)}/status`

/** A dedicated first worker has no sessions to replicate. */
export function indexConfiguration(topics: number) {
  return {
    sessions: { replicationFactor: 1, drainTimeoutMs: 0 },
    retained: { messagesMax: 2 * topics, bytesMax: 2 * topics * REGULAR_BYTES },
  }
}

export class IndexLoad {
  readonly #member: OpenBroker
  readonly #link: RetainedLink
  /** For each topic, the stamp of its latest batched update. */
  readonly #times: Float64Array
  /** For each unanswered lookup, the oldest stamp that it may return, or 0 if it must find nothing. */
  readonly #lookups = new Map<number, number>()
  #unacknowledgedBatches = 0
  #unacknowledgedForwards = 0
  #lastRequest = 0
  #lastTime = 0
  #filled = 0
  #updates = 0
  #fault: string | undefined

  constructor(member: OpenBroker, topics: number) {
    const { transport } = member.mesh
    const target = member.broker.coordinator.members.find(({ nodeId }) => nodeId !== 'load')
    this.#member = member
    this.#times = new Float64Array(topics)
    this.#link = new RetainedLink(transport, target?.nodeId as NodeId)
    transport.onFrame('retained', (_, bytes) => this.#onFrame(bytes))
    transport.onDrain(() => this.#link.pump.pump())
    this.#link.send({ type: 'attach', isUnconfirmed: false, summary: NO_SUMMARY })
  }

  /** Creates the topics up to `end`. */
  async fill(end: number): Promise<void> {
    while (this.#filled < end) {
      await this.#until(() => this.#isWindowOpen)
      const length = Math.min(BATCH_ENTRIES, end - this.#filled)
      this.#sendBatch(Array.from({ length }, () => this.#filled++))
    }
    await this.#untilAnswered()
  }

  /** Sends updates of random topics and their lookups, as far as the first worker keeps up. Returns the number of updates. */
  async storm(perSecond: number, durationMs: number): Promise<number> {
    const [first, startedAt] = [this.#updates, performance.now()]
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs = performance.now() - startedAt) {
      const due = first + (perSecond * elapsedMs) / 1000
      while (this.#updates < due && this.#isWindowOpen) this.#advance()
      await sleep(1)
    }
    await this.#untilAnswered()
    return this.#updates - first
  }

  #advance(): void {
    const count = ++this.#updates
    const isDue = (interval: number) => count % interval < 1
    const randomDevice = () => randomInt(this.#times.length)
    if (isDue(UPDATES_PER_FORWARD)) this.#forward(randomDevice())
    if (isDue(UPDATES_PER_SUBSCRIBE)) this.#subscribe(randomDevice())
    if (isDue(BATCH_ENTRIES / (1 - 1 / UPDATES_PER_FORWARD)))
      this.#sendBatch(Array.from({ length: BATCH_ENTRIES }, randomDevice))
  }

  #sendBatch(devices: readonly number[]): void {
    const entries = devices.map(device => this.#nextEntry(device))
    this.#unacknowledgedBatches++
    this.#link.send({ type: 'batch', time: this.#lastTime, isLast: false, entries })
  }

  #nextEntry(device: number): EncodedEntry {
    const time = Math.max(this.#lastTime + 1, timeOfWallMs(Date.now()))
    this.#times[device] = this.#lastTime = time
    const stamp = { time, origin: device + 1 }
    const publish = encodePublish({
      topic: topicOf(device),
      payload: payload(),
      qos: 1,
      retain: true,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
      stamp,
    })
    stampPublish(publish, 1, 0)
    return { publish }
  }

  #forward(device: number): void {
    this.#unacknowledgedForwards++
    this.#member.messaging.publish({ topic: topicOf(device), payload: payload(), qos: 1, retain: true }).then(
      () => this.#unacknowledgedForwards--,
      () => (this.#fault ??= 'a retained message was refused'),
    )
  }

  /** Of a client's ten filters, one matches a retained message. */
  #subscribe(device: number): void {
    this.#lookUp(topicOf(device), this.#times[device]!)
    for (const suffix of COMMAND_FILTERS) this.#lookUp(`${prefixOf(device)}/${suffix}`, 0)
  }

  #lookUp(filter: string, timeMin: number): void {
    const request = ++this.#lastRequest
    this.#lookups.set(request, timeMin)
    this.#link.send({ type: 'read', cursor: request, request, isUnconfirmed: false, filter })
  }

  #onFrame(bytes: Uint8Array): void {
    const frame = decodeRetainedFrame(bytes)
    if (frame?.type === 'batchAck') this.#unacknowledgedBatches--
    if (frame?.type !== 'found') return
    const timeMin = this.#lookups.get(frame.request) ?? 0
    this.#lookups.delete(frame.request)
    const time = decodeEntries(frame.entries, 0)?.[0]?.stamp.time ?? 0
    if (timeMin === 0 ? time !== 0 : time < timeMin) this.#fault ??= 'a lookup returned a wrong value'
  }

  get #isWindowOpen(): boolean {
    return (
      this.#unacknowledgedBatches < WINDOW.batches &&
      this.#unacknowledgedForwards < WINDOW.forwards &&
      this.#lookups.size < WINDOW.lookups
    )
  }

  #untilAnswered(): Promise<void> {
    return this.#until(
      () => this.#unacknowledgedBatches + this.#unacknowledgedForwards + this.#lookups.size === 0,
    )
  }

  async #until(isDone: () => boolean): Promise<void> {
    for (const startedAt = performance.now(); !isDone(); await sleep(1))
      ensure(performance.now() - startedAt < STALL_MS, this.#fault ?? 'the first worker stopped responding')
    ensure(this.#fault === undefined, this.#fault ?? '')
  }
}

/** Half of a regular update is compressible. */
function payload(): Buffer {
  if (randomInt(UPDATES_PER_REGULAR_UPDATE) > 0) return STATUSES[randomInt(STATUSES.length)]!
  const start = randomInt(noise.length - REGULAR_BYTES)
  return Buffer.concat([noise.subarray(start, start + REGULAR_BYTES / 2)], REGULAR_BYTES)
}
