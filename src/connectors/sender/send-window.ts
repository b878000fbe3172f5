/**
 * The messages that a sender has taken from its queue and not yet settled. It forms the batches, and applies their results.
 *
 * Invariant: messages with the same ordering key are sent in queue order. The exceptions are the probes of `PoisonIsolation`, and messages
 * that are held by topic because they were `refused`.
 */
import { Backoff } from '../../../core/backoff.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { SendFailure, SendLimits, SendResult, SendVerdict } from '../../../core/ports/connectors.ts'
import type { Delivery } from '../../../core/ports/queues.ts'
import type { Random } from '../../../core/ports/random.ts'
import { queuedBytes } from '../../../core/publication.ts'
import { keyOf } from '../../queues/partition/key-order.ts'
import { HeldMessages, type Entry } from './held-messages.ts'
import { PoisonIsolation } from './poison-isolation.ts'
import { Refusals } from './refusals.ts'
import { SendLimit } from './send-limit.ts'

const BYTES_MAX = 16 * 1024 * 1024
/** Limit on `refused` and `unavailable` messages and those behind them. When it is reached, the sender reads no further in its queue. */
const HELD_BYTES_MAX = 64 * 1024 * 1024
/** Messages that the window takes without a connection, or for a destination with a lower in-flight limit. */
const CAPACITY_MIN = 1000
/** Limit on the messages behind suspects. It is low because every outage fills it, and probes need no other keys. */
const BEHIND_SUSPECTS_MAX = 8192
/** Bounds of the backoff for `refused` and `unavailable` messages. */
const HOLD_MS_MIN = 100
const HOLD_MS_MAX = 10_000
/** Once the destination has throttled for this long, a single message that is throttled may be the cause. */
const THROTTLED_MS_MAX = 30_000

export interface WindowPorts {
  readonly clock: Clock
  readonly random: Random
  /** Settles a message that must no longer be sent, and returns true for it. */
  readonly discards: (delivery: Delivery) => boolean
  /** Settles a message as delivered, or else as rejected. */
  readonly settle: (delivery: Delivery, rejection: SendFailure | undefined) => void
  /** Called for each message to be sent. False ends the batch. */
  readonly takeToken: () => boolean
}

export interface Batch {
  readonly entries: readonly Entry[]
  readonly sentAtMs: number
  /** The messages in flight when the batch was sent, including its own. */
  readonly load: number
  /** True for a suspect, a probe or a message of `tryOnce`. Nothing else is in flight with it. */
  readonly isIsolated: boolean
  /** Replaces the configured timeout, for a recheck (see `PoisonIsolation`). */
  readonly shortTimeoutMs: number | undefined
}

/** What the sender has to do after a batch's result. */
export interface Reaction {
  hasAccepted: boolean
  /** Set if a message of the batch has to be sent again because of this failure. */
  failure: SendFailure | undefined
  pause: 'none' | 'brief' | 'backoff'
  mustReconnect: boolean
}

export class SendWindow {
  readonly #ports: WindowPorts
  readonly #limit: SendLimit
  readonly #isolation: PoisonIsolation
  readonly #refusals = new Refusals()
  readonly #refused = new HeldMessages(({ topic }) => topic)
  readonly #unavailable = new HeldMessages(keyOf)
  readonly #holdBackoff: Backoff
  /** When `#refused` and `#unavailable` are sent again. */
  #releaseAtMs = Infinity
  /** True if a message was accepted since they were last released. */
  #hasAccepted = false
  /** In queue order. */
  #waiting: Entry[] = []
  /** Not a `Set`, whose old tables would make the garbage collector promote every message (see inflight-table.ts). */
  #inFlight: Batch[] = []
  inFlightCount = 0
  #isPipelined = false
  size = 0
  #bytes = 0
  #sequence = 0
  /** The message of `tryOnce`. It counts in `size` only while it is in flight. */
  #trial: { readonly entry: Entry; readonly resolve: (isAccepted: boolean) => void } | undefined
  /** True if the last batch was a trial, so that waiting messages go next. */
  #wasTrial = false

  constructor(ports: WindowPorts, timeoutMs: number) {
    this.#ports = ports
    this.#limit = new SendLimit(timeoutMs)
    this.#isolation = new PoisonIsolation(ports.clock, ports.random, entries => this.#requeue(entries))
    this.#holdBackoff = new Backoff(ports.clock, ports.random, HOLD_MS_MIN, HOLD_MS_MAX)
  }

  /** The messages that wait because they, or earlier messages of their key or topic, have failed. */
  get heldCount(): number {
    return this.size - this.#waiting.length - this.inFlightCount
  }

