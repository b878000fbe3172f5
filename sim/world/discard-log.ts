/**
 * Notes the messages that the brokers report as discarded. Unlike their loss records, it names each message, and a crash undoes nothing.
 */
import type { Discard, DiscardObserver } from '../../core/losses/discards.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { unpadded } from '../clients/history.ts'

export interface NotedDiscard extends Pick<Discard, 'kind' | 'name' | 'reason' | 'wasSent'> {
  readonly payload: string
  readonly atMs: number
  /** False if a crash may have undone the discard, together with its record. */
  readonly isCommitted: () => boolean
}

export class DiscardLog {
  readonly all: NotedDiscard[] = []
  /** Only the messages of these topics are noted. */
  topicPrefix: string | undefined
  readonly #clock: { now(): number }

  constructor(clock: { now(): number }) {
    this.#clock = clock
  }

  /** Returns the observer for the broker that has this journal. */
  observerFor(journal: Pick<SessionJournal, 'appended' | 'committed'>): DiscardObserver {
    const isActive = (): boolean => this.topicPrefix !== undefined
    return {
      get needsMessages() {
        return isActive()
      },
      discarded: ({ kind, name, reason, wasSent, publication }) => {
        if (this.topicPrefix === undefined || publication?.topic.startsWith(this.topicPrefix) !== true) return
        const payload = unpadded(Buffer.from(publication.payload).toString())
        const sequence = journal.appended
        const isCommitted = (): boolean => journal.committed >= sequence
        this.all.push({ kind, name, reason, wasSent, payload, atMs: this.#clock.now(), isCommitted })
      },
    }
  }
}
