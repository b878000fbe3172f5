/**
 * Holds a connection's live messages behind the retained messages of the new subscriptions that they match (PROTOCOL 10.5).
 *
 * Invariants: a topic's messages are released in order; a journaled session's messages at QoS ≥ 1 are in the journal while they are held.
 */
import { limits } from '../../../core/limits.ts'
import { subscriptionsIn } from '../../../core/merged-match.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { heldBytesOf, HeldMessages, type HeldMessage, type HoldServices } from '../session/held-messages.ts'
import type { Session } from '../session/session.ts'
import type { ReplaySource, RetainedReplay } from './retained-replay.ts'

/**
 * Held messages are journaled this far beyond the end of the queue, which other messages cannot reach during a hold. After a crash they
 * are ordinary queued messages.
 */
const POSITION_OFFSET = 2 ** 32

export class ReplayHold {
  /** The replays of the new subscriptions, by filter. A subscription stays new until all of these have ended. */
  readonly #replays = new Map<string, RetainedReplay>()
  /** Those of `#replays` that have not ended. */
  readonly #unfinished = new Set<RetainedReplay>()
  readonly #session: Session
  readonly #retained: ReplaySource
  readonly #clock: HoldServices['clock']
  readonly #messages: HeldMessages
  #topics = new Set<string>()
  #untilMs = 0
  /** Later messages are held at this position or a higher one. */
  nextPosition = 0

  constructor(session: Session, retained: ReplaySource, services: HoldServices) {
    this.#session = session
    this.#retained = retained
    this.#clock = services.clock
    this.#messages = new HeldMessages(services, () => this.end())
  }

  get isEmpty(): boolean {
    return this.#messages.size === 0
  }

  /** Call for the replay of a subscription that the session did not have before. */
  begin(replay: RetainedReplay): void {
    if (this.#clock.now() >= this.#untilMs) this.end()
    if (this.#replays.size === 0) this.#untilMs = this.#clock.now() + limits.heldMsMax
    const { filter } = replay.subscription
    const earlier = this.#replays.get(filter)
    if (earlier !== undefined) this.#unfinished.delete(earlier)
    this.#replays.set(filter, replay)
    this.#unfinished.add(replay)
  }

  ended(replay: RetainedReplay): void {
    this.#unfinished.delete(replay)
  }

  waitsFor(replay: RetainedReplay): boolean {
    return this.#replays.get(replay.subscription.filter) === replay
  }

  /** Returns false if the live message is to be delivered now. */
  takes(publication: Publication, match: LocalMatch): boolean {
    if (this.#replays.size === 0 || match.group !== undefined) return false
    const replays = this.#replaysAheadOf(match)
    const followsHeld = this.#topics.has(publication.topic)
    if (replays.length === 0 && !followsHeld) return false
    if (!followsHeld && this.#precedesSubscriptions(publication, match)) return true
    if (replays.length > 0 && this.#add(publication, match, replays)) return true
    this.end()
    return false
  }

  /** Releases the messages that no longer wait for a replay. Call it when replays have ended. */
  release(): void {
    if (this.#unfinished.size === 0) return this.end()
    const topics = (this.#topics = new Set<string>())
    const isFree = ({ publication: { topic }, match }: HeldMessage): boolean => {
      if (this.#replaysAheadOf(match).length > 0) topics.add(topic)
      return !topics.has(topic)
    }
    for (const message of this.#messages.take(isFree)) this.#session.deliverHeld(message, true)
  }

  /** Releases all messages, and holds no more for the current replays. `maySend` is false if the connection has closed. */
  end(maySend = true): void {
    if (this.#replays.size === 0) return // messages are held only behind a replay
    const replays = [...this.#replays.values()]
    this.#replays.clear()
    this.#unfinished.clear()
    this.#topics.clear()
    if (this.isEmpty) return
    for (const message of this.#messages.take()) this.#session.deliverHeld(message, maySend)
    for (const replay of replays) replay.forgetReplaced()
    if (maySend) this.#session.pump()
  }

  /** Returns the unfinished replays of the match's subscriptions; none if one of them is not new. */
  #replaysAheadOf(match: LocalMatch): readonly RetainedReplay[] {
    const replays = subscriptionsIn(match).map(({ filter }) => this.#replays.get(filter))
    return replays.every(replay => replay !== undefined) ? replays.filter(({ isClosed }) => !isClosed) : []
  }

  /**
   * Before SUBACK, another client's retained write counts as older than the subscription, which gets it from the index. The message that
   * it replaced cannot be sent instead, because a newer one may still be on its way to this node (PROTOCOL 10.7).
   */
  #precedesSubscriptions({ stamp, publisher }: Publication, match: LocalMatch): boolean {
    if (stamp === undefined || publisher === this.#session.clientId) return false
    return subscriptionsIn(match).every(({ filter }) => this.#replays.get(filter)?.isHeld === true)
  }

  #add(publication: Publication, match: LocalMatch, replays: readonly RetainedReplay[]): boolean {
    const session = this.#session
    const messages = this.#messages
    const replaced = this.#retained.latestChange.replacedBy(publication)
    const byteCount = heldBytesOf(publication) + (replaced === undefined ? 0 : heldBytesOf(replaced))
    const willBeQueued = publication.qos > 0 && match.qos > 0
    if (this.#clock.now() >= this.#untilMs) return false
    if (willBeQueued && !session.mayHold(messages.size + 1, messages.byteCount + byteCount)) return false
    this.nextPosition = Math.max(this.nextPosition, session.queue.nextPosition + POSITION_OFFSET)
    const message = { publication, match, position: this.nextPosition++, byteCount, untilMs: this.#untilMs }
    if (!messages.add(message)) return false
    this.#topics.add(publication.topic)
    if (willBeQueued) session.storeHeld(message)
    for (const replay of replays) replay.keepReplaced(publication, replaced)
    return true
  }
}
