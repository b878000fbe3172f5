/**
 * A connection's QoS 0 messages that wait for messages in its session's queue (PROTOCOL 10.13). A message's _turn_ is the position up to
 * which the queue must have been sent.
 *
 * Invariant: a topic's messages leave in order. Topics do not wait for each other.
 */
import { limits } from '../../../core/limits.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { heldBytesOf, HeldMessages, type HeldMessage, type HoldServices } from './held-messages.ts'

export class WaitingQos0 {
  readonly #messages: HeldMessages
  readonly #clock: HoldServices['clock']
  readonly #topics = new Set<string>()
  /** No message has an earlier turn, so `takeDue` need not visit them for every message that the queue sends. */
  #nextTurn = 0

  /** `onTimeout` must take all messages. */
  constructor(services: HoldServices, onTimeout: () => void) {
    this.#messages = new HeldMessages(services, onTimeout)
    this.#clock = services.clock
  }

  get isEmpty(): boolean {
    return this.#messages.size === 0
  }

  get byteCount(): number {
    return this.#messages.byteCount
  }

  has(topic: string): boolean {
    return this.#topics.has(topic)
  }

  /** `position` is the end of the queue, and so the latest possible turn. Returns false at the limits of `HeldMessages`. */
  add(publication: Publication, match: LocalMatch, position: number): boolean {
    const untilMs = this.#clock.now() + limits.heldMsMax
    const byteCount = heldBytesOf(publication)
    if (!this.#messages.add({ publication, match, position, byteCount, untilMs })) return false
    if (!this.has(publication.topic)) this.#nextTurn = 0
    this.#topics.add(publication.topic)
    return true
  }

  /** Removes and returns the messages whose turn has come, now that the queue has been sent below `sentBelow`. */
  takeDue(sentBelow: number, turnOf: (publication: Publication) => number): readonly HeldMessage[] {
    if (sentBelow < this.#nextTurn) return []
    this.#nextTurn = Infinity
    this.#topics.clear()
    return this.#messages.take(({ publication, position }) => {
      if (this.has(publication.topic)) return false
      const turn = Math.min(position, turnOf(publication))
      if (turn <= sentBelow) return true
      this.#topics.add(publication.topic)
      this.#nextTurn = Math.min(this.#nextTurn, turn)
      return false
    })
  }

  takeAll(): readonly HeldMessage[] {
    this.#topics.clear()
    return this.#messages.take()
  }
}
