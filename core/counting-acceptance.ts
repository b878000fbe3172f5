import type { Acceptance } from './ports/routing.ts'

/** An `Acceptance` that waits only for other nodes. Its user must order its own action after the local journal writes. */
export class CountingAcceptance implements Acceptance {
  sendAfter = 0
  #outstanding = 1
  #onSettled: () => void = () => undefined

  expect(): void {
    this.#outstanding++
  }

  settle(): void {
    if (--this.#outstanding === 0) this.#onSettled()
  }

  requireCommitted(): void {}

  /** Calls `done` once everything is settled, synchronously if it already is. */
  whenSettled(done: () => void): void {
    if (this.#outstanding === 0) done()
    else this.#onSettled = done
  }
}
