/**
 * Records the messages that a migration tail delivers after a timeout, a crash or a return, which may change their order (PROTOCOL 5.7).
 */
import type { Clock } from '../../core/ports/clock.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import type { ArrivingTails } from '../../core/ports/session-ownership.ts'
import type { TailMark } from '../../core/ports/storage/session-journal.ts'
import { unpadded } from '../clients/history.ts'

export interface LateTail {
  readonly clientId: string
  /** When the session stopped waiting, returned or was handed over, or its node crashed. */
  readonly atMs: number
  /** The messages that arrived in this tail afterwards. */
  readonly payloads: Set<string>
}

export class LateTails {
  readonly all: LateTail[] = []
  readonly #clock: Pick<Clock, 'now'>
  /** By client id, previous owner and the revision of its token. */
  readonly #payloads = new Map<string, Set<string>>()

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** Takes the fields of the log event `session.tail-late` or `session.routes-unconfirmed`. */
  add({ clientId, from, revision }: LogFields): void {
    const key = JSON.stringify([clientId, from, revision])
    const payloads = this.#payloads.getOrInsert(key, new Set())
    this.all.push({ clientId: clientId as string, atMs: this.#clock.now(), payloads })
  }

  /** Adds every unfinished tail of these sessions. */
  addAll(sessions: Iterable<{ readonly clientId: string; readonly tails: readonly TailMark[] }>): void {
    for (const { clientId, tails } of sessions)
      for (const { from, token } of tails) this.add({ clientId, from, revision: token.revision })
  }

  /** Watches the tail frames that one broker receives. */
  observe(tails: ArrivingTails): void {
    const take = tails.take.bind(tails)
    tails.take = (clientId, from, frame) => {
      const payloads = this.#payloads.get(JSON.stringify([clientId, from.nodeId, from.token.revision]))
      for (const { publication } of frame.entries)
        payloads?.add(unpadded(Buffer.from(publication.payload).toString()))
      return take(clientId, from, frame)
    }
  }
}
