/**
 * The messages that a sender has taken from its queue and not yet settled. It forms the batches, and isolates messages that make them fail.
 *
 * Invariant: waiting messages are in queue order, and leave in that order. The only exception is a probe: a message that is sent ahead of
 * one that keeps getting `suspect` results, to tell a poison message from a broken destination.
 */
import { SENDER_MESSAGES_MAX } from '../../core/connector-queue.ts'
import type { SendLimits, SendResult, SendVerdict } from '../../core/ports/connectors.ts'
import type { Delivery } from '../../core/ports/queues.ts'
import { queuedBytes } from '../../core/publication.ts'
import { keyOf } from '../queues/key-order.ts'

const BYTES_MAX = 16 * 1024 * 1024
/** Messages that the window takes without a connection, or for a destination with a lower in-flight limit. */
const CAPACITY_MIN = 1000
const INFLIGHT_MAX = SENDER_MESSAGES_MAX / 2
/** A message must get this many `suspect` results, sent alone, before another is sent ahead of it to probe the destination. */
const DISCONNECTS_BEFORE_PROBE = 3

export interface Entry {
  readonly delivery: Delivery
  readonly sequence: number
  readonly bytes: number
  /** Number of `suspect` results that this message got in batches marked `isAlone`. Each one ends the connection. */
  disconnects: number
}

export interface Batch {
  readonly entries: readonly Entry[]
  /** True if the batch was formed while `SendWindow`'s own in-flight limit was 1, so that no other message is in flight with it. */
  readonly isAlone: boolean
  readonly isProbe: boolean
}

export class SendWindow {
  #waiting: Entry[] = []
  /** Not a `Set`, whose old tables would make the garbage collector promote every message (see inflight-table.ts). */
  #inFlight: Batch[] = []
  #inFlightCount = 0
  #bytes = 0
  #sequence = 0
  /** Limit on messages in flight. It is set to half the size of a rejected batch, or to 1 on a `suspect` result, and grows on success. */
  #limit = INFLIGHT_MAX
  #isProbeDue = false
  /** The message that an accepted probe has overtaken. It is rejected if, sent alone, it gets another `suspect` result. */
  #overtaken: Entry | undefined

  get size(): number {
    return this.#waiting.length + this.#inFlightCount
  }

  get inFlightCount(): number {
    return this.#inFlightCount
  }

