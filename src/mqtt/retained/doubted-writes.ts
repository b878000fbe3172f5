/**
 * Finds out whether a write that subscribers have received was replaced by one of which this member has no record (PROTOCOL 10.13).
 *
 * Invariant: a doubt is resolved only after all members have flushed their forwards, so that the result neither overtakes nor duplicates
 * one.
 */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { covers } from '../../../core/retained/retained-coverage.ts'
import {
  compareStamps,
  isErasure,
  isTombstone,
  tombstoneOf,
  withoutPayload,
} from '../../../core/retained/retained-entry.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Recipient } from './repeat-port.ts'
import type { RetainedMessages } from './retained-messages.ts'

const CHECK_INTERVAL_MS = 1000
/** A reader may not know of a write that has replaced one of this age: it keeps recent versions only, and none across a restart. */
const OLD_MS = 10_000
/** How long a node that is alone waits for a peer that may have the message. The peers may be permanently lost. */
const PEER_WAIT_MS = 600_000
const TOPICS_MAX = 16_384

type DoubtServices = Pick<MqttServices, 'clock' | 'timeline' | 'forwarder'>
type OnReplaced = (write: RetainedEntry, sessions: Iterable<Recipient>) => void

interface Doubt {
  readonly message: RetainedEntry
  readonly sessions: Set<Recipient>
  readonly sinceMs: number
}

export class DoubtedWrites {
  readonly #retained: RetainedMessages
  readonly #services: DoubtServices
  readonly #onReplaced: OnReplaced
  readonly #doubts = new Map<string, Doubt>()
  /** Set from the scheduling of a check until it has ended. */
  #timer: Timer | undefined

  /** `onReplaced` gets the newer write, and the sessions that lack it. */
  constructor(retained: RetainedMessages, services: DoubtServices, onReplaced: OnReplaced) {
    this.#retained = retained
    this.#services = services
    this.#onReplaced = onReplaced
  }

  stop(): void {
    this.#timer?.cancel()
    this.#doubts.clear()
  }

  add(message: RetainedEntry, recipients: readonly Recipient[]): void {
    const known = this.#doubts.get(message.topic)
    const sessions = known?.sessions ?? new Set()
    for (const session of recipients) sessions.add(session)
    if (known !== undefined && compareStamps(message.stamp, known.message.stamp) <= 0) return
    const sinceMs = this.#services.clock.now()
    this.#doubts.set(message.topic, {
      message: { ...withoutPayload(message), properties: undefined },
      sessions,
      sinceMs,
    })
    evictOldest(this.#doubts, TOPICS_MAX)
    this.#schedule()
  }

  /** Call when a session has been given a write that seems to be current. */
  delivered(session: Recipient, write: RetainedEntry): void {
    const { sharing, hybridClock } = this.#retained
    if (
      sharing?.view !== undefined &&
      write.isRepeat !== true &&
      hybridClock.ageMs(write.stamp.time) > OLD_MS
    )
      return this.add(write, [session])
    const doubt = this.#doubts.size > 0 ? this.#doubts.get(write.topic) : undefined
    if (doubt === undefined) return
    if (isTombstone(write) || compareStamps(write.stamp, doubt.message.stamp) > 0)
      doubt.sessions.delete(session)
    else doubt.sessions.add(session)
  }

  /** Like `delivered`, for a write that has waited. A queue can outlast the tombstone of a deletion that it does not contain. */
  sentFromQueue(session: Recipient, write: RetainedEntry): void {
    if (this.#retained.sharing?.view !== undefined) return
    if (!isTombstone(write) && this.#retained.mayBeDeleted(write)) this.add(write, [session])
    else this.delivered(session, write)
  }

  #schedule(): void {
    if (this.#doubts.size > 0)
      this.#timer ??= this.#services.clock.schedule(CHECK_INTERVAL_MS, () => this.#check())
  }

  /** Until anti-entropy has finished, the topic's message may still arrive. A reader waits only for the difference between clocks. */
  #check(): void {
    const { clock, forwarder } = this.#services
    const { sharing, coverage, tombstones } = this.#retained
    const waitMs = sharing?.view === undefined ? (sharing?.agreedAgoMs ?? Infinity) : CHECK_INTERVAL_MS
    // A failed node can return with a message that this one has missed, although it is no longer a member after its failover.
    const periods =
      sharing?.view === undefined && this.#retained.isAlone() ? coverage.current().periods : undefined
    const due = [...this.#doubts.values()].filter(({ message, sinceMs }) => {
      const needsPeer =
        periods !== undefined &&
        !covers(periods, wallMsOf(message.stamp.time)) &&
        !tombstones.wasDeleted(message)
      return sinceMs < clock.now() - waitMs - (needsPeer ? PEER_WAIT_MS : 0)
    })
    const end = (offline: readonly unknown[]): void => {
      if (offline.length > 0) return
      for (const doubt of due)
        if (sharing?.view === undefined) this.#resolve(doubt)
        else void this.#askSource(doubt)
      this.#timer = undefined
      this.#schedule()
    }
    if (due.length === 0) end([])
    else forwarder.whenFlushed(end)
  }

  async #askSource(doubt: Doubt): Promise<void> {
    const { topic, stamp } = doubt.message
    const found = await this.#retained.sharing?.findElsewhere(topic)
    if (this.#doubts.get(topic) !== doubt) return
    this.#doubts.delete(topic)
    if (found === undefined || compareStamps(found.stamp, stamp) <= 0) return
    // The flush does not cover the forward of a later write.
    const isFlushed =
      this.#retained.hybridClock.ageMs(found.stamp.time) > this.#services.clock.now() - doubt.sinceMs
    if (isFlushed) this.#onReplaced(found, doubt.sessions)
  }

  #resolve(doubt: Doubt): void {
    const { topic, stamp, expiresAtMs = Infinity } = doubt.message
    if (this.#doubts.get(topic) !== doubt) return
    this.#doubts.delete(topic)
    // The stamp of a forgotten deletion is unknown. This one supersedes only the doubted message.
    const write: RetainedEntry = this.#retained.entryOf(topic) ?? {
      ...tombstoneOf(doubt.message),
      qos: 1,
      stamp: { ...stamp, origin: stamp.origin + 1 },
    }
    const isDeletion = isTombstone(write) && !isErasure(write) && write.isExpiry !== true
    if (!isDeletion || expiresAtMs <= this.#services.timeline.now()) return
    // At QoS 0, readers do not rely on a forward.
    this.#retained.sharing?.storedUnrouted({ ...tombstoneOf(write), qos: 0 })
    this.#onReplaced(write, doubt.sessions)
  }
}
