/**
 * Flushes connections with pending output once per tick, and wakes connections that wait for a node-wide event: a journal commit, space in
 * the forwarding queues, the start of serving, or the end of a suspension.
 *
 * It is independent of MQTT.
 */
import type { Clock } from '../../../core/ports/clock.ts'

export interface Flushable {
  flush(): void
  /** Resumes processing input after a pause. */
  continueReading(): void
}

export class OutputScheduler {
  readonly #clock: Clock
  #dirty: Flushable[] = []
  #waitingForStore = new Set<Flushable>()
  readonly #stopped = new Set<Flushable>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Schedules a flush, normally at the end of this tick. The caller must not mark a connection again until it is flushed. */
  mark(connection: Flushable): void {
    this.#dirty.push(connection)
    if (this.#dirty.length === 1) this.#clock.defer(this.#flushAll, 'output')
  }

  /** Schedules a flush after the journal's next commit. */
  awaitStore(connection: Flushable): void {
    this.#waitingForStore.add(connection)
  }

  onCommitted(): void {
    if (this.#waitingForStore.size === 0) return
    const waiting = this.#waitingForStore
    this.#waitingForStore = new Set()
    for (const connection of waiting) connection.flush()
  }

  /** Registers the connection to be flushed and resumed by the next `wake`. */
  awaitWake(connection: Flushable): void {
    this.#stopped.add(connection)
  }

  /** Flushes and resumes every connection registered with `awaitWake`. */
  wake(): void {
    const stopped = [...this.#stopped]
    this.#stopped.clear()
    for (const connection of stopped) {
      connection.flush()
      connection.continueReading()
    }
  }

  forget(connection: Flushable): void {
    this.#waitingForStore.delete(connection)
    this.#stopped.delete(connection)
  }

  readonly #flushAll = (): void => {
    const dirty = this.#dirty
    this.#dirty = []
    for (const connection of dirty) connection.flush()
  }
}
