import type { LocalMatch, LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { levelsMatch } from '../../../core/topic.ts'
import type { HoldServices } from '../session/held-messages.ts'
import type { Session } from '../session/session.ts'
import { LiveTopics } from './live-topics.ts'
import { ReplayHold } from './replay-hold.ts'
import { RetainedReplay, type ReplaySource } from './retained-replay.ts'

/** With more unfinished replays than this, a replay is dropped as soon as its subscription is replaced or removed. */
const REPLAYS_MAX = 100
/** This many replays request their first page of a shared index together, which saves round trips and bounds the pages in memory. */
const PREFETCHED_REPLAYS_MAX = 10

/**
 * Sends retained messages to one connection, one subscription after another and at the client's pace, so that a wildcard subscription
 * neither overwhelms the client nor fills its session queue. Messages still pending when the connection closes are dropped.
 *
 * Live messages wait as `ReplayHold` decides. Invariant: a topic's stored message is never sent after a newer live one (PROTOCOL 10.5).
 */
export class RetainedDelivery {
  readonly #session: Session
  readonly #retained: ReplaySource
  readonly #onLost: () => void
  readonly #live: ReplayHold
  /** Oldest first. */
  readonly #replays = new Set<RetainedReplay>()
  /** The same replays, so that a packet with many filters need not scan them for each. */
  readonly #byFilter = new Map<string, Set<RetainedReplay>>()
  readonly #resume = (): void => this.pump()
  #isPumping = false
  /** True if a replay has ended since live messages were last released. */
  #hasEndedReplays = false

  /** `onLost` is called if a replay cannot be finished. */
  constructor(
    session: Session,
    services: HoldServices & { readonly retained: ReplaySource },
    onLost: () => void,
  ) {
    this.#onLost = onLost
    this.#session = session
    this.#retained = services.retained
    this.#live = new ReplayHold(session, services.retained, services)
  }

  get isDone(): boolean {
    return this.#replays.size === 0
  }

  get isHolding(): boolean {
    return !this.#live.isEmpty
  }

  /** Returns true if it has taken the live message, to deliver it after the retained messages. */
  holds(publication: Publication, match: LocalMatch): boolean {
    return this.#live.takes(publication, match)
  }

  isReplaying(subscription: LocalSubscription): boolean {
    return this.#replaysOf(subscription.filter).some(replay => replay.subscription === subscription)
  }

  /**
   * Registers a subscription. The index is read after `release`, so the client also gets messages that arrive during the barrier. `isNew`
   * is false if it replaces one, whose flow of live messages must not be interrupted [MQTT-3.8.4-4].
   */
  hold(subscription: LocalSubscription, isNew: boolean): RetainedReplay {
    const replay = new RetainedReplay(subscription, this.#session, this.#retained, this.#resume, this.#onLost)
    replay.heldFrom = this.#live.nextPosition
    this.#replays.add(replay)
    this.#byFilter.getOrInsertComputed(subscription.filter, () => new Set()).add(replay)
    if (isNew) this.#live.begin(replay)
    return replay
  }

  /** Starts the replays, or drops them if the subscriptions were not granted. */
  release(replays: readonly RetainedReplay[], isGranted: boolean): void {
    for (const replay of replays) {
      if (!isGranted) this.#drop(replay)
      else if (this.#replays.size > REPLAYS_MAX) this.#dropReleased(replay.subscription.filter)
      replay.isHeld = false
    }
    this.pump()
  }

  #dropReleased(filter: string): void {
    for (const earlier of this.#replaysOf(filter)) {
      if (earlier.isHeld) break
      this.#drop(earlier)
    }
  }

  /** Returns true if an UNSUBSCRIBE of these filters must wait; see `RetainedReplay.awaitFirstBatch`. */
  awaitFirstBatches(filters: readonly string[]): boolean {
    if (this.#replays.size > REPLAYS_MAX) return false
    const ending = [...new Set(filters)].flatMap(filter => [...this.#replaysOf(filter)])
    return ending.filter(replay => replay.awaitFirstBatch()).length > 0
  }

  unsubscribed(filter: string): void {
    for (const replay of this.#replaysOf(filter)) {
      if (this.#replays.size > REPLAYS_MAX) this.#drop(replay)
      else replay.unsubscribe()
    }
  }

  /** Call before a live message is delivered. Unless it replaces its topic's pending message, sends that first if possible. */
  beforeLive({ topic, stamp }: Publication): void {
    if (stamp !== undefined) return
    const levels = topic.split('/')
    const { client } = this.#session
    for (const replay of this.#replays) {
      // Recording normally begins with the first stored message, which this worker's own index would have supplied by now.
      if (replay.isRemote && client !== undefined) client.liveTopics ??= new LiveTopics()
      if (levelsMatch(replay.filterLevels, levels) && replay.canSend) replay.sendEarly(topic)
    }
  }

  /**
   * Call after a live message was sent or queued. Drops its topic's pending message, unless that is newer. `heldAt` is a held message's
   * position.
   */
  afterLive(message: Publication, heldAt = Infinity): void {
    const levels = message.topic.split('/')
    for (const replay of this.#replays)
      if (heldAt >= replay.heldFrom && levelsMatch(replay.filterLevels, levels)) replay.supersede(message)
  }

  /** Delivers messages until the client can take no more or the replay must wait. Call again when the client can take more. */
  pump(): void {
    if (this.#isPumping) return
    this.#isPumping = true
    for (const replay of this.#replays) {
      if (replay.isHeld || !replay.send(this.#live.waitsFor(replay))) break
      this.#drop(replay)
      replay.onSent?.()
    }
    if (this.#replays.size > 1 && this.#session.canTakeRetained) this.#prefetch()
    if (this.#hasEndedReplays) this.#live.release()
    this.#hasEndedReplays = this.#isPumping = false
  }

  #prefetch(): void {
    let count = 0
    for (const replay of this.#replays) {
      if (replay.isHeld || ++count > PREFETCHED_REPLAYS_MAX) return
      replay.awaitFirstBatch()
    }
  }

  close(): void {
    for (const replay of this.#replays) this.#drop(replay)
    this.#live.end(false)
    this.#retained.budget.cancel(this.#resume)
  }

  #replaysOf(filter: string): IteratorObject<RetainedReplay> {
    return (this.#byFilter.get(filter) ?? []).values()
  }

  #drop(replay: RetainedReplay): void {
    if (!this.#replays.delete(replay)) return
    const { filter } = replay.subscription
    const ofFilter = this.#byFilter.get(filter)!
    if (ofFilter.delete(replay) && ofFilter.size === 0) this.#byFilter.delete(filter)
    replay.close()
    this.#live.ended(replay)
    this.#hasEndedReplays = true
  }
}