  /**
   * True if the window should take another message, for a destination that allows `inflightMax` in flight. Messages beyond that would only
   * wait here until the garbage collector promotes them. While one message is being isolated, they are taken as candidates for a probe.
   */
  hasRoom(inflightMax = 0): boolean {
    if (this.#bytes >= BYTES_MAX) return false
    return this.size < Math.max(CAPACITY_MIN, inflightMax) || this.#limit === 1
  }

  add(delivery: Delivery): void {
    const bytes = queuedBytes(delivery.publication)
    this.#bytes += bytes
    this.#waiting.push({ delivery, sequence: this.#sequence++, bytes, disconnects: 0 })
  }

  /** Removes the waiting messages for which `isObsolete` returns true. */
  prune(isObsolete: (delivery: Delivery) => boolean): void {
    this.#waiting = this.#waiting.filter(entry => !this.#discards(entry, isObsolete))
  }

  /** Returns the next batch, if the limits allow one. `takeToken` is called for each message, and ends the batch by returning false. */
  nextBatch(
    limits: SendLimits,
    isObsolete: (delivery: Delivery) => boolean,
    takeToken: () => boolean,
  ): Batch | undefined {
    if (this.#inFlight.length >= limits.batchesMax) return undefined
    const room = Math.min(limits.inflightMax, this.#limit) - this.#inFlightCount
    if (room > 0 && this.#isProbeDue) this.prune(isObsolete)
    const isProbe = this.#isProbeDue && this.#waiting.length > 1
    const entries: Entry[] = []
    const start = isProbe ? this.#probeIndex() : 0
    let end = start
    for (let bytes = 0; entries.length < Math.min(room, limits.batchMessagesMax); end++) {
      const entry = this.#waiting[end]
      if (entry === undefined) break
      if (this.#discards(entry, isObsolete)) continue
      bytes += entry.bytes
      if ((entries.length > 0 && bytes > limits.batchBytesMax) || !takeToken()) break
      entries.push(entry)
    }
    this.#waiting.splice(start, end - start)
    if (entries.length === 0) return undefined
    this.#isProbeDue = false
    const batch = { entries, isProbe, isAlone: this.#limit === 1 }
    this.#inFlight.push(batch)
    this.#inFlightCount += entries.length
    return batch
  }

  /** Applies a batch's result: calls `settle` for accepted or finally rejected messages, and requeues the rest. */
  finish(batch: Batch, result: SendResult, settle: (delivery: Delivery, verdict: SendVerdict) => void): void {
    const { entries } = batch
    this.#inFlight = this.#inFlight.filter(other => other !== batch)
    this.#inFlightCount -= entries.length
    const verdicts = isPerMessage(result) ? result : entries.map(() => result)
    if (!isPerMessage(result) && outcomeOf(result) === 'reject' && entries.length > 1) {
      this.#limit = Math.ceil(entries.length / 2)
      return this.#requeue(entries)
    }
    const unsettled = entries.filter((entry, index) => {
      const verdict = verdicts[index] as SendVerdict
      if (!this.#isFinal(entry, outcomeOf(verdict), batch)) return true
      this.#bytes -= entry.bytes
      settle(entry.delivery, verdict)
      return false
    })
    this.#requeue(unsettled)
  }

  /** Requeues all messages in flight, after the connection has closed. */
  rewind(): void {
    this.#requeue(this.#inFlight.flatMap(({ entries }) => entries))
    this.#inFlight = []
    this.#inFlightCount = 0
  }

  /** Called when the destination is unreachable, since an earlier accepted probe then no longer proves it healthy. */
  forgetProbe(): void {
    this.#overtaken = undefined
  }

  #isFinal(entry: Entry, outcome: ReturnType<typeof outcomeOf>, { isAlone, isProbe }: Batch): boolean {
    if (outcome === 'accepted' && isProbe) this.#overtaken = this.#waiting[0]
    else if (outcome === 'accepted') this.#limit = Math.min(INFLIGHT_MAX, this.#limit + 1)
    if (outcome !== 'suspect') return outcome !== 'retry'
    this.#limit = 1
    if (!isAlone) return false
    if (entry === this.#overtaken) return true
    this.#isProbeDue = ++entry.disconnects >= DISCONNECTS_BEFORE_PROBE && !isProbe
    return false
  }

  /** Picks the waiting message to send as a probe: fewest disconnects, with a penalty for overtaking one with the same ordering key. */
  #probeIndex(): number {
    const keys = new Set<string>()
    const costs = this.#waiting.map(({ delivery, disconnects }, index) => {
      const key = keyOf(delivery.publication)
      const overtakes = keys.has(key)
      keys.add(key)
      return index === 0 ? Infinity : disconnects + (overtakes ? DISCONNECTS_BEFORE_PROBE : 0)
    })
    return costs.indexOf(Math.min(...costs))
  }

  #discards(entry: Entry, isObsolete: (delivery: Delivery) => boolean): boolean {
    if (!isObsolete(entry.delivery)) return false
    this.#bytes -= entry.bytes
    return true
  }

  #requeue(entries: readonly Entry[]): void {
    if (entries.length > 0)
      this.#waiting = [...entries, ...this.#waiting].sort((a, b) => a.sequence - b.sequence)
  }
}

export function isPerMessage(result: SendResult): result is readonly SendVerdict[] {
  return Array.isArray(result)
}

function outcomeOf(verdict: SendVerdict): 'accepted' | 'retry' | 'reject' | 'suspect' {
  return verdict === 'accepted' ? verdict : verdict.outcome
}
