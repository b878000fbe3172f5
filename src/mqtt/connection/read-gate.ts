/**
 * Asks the authorization service about each topic that one connection receives, for a service that can deny single topics inside an
 * allowed filter. A message waits until its topic has a current decision: at QoS 1 and 2 in the session's queue, and at QoS 0 here.
 *
 * If the service fails, the last decision about a topic stays in force. A topic without one is not delivered.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { AuthorizationAnswer } from '../../../core/ports/topic-authorizer.ts'

export interface ReadGatePorts {
  readonly clock: Clock
  /** How long a decision is current. */
  readonly cacheMs: number
  /** True if the topic needs no decision of its own. */
  isExempt(topic: string): boolean
  ask(topic: string): Promise<AuthorizationAnswer>
  /** Called when messages that waited outside the gate can be tried again. */
  onDecided(): void
}

interface Decision {
  /** Undefined if every request about the topic has failed. */
  readonly isAllowed: boolean | undefined
  expiresAtMs: number
}

interface HeldMessage {
  readonly byteCount: number
  readonly release: (isAllowed: boolean) => void
}

const RETRY_MS = 1000
/** Limit for the cache, in which a decision counts as its topic's length plus `DECISION_BYTES`. */
const CACHE_BYTES_MAX = 1024 * 1024
const DECISION_BYTES = 100
/** Limit for the QoS 0 messages that wait, each of which counts as at least `HELD_BYTES_MIN`. */
const HELD_BYTES_MAX = 4 * 1024 * 1024
const HELD_BYTES_MIN = 1024
/** From this many open requests on, the gate is busy. */
const REQUESTS_BUSY = 32

export class ReadGate {
  readonly #ports: ReadGatePorts
  /** Oldest first. */
  readonly #decisions = new Map<string, Decision>()
  /** The topics with an open request. */
  readonly #waiting = new Map<string, HeldMessage[]>()
  #cacheBytes = 0
  #heldBytes = 0

  constructor(ports: ReadGatePorts) {
    this.#ports = ports
  }

  /** True if a source of messages that can wait should do so, until `onDecided`. */
  get isBusy(): boolean {
    return this.#waiting.size >= REQUESTS_BUSY || this.#heldBytes >= HELD_BYTES_MAX / 4
  }

  /** Returns undefined if the message must wait for `onDecided`. */
  decide(topic: string): boolean | undefined {
    if (this.#waiting.has(topic)) return undefined
    const decision = this.#decisions.get(topic)
    if (decision !== undefined && this.#ports.clock.now() < decision.expiresAtMs) return decision.isAllowed
    if (this.#ports.isExempt(topic)) {
      this.#remember(topic, true)
      return true
    }
    void this.#ask(topic)
    return undefined
  }

  /** Keeps a QoS 0 message until the open request about its topic ends. Returns false if there is no such request. */
  hold(topic: string, bytes: number, release: HeldMessage['release']): boolean {
    const held = this.#waiting.get(topic)
    if (held === undefined) return false
    const byteCount = Math.max(bytes, HELD_BYTES_MIN)
    held.push({ byteCount, release })
    this.#heldBytes += byteCount
    return true
  }

  /** True if a further QoS 0 message must be dropped unless its topic has a current decision. */
  isFullFor(topic: string): boolean {
    if (this.#heldBytes < HELD_BYTES_MAX) return false
    return (this.#decisions.get(topic)?.expiresAtMs ?? -Infinity) <= this.#ports.clock.now()
  }

  /** Makes every topic need a new decision. */
  expire(): void {
    for (const decision of this.#decisions.values()) decision.expiresAtMs = -Infinity
  }

  async #ask(topic: string): Promise<void> {
    const held: HeldMessage[] = []
    this.#waiting.set(topic, held)
    const answer = await this.#ports.ask(topic)
    const isAllowed = typeof answer === 'boolean' ? answer : this.#decisions.get(topic)?.isAllowed
    this.#waiting.delete(topic)
    this.#remember(topic, isAllowed)
    for (const { byteCount, release } of held) {
      this.#heldBytes -= byteCount
      release(isAllowed === true)
    }
    if (isAllowed === undefined) this.#ports.clock.schedule(2 * RETRY_MS, () => this.#ports.onDecided())
    this.#ports.onDecided()
  }

  #remember(topic: string, isAllowed: boolean | undefined): void {
    const { clock, cacheMs } = this.#ports
    if (!this.#decisions.delete(topic)) this.#cacheBytes += topic.length + DECISION_BYTES
    const expiresAtMs = clock.now() + (isAllowed === undefined ? RETRY_MS : cacheMs)
    this.#decisions.set(topic, { isAllowed, expiresAtMs })
    for (const oldest of this.#decisions.keys()) {
      if (this.#cacheBytes <= CACHE_BYTES_MAX) return
      this.#decisions.delete(oldest)
      this.#cacheBytes -= oldest.length + DECISION_BYTES
    }
  }
}
