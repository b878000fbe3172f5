/**
 * Makes the workers of a stopping node exit together. Their drains can end minutes apart. A worker that exited early would use up its
 * `sessions.restartGraceMs` meanwhile, and the first worker would take the admin port with it.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'

/** The other workers do not wait for a worker that has reported nothing for this long. */
const AWAITED_MS = 5000
/** A worker that has reported nothing for this long is hung. Exceeds the time that a worker allows itself for closing. */
const HUNG_MS = 38_000

export interface StoppingWorker {
  /** Lets the worker exit. */
  release(): void
  kill(): void
}

interface Progress {
  readonly isPrepared: boolean
  readonly atMs: number
  readonly watchdog: Timer
}

export class StopBarrier {
  readonly #clock: Clock
  readonly #workers = new Map<StoppingWorker, Progress>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Call when a worker is asked to stop, and for each of its reports. `isPrepared`: its drain has ended. */
  report(worker: StoppingWorker, isPrepared: boolean): void {
    this.#workers.get(worker)?.watchdog.cancel()
    const watchdog = this.#clock.schedule(HUNG_MS, () => worker.kill())
    this.#workers.set(worker, { isPrepared, atMs: this.#clock.now(), watchdog })
    this.#releaseIfPrepared()
  }

  noteExit(worker: StoppingWorker): void {
    this.#workers.get(worker)?.watchdog.cancel()
    this.#workers.delete(worker)
    this.#releaseIfPrepared()
  }

  #releaseIfPrepared(): void {
    const isAwaited = ({ isPrepared, atMs }: Progress): boolean =>
      !isPrepared && this.#clock.now() - atMs < AWAITED_MS
    if ([...this.#workers.values()].some(isAwaited)) return
    for (const [worker, { isPrepared }] of this.#workers) if (isPrepared) worker.release()
  }
}
