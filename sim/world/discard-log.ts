/** Notes the messages that the brokers report as discarded. Unlike their loss records, it names each message, and a crash undoes nothing. */
import type { Discard, DiscardObserver } from '../../core/losses/discards.ts'
import { unpadded } from '../clients/history.ts'

export interface NotedDiscard extends Pick<Discard, 'kind' | 'name' | 'reason' | 'wasSent'> {
  readonly payload: string
  readonly atMs: number
}

export class DiscardLog implements DiscardObserver {
  readonly all: NotedDiscard[] = []
  /** Only the messages of these topics are noted. */
  topicPrefix: string | undefined
  readonly #clock: { now(): number }

  constructor(clock: { now(): number }) {
    this.#clock = clock
  }

  get needsMessages(): boolean {
    return this.topicPrefix !== undefined
  }

  discarded({ kind, name, reason, wasSent, publication }: Discard): void {
    if (this.topicPrefix === undefined || publication?.topic.startsWith(this.topicPrefix) !== true) return
    const payload = unpadded(Buffer.from(publication.payload).toString())
    this.all.push({ kind, name, reason, wasSent, payload, atMs: this.#clock.now() })
  }
}
