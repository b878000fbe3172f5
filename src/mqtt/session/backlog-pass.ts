/**
 * One pass over a group's messages in a session's queue, from the oldest on, in pages. `SharedBacklogs` moves the messages of each page or
 * leaves them behind.
 *
 * Invariant: pages follow the order of the queue, whether their messages are in memory or on disk only.
 */
import type { SharedTarget } from '../../../core/ports/routing.ts'
import { queuedBytes } from '../../../core/publication.ts'
import type { SharedSpan } from '../../../core/shared-spans.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { QueuedMessage } from './delivery-queue.ts'
import type { Session } from './session.ts'
import { groupKey, isShared, type SharedMessage } from './shared-messages.ts'

const PAGE_BYTES_MAX = 1024 * 1024
/** A page fills at most this part of a session's queue, so that it fits into one that is half full. */
const PAGE_QUEUE_FRACTION = 1 / 4
/** A pass lasts at least this long for each disk-only message that it leaves behind, so that repeated passes take little CPU time. */
const MS_PER_MESSAGE_LEFT = 0.5
const SKIPPED_KEYS_MAX = 65_536

/** The waiting messages of a session that may move. */
export interface Backlog {
  readonly session: Session
  /** Messages from this position on are too new. */
  readonly end: number
  /** True if the QoS 1 messages that were in flight may move too. */
  readonly includesSent: boolean
}

type Group = Pick<SharedSpan, 'target' | 'topic'>
type PassServices = Pick<MqttServices, 'router' | 'clock' | 'options' | 'journal'>

/** Returns the groups of which the backlog may have messages, by `groupKey`. */
export function groupsIn(backlog: Backlog): Map<string, Group> {
  const { queue } = backlog.session
  const groups = new Map<string, Group>()
  let previous: SharedTarget | undefined
  for (const message of queue.waitingBetween(0, backlog.end)) {
    if (!isShared(message) || !isMovable(message, backlog) || isFor(message, previous)) continue
    previous = message.target
    groups.set(groupKey(previous), { target: previous, topic: message.publication.topic })
  }
  for (const span of queue.sharedSpans())
    if (span.start < backlog.end) groups.set(groupKey(span.target), span)
  return groups
}

export class BacklogPass implements Backlog {
  readonly session: Session
  readonly target: SharedTarget
  readonly includesSent: boolean
  end: number
  /**
   * Set during the first round, which skips the keys of members without space, so that they delay no other key. A second round waits for
   * them.
   */
  skippedKeys: Set<number> | undefined = new Set()
  readonly #topic: string
  readonly #services: PassServices
  /** Messages below this position have moved or were left behind. */
  #start = 0
  /** Until this time, `extend` continues the pass. */
  #lastsUntilMs: number
  /** The group's `MovePlanner.membership` at the latest page. */
  #membership: string | undefined

  constructor({ session, end, includesSent }: Backlog, { target, topic }: Group, services: PassServices) {
    this.session = session
    this.end = end
    this.includesSent = includesSent
    this.target = target
    this.#topic = topic
    this.#services = services
    this.#lastsUntilMs = services.clock.now()
  }

