/**
 * Finds out whether a message that subscribers have received was replaced by a write of which this member has no record (PROTOCOL 10.13).
 *
 * Invariant: a doubt is resolved only after all members have flushed their forwards, so that the result neither overtakes nor duplicates one.
 */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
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
    const doubt = this.#doubts.size > 0 ? this.#doubts.get(write.topic) : undefined
    if (doubt === undefined) return
    if (isTombstone(write) || compareStamps(write.stamp, doubt.message.stamp) > 0)
      doubt.sessions.delete(session)
    else doubt.sessions.add(session)
  }

  #schedule(): void {
    if (this.#doubts.size > 0)
      this.#timer ??= this.#services.clock.schedule(CHECK_INTERVAL_MS, () => this.#check())
  }

  /** Until anti-entropy has finished, the topic's message may still arrive. */
  #check(): void {
    const { clock, forwarder } = this.#services
    const agreedAtMs = clock.now() - (this.#retained.sharing?.agreedAgoMs ?? Infinity)
    const due = [...this.#doubts.values()].filter(({ sinceMs }) => sinceMs < agreedAtMs)
    const end = (offline: readonly unknown[]): void => {
      if (offline.length > 0) return
      for (const doubt of due) this.#resolve(doubt)
      this.#timer = undefined
      this.#schedule()
    }
    if (due.length === 0) end([])
    else forwarder.whenFlushed(end)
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
