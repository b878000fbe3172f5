/**
 * Empties a reader's own store, which holds the messages published on it and what remains of its former index.
 *
 * Invariant: an entry is deleted only after the source has committed it or a newer one. A large payload also waits for its holders.
 */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { isAbsent, payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import { storeOutcome } from '../../wire/retained-frame-codec.ts'
import { encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { FRAME_BYTES, type FrameOf, type SharingContext } from './sharing-context.ts'

/** The pause between two rounds over the store. */
const ROUND_INTERVAL_MS = 2000
/** Index positions that one request covers. */
const STEPS_MAX = 1000
/** A younger message stays, because the source may hold its only other copy, or may just have been backed up without it. */
const AGE_MS_MIN = 10_000

interface Round {
  readonly link: RetainedLink
  readonly entries: Iterator<RetainedEntry | undefined>
  isAtEnd: boolean
  /** The entries in the outstanding request, and those that it leaves out because the source has them. */
  pending?:
    { readonly request: number; readonly sent: RetainedEntry[]; readonly known: RetainedEntry[] } | undefined
}

export class Handover {
  /** True once a source has every entry with which this process started. */
  hasCompletedRound = false
  readonly #context: SharingContext
  readonly #onDeleted: (entry: RetainedEntry) => void
  #round: Round | undefined
  #lastRequest = 0
  #nextRoundMs = -Infinity
  #agreed: { readonly link: RetainedLink; readonly untilMs: number } | undefined

  constructor(context: SharingContext, onDeleted: (entry: RetainedEntry) => void) {
    this.#onDeleted = onDeleted
    this.#context = context
  }

  /** Notes that the member has all entries stamped before `untilMs`, so that the next round need not send them. */
  agreed(link: RetainedLink, untilMs: number): void {
    this.#agreed = { link, untilMs }
    this.hasCompletedRound = true
  }

  /** Begins or continues a round if one is due. Without a source, it ends the current one. */
  update(link: RetainedLink | undefined): void {
    const { replica, clock } = this.#context
    if (this.#round?.link !== link) this.#round = undefined
    if (replica.entryCount === 0) this.hasCompletedRound = true
    else if (link !== undefined && clock.now() >= this.#nextRoundMs)
      this.#round ??= { link, entries: replica.entries(), isAtEnd: false }
    if (this.#round !== undefined && this.#round.pending === undefined) this.#sendNext(this.#round)
  }

  /** Returns false if the frame is invalid. */
  onStored(link: RetainedLink, { request, outcomes }: FrameOf<'stored'>): boolean {
    const round = this.#round
    if (round?.link !== link || round.pending?.request !== request) return true
    const { sent, known } = round.pending
    if (outcomes.length !== sent.length) return false
    round.pending = undefined
    for (const entry of known) this.#settle(entry, storeOutcome.stored)
    for (const [index, entry] of sent.entries()) this.#settle(entry, outcomes[index])
    if (!round.isAtEnd) {
      this.#sendNext(round)
      return true
    }
    this.#round = this.#agreed = undefined
    this.#nextRoundMs = this.#context.clock.now() + ROUND_INTERVAL_MS
    this.hasCompletedRound = true
    return true
  }

  #sendNext(round: Round): void {
    const { replica, placement, journal } = this.#context
    if (journal.isBacklogged) return
    const [sent, known]: [RetainedEntry[], RetainedEntry[]] = [[], []]
    const request = ++this.#lastRequest
    round.pending = { request, sent, known }
    const knownUntilMs = this.#agreed?.link === round.link ? this.#agreed.untilMs : 0
    let pendingReads = 1
    const take = (whole?: RetainedEntry): void => {
      if (whole !== undefined) sent.push(whole)
      if (--pendingReads > 0) return
      round.link.send({
        type: 'store',
        request,
        entries: sent.map(entry => encodeEntry(this.#context, entry)),
      })
    }
    for (let steps = 0, byteCount = 0; steps < STEPS_MAX && byteCount < FRAME_BYTES; steps++) {
      const step = round.entries.next()
      round.isAtEnd = step.done === true
      if (step.done === true) break
      const entry = step.value
      // After a restart, this store may be the only one with a young message.
      if (entry === undefined || (this.hasCompletedRound && this.#isYoung(entry))) continue
      if (wallMsOf(entry.stamp.time) < knownUntilMs) {
        known.push(entry)
        continue
      }
      const isLarge = placement.isLarge(entry)
      byteCount +=
        entry.topic.length + (entry.properties?.length ?? 0) + (isLarge ? 0 : payloadBytesOf(entry))
      pendingReads++
      if (isLarge) take(entry)
      else replica.read(entry, take)
    }
    take()
  }

  #settle(entry: RetainedEntry, outcome: number | undefined): void {
    const { replica, placement } = this.#context
    const hasLargePayload = placement.isLarge(entry) && !isAbsent(entry)
    const isDone =
      outcome === storeOutcome.superseded || (outcome === storeOutcome.stored && !hasLargePayload)
    if (!isDone || this.#isYoung(entry) || !replica.isCurrent(entry)) return
    replica.discard(entry.topic)
    this.#onDeleted(entry)
  }

  #isYoung({ stamp }: RetainedEntry): boolean {
    return wallMsOf(stamp.time) > this.#context.clock.wallNow() - AGE_MS_MIN
  }
}