  /** The time until a held message is due; Infinity if there is none, or if it waits for something else than time. */
  get wakeInMs(): number {
    if (this.heldCount === 0) return Infinity
    const nowMs = this.#ports.clock.now()
    const atMs = Math.min(this.#releaseAtMs, this.#isolation.nextRetry()?.atMs ?? Infinity)
    return atMs > nowMs ? atMs - nowMs : this.inFlightCount > 0 ? Infinity : HOLD_MS_MIN
  }

  /**
   * True if the window should take another message, for a destination that allows `inflightMax` in flight. Messages beyond that would only
   * wait here until the garbage collector promotes them.
   */
  hasRoom(inflightMax = 0): boolean {
    const heldBytes = this.#refused.bytes + this.#unavailable.bytes
    if (this.#isolation.held.count >= BEHIND_SUSPECTS_MAX) return false
    if (heldBytes >= HELD_BYTES_MAX || this.#bytes - heldBytes >= BYTES_MAX) return false
    return this.#waiting.length + this.inFlightCount < Math.max(CAPACITY_MIN, inflightMax)
  }

  add(delivery: Delivery): void {
    const entry = this.#entryOf(delivery)
    this.size++
    this.#bytes += entry.bytes
    // Holding the message at once leaves room for messages of other keys, which may be far back in the queue.
    if (this.#waiting.length > 0 || !this.#capture(entry)) this.#waiting.push(entry)
  }

  /**
   * Sends a message from outside the queue alone, between two batches, and resolves to true if it is accepted. It is not retried, and never
   * becomes a suspect. Await the result before the next call.
   */
  tryOnce(delivery: Delivery): Promise<boolean> {
    return new Promise(resolve => (this.#trial = { entry: this.#entryOf(delivery), resolve }))
  }

  /** Removes the messages that `discards` applies to, except those in flight. */
  prune(): void {
    this.#waiting = this.#waiting.filter(entry => !this.#discards(entry))
    this.#refused.prune(this.#discards)
    this.#unavailable.prune(this.#discards)
    this.#isolation.prune(this.#discards, this.#inFlight[0]?.entries[0])
  }

  /** Returns the next batch, if the limits allow one. */
  nextBatch(limits: SendLimits): Batch | undefined {
    if (this.#inFlight.length >= limits.batchesMax || this.#inFlight[0]?.isIsolated === true) return undefined
    this.#isPipelined = limits.batchesMax > 1
    const nowMs = this.#ports.clock.now()
    // Until something is accepted, retries would only keep the messages behind them from being tried.
    if (nowMs >= this.#releaseAtMs && (this.#hasAccepted || this.#waiting.length === 0)) this.#releaseHeld()
    const retry = this.#isolation.nextRetry()
    const mayTry =
      retry === undefined && this.inFlightCount === 0 && (!this.#wasTrial || this.#waiting.length === 0)
    if (this.#trial !== undefined && mayTry && this.#ports.takeToken()) {
      this.size++
      return this.#start([this.#trial.entry], nowMs, true)
    }
    const due = retry !== undefined && retry.atMs <= nowMs ? retry : undefined
    if (due?.isFirst !== true) {
      const entries = this.#takeWaiting(limits)
      if (entries.length > 0) return this.#start(entries, nowMs, false)
    }
    if (retry === undefined || this.inFlightCount > 0) return undefined
    const probe = due?.isFirst === true ? undefined : this.#isolation.takeProbe()
    const entry = (probe ?? due)?.entry
    if (entry === undefined) return undefined
    if (this.#discards(entry)) {
      this.#isolation.remove(entry)
      return this.nextBatch(limits)
    }
    // A probe must not wait, so it may exceed the rate limit.
    if (!this.#ports.takeToken() && probe === undefined) return undefined
    const shortTimeoutMs = probe?.isRecheck === true ? this.#limit.shortTimeoutMs : undefined
    return this.#start([entry], nowMs, true, shortTimeoutMs)
  }

  /** Applies a batch's result: settles the accepted and the finally rejected messages, and keeps the rest for another attempt. */
  finish(batch: Batch, result: SendResult): Reaction {
    const { entries } = batch
    this.#inFlight = this.#inFlight.filter(other => other !== batch)
    this.inFlightCount -= entries.length
    const reaction: Reaction = { hasAccepted: false, failure: undefined, pause: 'none', mustReconnect: false }
    if (this.#wasTrial)
      return this.#finishTrial(isPerMessage(result) ? (result[0] as SendVerdict) : result, reaction)
    const isBisected = typeof result === 'object' && !isPerMessage(result) && result.outcome === 'reject'
    if (isBisected && entries.length > 1) {
      this.#split(entries, 2)
      return reaction
    }
    const failed: Entry[] = []
    for (let index = 0; index < entries.length; index++) {
      const entry = entries[index] as Entry
      const verdict = isPerMessage(result) ? (result[index] as SendVerdict) : result
      if (typeof verdict === 'string') {
        this.#deliver(entry, verdict)
        reaction.hasAccepted = true
      } else if (verdict.outcome === 'reject') this.#reject(entry, verdict)
      else if (!batch.isIsolated && (verdict.outcome === 'refused' || verdict.outcome === 'unavailable')) {
        if (this.#hold(entry, verdict) && failed.length === 0) reaction.failure = verdict
      } else {
        if (failed.length === 0 || verdict.outcome === 'suspect') reaction.failure = verdict
        failed.push(entry)
      }
    }
    const nowMs = this.#ports.clock.now()
    if (reaction.failure !== undefined && failed.length > 0)
      this.#fail(batch, failed, reaction.failure, reaction)
    else if (reaction.hasAccepted) this.#limit.accepted(batch.load, nowMs - batch.sentAtMs, nowMs)
    return reaction
  }

  /** Requeues all messages in flight, after the connection has closed. */
  rewind(): void {
    if (this.#wasTrial && this.inFlightCount > 0) this.#endTrial(false)
    else this.#requeue(this.#inFlight.flatMap(({ entries }) => entries))
    this.#inFlight = []
    this.inFlightCount = 0
  }

  /** Records a lost connection or a failed attempt to connect, after which the sender backs off. */
  noteDisconnect(wasConnected: boolean): void {
    if (wasConnected) this.#isolation.cancelProbe()
    else this.#isolation.unreachable()
  }

  #entryOf(delivery: Delivery): Entry {
    const bytes = queuedBytes(delivery.publication)
    return { delivery, sequence: this.#sequence++, bytes, batchMax: Infinity, wasHeld: false }
  }

  /** The failure of a trial concerns other messages only if the destination asks for a pause, or must be reopened. */
  #finishTrial(verdict: SendVerdict, reaction: Reaction): Reaction {
    this.#endTrial(typeof verdict === 'string')
    if (typeof verdict === 'string' || !['suspect', 'throttled'].includes(verdict.outcome)) return reaction
    return { ...reaction, failure: verdict, pause: 'brief', mustReconnect: verdict.outcome === 'suspect' }
  }

  #endTrial(isAccepted: boolean): void {
    this.size--
    this.#trial?.resolve(isAccepted)
    this.#trial = undefined
  }

  #takeWaiting(limits: SendLimits): Entry[] {
    const inflightMax = Math.min(limits.inflightMax, this.#limit.value, this.#isolation.allowance)
    let countMax = Math.min(inflightMax - this.inFlightCount, limits.batchMessagesMax)
    const entries: Entry[] = []
    let end = 0
    for (let bytes = 0; end < this.#waiting.length; end++) {
      const entry = this.#waiting[end] as Entry
      if (this.#capture(entry)) continue
      countMax = Math.min(countMax, entry.batchMax)
      if (entries.length >= countMax) break
      if (this.#discards(entry)) continue
      bytes += entry.bytes
      if ((entries.length > 0 && bytes > limits.batchBytesMax) || !this.#ports.takeToken()) break
      entries.push(entry)
    }
    this.#waiting.splice(0, end)
    return entries
  }

  #capture(entry: Entry): boolean {
    return (
      this.#isolation.held.capture(entry) || this.#unavailable.capture(entry) || this.#refused.capture(entry)
    )
  }

  #start(entries: readonly Entry[], sentAtMs: number, isIsolated: boolean, shortTimeoutMs?: number): Batch {
    this.inFlightCount += entries.length
    this.#wasTrial = entries[0] === this.#trial?.entry
    const batch = { entries, sentAtMs, load: this.inFlightCount, isIsolated, shortTimeoutMs }
    this.#inFlight.push(batch)
    return batch
  }

  #deliver(entry: Entry, verdict: 'accepted' | 'written'): void {
    this.#forget(entry)
    this.#ports.settle(entry.delivery, undefined)
    if (entry.wasHeld) this.#holdBackoff.reset()
    if (verdict === 'written') return this.#isolation.remove(entry)
    this.#hasAccepted = true
    this.#refusals.accepted(entry)
    if (this.#refused.count > 0) {
      this.#holdBackoff.reset()
      this.#releaseAtMs = Math.min(this.#releaseAtMs, this.#ports.clock.now() + HOLD_MS_MIN)
    }
    // The batches were split in vain, because the destination was at fault.
    if (this.#isolation.accepted(entry)) for (const other of this.#waiting) other.batchMax = Infinity
  }

  #reject(entry: Entry, failure: SendFailure): void {
    this.#forget(entry)
    this.#isolation.remove(entry)
    this.#ports.settle(entry.delivery, failure)
  }

  /** Holds a `refused` or `unavailable` message for a later attempt. Returns false if it is rejected instead. */
  #hold(entry: Entry, failure: SendFailure): boolean {
    entry.wasHeld = true
    if (failure.outcome === 'unavailable') this.#unavailable.hold(entry)
    else if (!this.#refusals.isFinal(entry)) this.#refused.hold(entry)
    else {
      this.#reject(entry, failure)
      return false
    }
    if (this.#releaseAtMs === Infinity) this.#releaseAtMs = this.#ports.clock.now() + this.#holdBackoff.next()
    return true
  }

  #releaseHeld(): void {
    this.#releaseAtMs = Infinity
    this.#hasAccepted = false
    this.#requeue([...this.#refused.releaseAll(), ...this.#unavailable.releaseAll()])
  }

  /** Handles the messages of a batch that failed without a verdict on their own content. */
  #fail(batch: Batch, failed: readonly Entry[], failure: SendFailure, reaction: Reaction): void {
    const { outcome, isTimeout = false } = failure
    const nowMs = this.#ports.clock.now()
    const alone = failed.length === 1 && this.inFlightCount === 0 ? failed[0] : undefined
    const throttledMs = this.#limit.throttledForMs(nowMs)
    const hasWaited = this.#limit.isTooLong(throttledMs)
    const isTooLarge = hasWaited && batch.load > 1 && (outcome === 'retry' || outcome === 'throttled')
    if (isTooLarge) this.#limit.reduceTo(batch.load / 2)
    let isAmbiguous = outcome !== 'retry' && outcome !== 'unavailable'
    if (outcome === 'throttled')
      isAmbiguous = alone !== undefined && (batch.isIsolated || throttledMs > THROTTLED_MS_MAX)
    // Some rate limiters answer 503, for example. Splitting every batch at once would send them one message per request.
    else if (
      alone === undefined &&
      this.#isolation.isUnstable &&
      !hasWaited &&
      !isTimeout &&
      !this.#isPipelined
    )
      isAmbiguous = false
    reaction.mustReconnect = outcome === 'suspect'
    if (isTimeout) this.#limit.timedOut(batch.load, nowMs - batch.sentAtMs)

    if (!isAmbiguous) {
      this.#requeue(failed)
      reaction.pause = isTooLarge ? 'brief' : 'backoff'
    } else if (alone === undefined) {
      this.#isolation.batchFailed()
      if (this.#isPipelined) this.#limit.reduceTo(1)
      this.#split(failed, this.#isPipelined ? 1 : isTimeout ? 8 : 4)
      if (this.#isPipelined || !this.#isolation.expectsPoison) reaction.pause = 'brief'
    } else {
      const isRecheck = batch.shortTimeoutMs !== undefined
      const attempt = { isTimeout, isRecheck, isClosing: reaction.mustReconnect, unsettledCount: this.size }
      const ruling = this.#isolation.failed(alone, attempt)
      if (ruling === 'poison') this.#reject(alone, failure)
      if (ruling === 'reopen') reaction.mustReconnect = true
    }
    if (reaction.pause !== 'none' || (failure.retryAfterMs ?? 0) > 0) this.#isolation.cancelProbe()
  }

  /** Requeues messages so that they are sent in at least `parts` batches. */
  #split(entries: readonly Entry[], parts: number): void {
    if (parts > 1) for (const entry of entries) entry.batchMax = Math.ceil(entries.length / parts)
    this.#requeue(entries)
  }

  readonly #discards = (entry: Entry): boolean => {
    if (!this.#ports.discards(entry.delivery)) return false
    this.#forget(entry)
    return true
  }

  #forget(entry: Entry): void {
    this.size--
    this.#bytes -= entry.bytes
  }

  /** Returns messages to `#waiting`, except suspects, which `#isolation` retries. */
  #requeue(entries: readonly Entry[]): void {
    const ordinary = entries.length === 1 && this.#isolation.isSuspect(entries[0] as Entry) ? [] : entries
    if (ordinary.length > 0)
      this.#waiting = [...ordinary, ...this.#waiting].sort((a, b) => a.sequence - b.sequence)
  }
}

export function isPerMessage(result: SendResult): result is readonly SendVerdict[] {
  return Array.isArray(result)
}
