/**
 * Decides for how long an MQTT 3 client must repeat a message that the broker fails to process (`Refusal.isFailure`).
 *
 * The client sends nothing new until that message is acknowledged, and the broker cannot tell an outage from a payload that will always
 * fail. It therefore gives the message up in the end, which makes it a dead letter. Each worker counts only the attempts that it has seen.
 */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import type { ClientId } from '../../../core/ids.ts'
import { hashText } from '../../../core/interest-hash.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import { ClientWarning } from '../client-warning.ts'
import type { MqttStats } from '../mqtt-stats.ts'
import { refusals, type Refusal } from '../publish-refusals.ts'

const ATTEMPTS_MIN = 5
const RETRY_MS = 30_000
/** Replaces `RETRY_MS` if the hook times out, or fails repeatedly for `OUTAGE_CLIENTS` clients within `OUTAGE_WINDOW_MS`. */
const OUTAGE_RETRY_MS = 600_000
const OUTAGE_CLIENTS = 3
const OUTAGE_WINDOW_MS = 120_000
const STREAKS_MAX = 100_000

/** The consecutive failures of one client's messages to one topic. */
interface Streak {
  readonly sinceMs: number
  attempts: number
}

export class FailedPublishes {
  readonly #clock: ClockAndLogger['clock']
  readonly #stats: MqttStats
  readonly #log: ClientWarning
  readonly #streaks = new Map<string, Streak>()
  /** The times of the hook's latest repeated failures, by client, oldest first. */
  readonly #hookFailures = new Map<ClientId, number>()

  constructor(ports: ClockAndLogger, stats: MqttStats) {
    this.#clock = ports.clock
    this.#stats = stats
    this.#log = new ClientWarning(
      ports,
      'a message of an MQTT 3 client is kept as a dead letter, because it failed at every attempt; check the onPublish hook, the rules, and that its queue or delay connector exists and is large enough',
      { event: 'client.publish-abandoned' },
    )
  }

  passed(clientId: ClientId, topic: string): void {
    if (this.#streaks.size > 0) this.#streaks.delete(keyOf(clientId, topic))
  }

  /** Records a failure. Returns true if the client must repeat the message, and false if it is given up. */
  failed(clientId: ClientId, topic: string, refusal: Refusal): boolean {
    const nowMs = this.#clock.now()
    const key = keyOf(clientId, topic)
    const streak = this.#streaks.getOrInsert(key, { sinceMs: nowMs, attempts: 0 })
    evictOldest(this.#streaks, STREAKS_MAX)
    streak.attempts++
    const isHook = refusal === refusals.hookFailed || refusal === refusals.hookBusy
    if (isHook && streak.attempts > 1) this.#noteHookFailure(clientId)
    const isOutage = refusal === refusals.hookBusy || (isHook && this.#isHookDown)
    const retryMs = isOutage ? OUTAGE_RETRY_MS : RETRY_MS
    if (streak.attempts < ATTEMPTS_MIN || nowMs - streak.sinceMs < retryMs) return true
    // A hook may recover at any time. The other causes last until an operator acts, so later messages are given up at once.
    if (isHook) this.#streaks.delete(key)
    return false
  }

  deadLettered(clientId: ClientId, topic: string): void {
    this.#stats.publishesAbandoned++
    this.#log.note(clientId, topic)
  }

  #noteHookFailure(clientId: ClientId): void {
    this.#hookFailures.delete(clientId)
    this.#hookFailures.set(clientId, this.#clock.now())
    evictOldest(this.#hookFailures, OUTAGE_CLIENTS)
  }

  get #isHookDown(): boolean {
    const [oldestMs = 0] = this.#hookFailures.values()
    return this.#hookFailures.size >= OUTAGE_CLIENTS && this.#clock.now() - oldestMs < OUTAGE_WINDOW_MS
  }
}

/** The topic is hashed, because it can have 64 KiB. */
function keyOf(clientId: ClientId, topic: string): string {
  return `${hashText(topic)} ${clientId}`
}
