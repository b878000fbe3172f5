/**
 * Backpressure for sessions that have reached their queue limit.
 *
 * A full session with a connected client may exceed its limit for a while, and its publishers are held: their acknowledgement is delayed,
 * and processing stops at their next QoS ≥ 1 PUBLISH, except for acknowledgements (read-ahead.ts).
 * A session can hold publishers for `BACKPRESSURE_TIMEOUT_MS` in total; catching up resets
 * that time. It drops messages instead if that time is used up, if it would exceed its limit by more than `limits.sessionExcessMessagesMax`
 * or `sessionExcessBytesMax`, if its client is offline or has acknowledged nothing for that long, or if it stores a durable queue.
 * A durable queue holds its publishers only at its share of the disk (`pauseFor`).
 * Invariant: each hold on a publisher is released exactly once.
 */
import type { ClientEvents } from '../../../core/ports/operator/client-events.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  BackPressure,
  HeldPublisher,
  HoldFilters,
  LocalSubscription,
} from '../../../core/ports/routing.ts'
import { limits } from '../../../core/limits.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { IN_PROCESS_REMOTE } from '../../../core/in-process.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { AttachedConnection, SessionClient } from './session-client.ts'
import { reason } from '../reason-codes.ts'
import { loggedName } from '../client-warning.ts'

/** Total time for which one slow subscriber may pause publishers. It starts afresh once the subscriber has caught up. */
export const BACKPRESSURE_TIMEOUT_MS = 10_000

const TOO_SLOW =
  'the client reads too slowly, and its queue is full; a persistent session would keep the messages on disk'

/** Total length of the filters of one hold. They are sent to the publisher's node with each held message. */
const HOLD_FILTERS_LENGTH_MAX = 1024
const HOLD_FILTER_LEVELS_MAX = 8

/** The part of a session that backpressure needs. */
export interface Subscriber {
  readonly clientId: ClientId
  readonly backlogName: string
  readonly client: Pick<SessionClient, 'connection'> | undefined
  readonly queuedCount: number
  readonly subscriptions: Iterable<readonly [string, LocalSubscription]> & { readonly addedAtMs: number }
  /** False for a durable queue, whose consumers may be offline for days. */
  readonly isClient: boolean
  /** True if the queue is far enough below its limits for held publishers to resume. */
  readonly hasRoom: boolean
  /** True if no message is waiting; some may be in flight. */
  readonly isCaughtUp: boolean
}

interface Backlog {
  readonly subscriber: Subscriber
  /** Remaining time for which publishers may be held. */
  leftMs: number
  /** Runs while publishers are held, which began at `sinceMs`. */
  timer: Timer | undefined
  sinceMs: number
  held: { readonly publisher: HeldPublisher; readonly filters: HoldFilters }[]
  /** Caches `filtersOf`, because a client may have thousands of subscriptions. */
  cached?: { readonly filters: HoldFilters; readonly addedAtMs: number }
  dropped: number
  /** The connection that `disconnect` is about to close. */
  disconnecting?: AttachedConnection
}

interface SlowSubscribersComponents extends ClockAndLogger {
  readonly events?: ClientEvents | undefined
}

export class SlowSubscribers implements BackPressure {
  /** Times that a publisher was held for a subscriber. */
  heldTotal = 0
  readonly #components: SlowSubscribersComponents
  /** Sessions that have reached their limit, dropped a message or been passed to `timeOut`, and have not caught up since. */
  readonly #backlogs = new Map<Subscriber, Backlog>()
  /** The backlogs of the sessions that `mayExceed` has let exceed their limit in this event loop turn, since the last `hold`. */
  #reached: Backlog[] = []
  readonly #others: ThrottledLog
  #namedCount = 0
  #namedSinceMs = -Infinity

