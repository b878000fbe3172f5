import type { Clock } from '../../core/ports/clock.ts'

interface Client {
  continueReading(): void
}

const CONNECTS_PER_TURN = 128

/**
 * Spreads a burst of CONNECTs over event loop turns, in order of arrival. Output is written at the end of a turn, so thousands of CONNECTs
 * in one would stall the connected clients.
 */
export class ConnectPacer {
  readonly #clock: Pick<Clock, 'defer'>
  readonly #waiting = new Set<Client>()
  #admitted = 0

  constructor(clock: Pick<Clock, 'defer'>) {
    this.#clock = clock
  }

  /** Returns false if the client must ask again when its `continueReading` is called. */
  admits(client: Client, isPipelined: boolean): boolean {
    // A device may publish and close without awaiting CONNACK, and a close discards a waiting CONNECT.
    if (this.#admitted >= CONNECTS_PER_TURN && !isPipelined) {
      this.#waiting.add(client)
      return false
    }
    if (this.#admitted++ === 0) this.#clock.defer(this.#beginTurn)
    return true
  }

  readonly #beginTurn = (): void => {
    this.#admitted = 0
    for (const client of this.#waiting) {
      if (this.#admitted >= CONNECTS_PER_TURN) return
      this.#waiting.delete(client)
      client.continueReading()
    }
  }
}