  /** Adds the backlog's newer messages. Returns false if a new pass should look at those that were left behind instead. */
  extend({ end, includesSent }: Backlog): boolean {
    if (includesSent !== this.includesSent || this.#services.clock.now() >= this.#lastsUntilMs) return false
    this.end = end
    return true
  }

  /** Resolves with up to `size` messages, or with none if the part that was read has none. Undefined if nothing more can move now. */
  async nextPage(size: number): Promise<readonly SharedMessage[] | undefined> {
    const { session, target } = this
    const membership = this.#services.router.moves.membership(session, target, this.#topic)
    if (membership === undefined) return undefined
    // A key that has changed its member must move from its oldest message on.
    if (membership !== this.#membership) this.#beginRound(new Set())
    this.#membership = membership
    if ((this.skippedKeys?.size ?? 0) >= SKIPPED_KEYS_MAX) this.#beginRound(undefined)
    const stored = Math.min(this.end, session.queue.firstStoredOf(target, this.#start))
    const page = this.#pageOf(session.queue.waitingBetween(this.#start, stored), size)
    if (page.length > 0) return page
    if (stored < this.end) return this.#read(stored, size)
    if ((this.skippedKeys?.size ?? 0) === 0) return undefined
    this.#beginRound(undefined)
    return []
  }

  /** Removes and returns those of the page's `chosen` messages that may still move. The next page begins at the position `start`. */
  take(chosen: readonly SharedMessage[], start: number): readonly SharedMessage[] {
    const { queue } = this.session
    for (const message of chosen) if (queue.isStored(message.position)) queue.load(message)
    const positions = new Set(chosen.map(({ position }) => position))
    // The session may have sent some of the messages while the plan was made.
    const isTaken = (message: QueuedMessage): boolean =>
      positions.has(message.position) && isMovable(message, this)
    const taken = queue.takeWhere(isTaken, (chosen.at(-1)?.position ?? -1) + 1)
    this.#advanceTo(start)
    return taken.filter(message => isShared(message))
  }

  #beginRound(skippedKeys: Set<number> | undefined): void {
    this.#start = 0
    this.#lastsUntilMs = this.#services.clock.now()
    this.skippedKeys = skippedKeys
  }

  #advanceTo(start: number): void {
    const { queue } = this.session
    const from = queue.firstStoredOf(this.target, this.#start)
    for (let left = from; left < start; left = queue.firstStoredFrom(left + 1))
      this.#lastsUntilMs += MS_PER_MESSAGE_LEFT
    this.#start = start
  }

  /** A failed read ends the pass. The session reports the failure when its client needs the messages. */
  async #read(from: number, size: number): Promise<readonly SharedMessage[] | undefined> {
    const { session } = this
    const entries = await this.#services.journal
      .readQueue(session.clientId, from, size)
      .catch(() => undefined)
    const last = entries?.at(-1)
    if (entries === undefined || last === undefined || session.isEnded) return undefined
    const { queue } = session
    // The page ends before a message that is in memory, which may have been loaded during the read.
    const end = Math.min(this.end, last.position + 1, queue.waitingFrom(from, 1)[0]?.position ?? Infinity)
    const stored = entries
      .filter(isShared)
      .filter(({ position }) => position < end && queue.isStored(position))
      .map(entry => ({ ...entry, duplicate: queue.mayBeSent(entry.position), storeSequence: 0 }))
    const page = this.#pageOf(stored, size)
    if (page.length === 0) this.#advanceTo(end)
    return page
  }

  #pageOf(messages: Iterable<QueuedMessage>, size: number): SharedMessage[] {
    const { queueMessagesMax, queueBytesMax } = this.#services.options
    const countMax = Math.min(size, queueMessagesMax * PAGE_QUEUE_FRACTION)
    let bytesLeft = Math.min(PAGE_BYTES_MAX, queueBytesMax * PAGE_QUEUE_FRACTION)
    const page: SharedMessage[] = []
    for (const message of messages) {
      if (!isShared(message) || !isMovable(message, this) || !isFor(message, this.target)) continue
      bytesLeft -= queuedBytes(message.publication)
      if (page.length > 0 && (page.length >= countMax || bytesLeft < 0)) break
      page.push(message)
    }
    return page
  }
}

/** A QoS 2 message that may have been sent never moves [MQTT-4.8.2-5]. */
function isMovable({ qos, duplicate }: QueuedMessage, { session, includesSent }: Backlog): boolean {
  return !duplicate || (qos < 2 && includesSent && !session.isConnected)
}

function isFor({ target }: SharedMessage, other: SharedTarget | undefined): boolean {
  return target.group === other?.group && target.filter === other.filter
}