  constructor(components: SlowSubscribersComponents) {
    this.#components = components
    this.#others = new ThrottledLog(components.clock, (clientId, count) => {
      components.logger.warn(
        'more sessions are full and dropping messages; per-session warnings are rate-limited',
        {
          event: 'session.more-full',
          clientId,
          count,
        },
      )
    })
  }

  get isDue(): boolean {
    return this.#reached.length > 0
  }

  /**
   * Holds the publisher for the full sessions that its message just reached. `own`, the publisher's session, is
   * skipped: a client may wait for its own acknowledgement before it acknowledges the deliveries that would drain its queue.
   */
  hold(publisher: HeldPublisher, own?: Subscriber): void {
    const reached = this.#reached.filter(({ subscriber, timer }) => subscriber !== own && timer !== undefined)
    this.#reached = []
    const lists = reached.map(filtersOf)
    const filters = lists.some(list => list.length === 0) ? [] : cover(lists.flat())
    for (const backlog of reached) {
      this.heldTotal++
      backlog.held.push({ publisher, filters })
      publisher.hold(filters)
    }
  }

  /**
   * Called when a message reaches a full session. Returns true if the session accepts it and the publisher is to be
   * held.
   */
  mayExceed(subscriber: Subscriber): boolean {
    if (subscriber.client === undefined || !subscriber.isClient) return false
    const backlog = this.#backlogOf(subscriber)
    this.timeOutIfStopped(subscriber)
    if (backlog.leftMs <= 0) return false
    this.#holdNext(backlog)
    return true
  }

  /** Holds the publisher of the message that has just reached a durable queue at its share. `forget` ends the pause. */
  pauseFor(queue: Subscriber): void {
    const backlog = this.#backlogOf(queue)
    if (backlog.timer === undefined) backlog.leftMs = BACKPRESSURE_TIMEOUT_MS
    this.#holdNext(backlog)
  }

  /**
   * Disconnects a subscriber at the end of this turn, because its will must not be published in the middle of a delivery. Returns false for
   * an embedding program's subscription, which cannot reconnect.
   */
  disconnect(subscriber: Subscriber): boolean {
    const connection = subscriber.client?.connection
    if (connection === undefined || connection.remote === IN_PROCESS_REMOTE) return false
    const backlog = this.#backlogOf(subscriber)
    if (backlog.disconnecting === connection) return true
    backlog.disconnecting = connection
    this.#components.clock.defer(() => connection.disconnect?.(reason.quotaExceeded, TOO_SLOW))
    return true
  }

  #holdNext(backlog: Backlog): void {
    const { clock } = this.#components
    if (backlog.timer === undefined) {
      backlog.sinceMs = clock.now()
      backlog.timer = clock.schedule(backlog.leftMs, () => this.#releasePublishers(backlog, 0))
      backlog.subscriber.client?.connection.onBackpressureChanged?.()
    }
    // Reset after this turn. Otherwise a message without a publisher, such as a will, could get a publisher held in a later turn.
    if (this.#reached.length === 0) clock.defer(() => (this.#reached = []))
    this.#reached.push(backlog)
  }

  /** True while publishers that reach this session are held. */
  isHolding(subscriber: Subscriber): boolean {
    return this.#backlogs.get(subscriber)?.timer !== undefined
  }

  /** Counts a dropped message. Only the first drop since the session last caught up is logged. */
  dropped(subscriber: Subscriber): void {
    const backlog = this.#backlogOf(subscriber)
    if (backlog.dropped++ > 0) return
    const { client, queuedCount: queued } = subscriber
    this.#components.events?.record({
      kind: 'dropping',
      clientId: subscriber.clientId,
      detail: `${queued} messages are queued; messages are dropped until the client catches up`,
    })
    const clientId = loggedName(subscriber.clientId)
    const nowMs = this.#components.clock.now()
    if (nowMs - this.#namedSinceMs >= 60_000) {
      this.#namedSinceMs = nowMs
      this.#namedCount = 0
    }
    if (++this.#namedCount > limits.fullSessionsNamedPerMinuteMax) {
      this.#others.note(subscriber.clientId)
      return
    }
    const { logger } = this.#components
    if (!subscriber.isClient) {
      logger.warn(
        `${subscriber.backlogName} is full: dropping its oldest messages; unless it is a stream log, consume them, or raise or remove its maxBytes`,
        { event: 'queue.trimming', queued },
      )
      return
    }
    if (client === undefined) {
      logger.warn(
        'the session of an offline client is full: dropping messages until it catches up; reconnect the client, delete its session, free up disk space, or raise queues.sessionBytesMax if it is set',
        { event: 'session.full', clientId, queued },
      )
      return
    }
    const { remote, username } = client.connection
    logger.warn(
      'a subscriber is too slow: backpressure on its publishers has timed out, and its messages are dropped until it catches up; narrow its subscriptions, use a shared subscription with several clients, free up disk space, or raise queues.sessionBytesMax if it is set',
      {
        event: 'client.too-slow',
        clientId,
        ...(username !== undefined && { username: loggedName(username) }),
        remote,
        queued,
      },
    )
  }

  /** Called when a session's queue may have shrunk. Cheap while no session is full. */
  onQueueShrunk(subscriber: Subscriber): void {
    if (this.#backlogs.size === 0) return
    const backlog = this.#backlogs.get(subscriber)
    // With a wide window, the messages in flight alone can fill the queue.
    if (backlog === undefined || !subscriber.hasRoom) return
    if (subscriber.isCaughtUp) this.forget(subscriber)
    else this.#pause(backlog)
  }

  /** Releases the held publishers when the subscriber disconnects. */
  detached(subscriber: Subscriber): void {
    const backlog = this.#backlogs.get(subscriber)
    if (backlog !== undefined) this.#pause(backlog)
  }

  /** Ends a subscriber's backpressure early, as if it had timed out. */
  timeOut(subscriber: Subscriber): void {
    this.#releasePublishers(this.#backlogOf(subscriber), 0)
  }

  /** Ends the backpressure of a session that has reached its limit, if its client has acknowledged nothing for the whole timeout. */
  timeOutIfStopped(subscriber: Subscriber): void {
    const hasStopped = (subscriber.client?.connection.unresponsiveMs ?? 0) > BACKPRESSURE_TIMEOUT_MS
    if (hasStopped && this.#backlogs.has(subscriber)) this.timeOut(subscriber)
  }

  /** Releases the held publishers and resets the time budget, when the session has ended or caught up. */
  forget(subscriber: Subscriber): void {
    this.detached(subscriber)
    const { dropped = 0 } = this.#backlogs.get(subscriber) ?? {}
    this.#backlogs.delete(subscriber)
    if (dropped === 0) return
    const detail = `${dropped} messages were dropped before the client caught up or its session ended`
    this.#components.events?.record({ kind: 'dropped', clientId: subscriber.clientId, detail })
  }

  #backlogOf(subscriber: Subscriber): Backlog {
    const known = this.#backlogs.get(subscriber)
    if (known !== undefined) return known
    const backlog: Backlog = {
      subscriber,
      leftMs: BACKPRESSURE_TIMEOUT_MS,
      timer: undefined,
      sinceMs: 0,
      held: [],
      dropped: 0,
    }
    this.#backlogs.set(subscriber, backlog)
    return backlog
  }

  #pause(backlog: Backlog): void {
    if (backlog.timer === undefined) return
    this.#releasePublishers(backlog, backlog.leftMs - (this.#components.clock.now() - backlog.sinceMs))
  }

  #releasePublishers(backlog: Backlog, leftMs: number): void {
    backlog.timer?.cancel()
    backlog.timer = undefined
    backlog.leftMs = leftMs
    const { held } = backlog
    backlog.held = []
    for (const { publisher, filters } of held) publisher.releaseHold(filters)
  }
}

function filtersOf(backlog: Backlog): HoldFilters {
  const { subscriptions } = backlog.subscriber
  const { addedAtMs } = subscriptions
  if (backlog.cached?.addedAtMs !== addedAtMs)
    backlog.cached = { filters: cover(Array.from(subscriptions, ([, { filter }]) => filter)), addedAtMs }
  return backlog.cached.filters
}

/** Returns the distinct filters. While they are too long in total, their last levels are replaced by `#`. */
function cover(filters: readonly string[]): HoldFilters {
  let covering = [...new Set(filters)]
  for (let depth = HOLD_FILTER_LEVELS_MAX; covering.join().length > HOLD_FILTERS_LENGTH_MAX; depth--) {
    if (depth === 0) return []
    covering = [...new Set(covering.map(filter => cutTo(depth, filter)))]
  }
  return covering
}

function cutTo(depth: number, filter: string): string {
  const levels = filter.split('/', depth + 1)
  return levels.length > depth ? levels.with(depth, '#').join('/') : filter
}
