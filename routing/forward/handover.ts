/**
 * Tracks an outbox message while it is redispatched because its peer refused it or was forgotten.
 *
 * The original outbox record is kept until a node has accepted the message, it is in an outbox again, or the redispatch has dropped it.
 * Otherwise a crash of this process could lose it.
 */
import type { Acceptance } from '../../core/ports/routing.ts'

export class Handover implements Acceptance {
  #outstanding = 1
  #onSettled: () => void = () => undefined

  expect(): void {
    this.#outstanding++
  }

  settle(): void {
    if (--this.#outstanding === 0) this.#onSettled()
  }

  /**
   * Does nothing: the redispatch's journal writes precede the deletion of the original record, so they commit first.
   */
  requireCommitted(): void {}

  /** Calls `done` once the handover is complete, synchronously if it already is. */
  whenSettled(done: () => void): void {
    if (this.#outstanding === 0) done()
    else this.#onSettled = done
  }
}
