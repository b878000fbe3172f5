import type { Clock, Timer } from '../../core/ports/clock.ts'

const DELAY_MS_MIN = 500
const DELAY_MS_MAX = 10_000
/** A process that ran this long counts as healthy, which resets the backoff. */
const HEALTHY_MS = 10_000

/** The supervisor's view of a process, backed by `node:child_process` or a test double. */
export interface ProcessHandle {
  readonly pid: number | undefined
  requestStop(): void
  kill(): void
  /** Calls `listener` once when the process has exited or failed to start, with a phrase such as "exited with code 1". */
  onExit(listener: (how: string) => void): void
}

/** Called after an unexpected exit. The process is restarted after `restartInMs`. */
type DeathListener = (how: string, pid: number | undefined, restartInMs: number) => void

/**
 * Keeps one process running until stopped, restarting it with backoff after each exit. At most one instance runs at a
 * time.
 */
export class SupervisedProcess {
  readonly #clock: Clock
  readonly #start: () => ProcessHandle
  readonly #onDied: DeathListener
  #nextDelayMs = DELAY_MS_MIN
  #current: ProcessHandle | undefined
  #restart: Timer | undefined
  #isStopping = false
  #onExited: () => void = () => {}

  constructor(clock: Clock, start: () => ProcessHandle, onDied: DeathListener) {
    this.#clock = clock
    this.#start = start
    this.#onDied = onDied
  }

  run(): void {
    const startedAt = this.#clock.now()
    const handle = this.#start()
    this.#current = handle
    handle.onExit(how => {
      this.#current = undefined
      if (this.#isStopping) {
        this.#onExited()
        return
      }
      const delayMs = this.#clock.now() - startedAt >= HEALTHY_MS ? DELAY_MS_MIN : this.#nextDelayMs
      this.#nextDelayMs = Math.min(DELAY_MS_MAX, delayMs * 2)
      this.#restart = this.#clock.schedule(delayMs, () => this.run())
      this.#onDied(how, handle.pid, delayMs)
    })
  }

  /** Requests an exit, kills the process after `graceMs`, and resolves once it has exited. It is not restarted. */
  async stop(graceMs: number): Promise<void> {
    this.#isStopping = true
    this.#restart?.cancel()
    const handle = this.#current
    if (handle === undefined) return
    const gone = new Promise<void>(resolve => (this.#onExited = resolve))
    handle.requestStop()
    const timer = this.#clock.schedule(graceMs, () => handle.kill())
    await gone
    timer.cancel()
  }
}
