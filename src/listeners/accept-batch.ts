import type { Clock } from '../../core/ports/clock.ts'
import type { SocketStream } from './socket-stream.ts'

/** A batch ends in the first event loop turn after this time, even if connections keep arriving. */
const BATCH_MS_MAX = 4

type Accepted = Pick<SocketStream, 'startReading'>

/**
 * Starts reading from new connections together, as soon as an event loop turn accepts no further connection.
 *
 * Node accepts one connection per listening socket and turn. In a connection storm every turn would run the whole CONNECT path for a few
 * clients, on cold CPU caches.
 */
export class AcceptBatch {
  readonly #clock: Pick<Clock, 'now' | 'defer'>
  readonly #waiting: Accepted[] = []
  #hasGrown = false
  #endMs = 0

  constructor(clock: Pick<Clock, 'now' | 'defer'>) {
    this.#clock = clock
  }

  add(connection: Accepted): void {
    this.#hasGrown = true
    if (this.#waiting.push(connection) > 1) return
    this.#endMs = this.#clock.now() + BATCH_MS_MAX
    this.#clock.defer(this.#afterTurn)
  }

  readonly #afterTurn = (): void => {
    if (this.#hasGrown && this.#clock.now() < this.#endMs) this.#clock.defer(this.#afterTurn)
    else for (const connection of this.#waiting.splice(0)) connection.startReading()
    this.#hasGrown = false
  }
}
