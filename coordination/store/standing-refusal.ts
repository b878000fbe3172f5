import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { CoordinationOutcome } from '../../core/ports/coordination-store.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { Backoff } from '../../core/backoff.ts'

const FIRST_PAUSE_MS = 1000
const LONGEST_PAUSE_MS = 5000

/**
 * Tracks a store that responds but persistently refuses requests, for example because it is full or denies permission.
 * Logs once when that begins and once when it ends.
 *
 * Meanwhile it probes every few seconds, because an unready node may get no clients whose requests would reveal the
 * recovery. Invariant: the refusal ends only when the store would accept a write; a successful read is not enough.
 */
export class PersistentRefusal {
  /** The latest refusal, with advice for the operator; undefined while there is none. */
  reason: string | undefined
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #backoff: Backoff
  readonly #probe: () => Promise<CoordinationOutcome>
  #timer: Timer | undefined
  #isClosed = false

  /** `probe` sends a write that changes nothing; its outcome is `done` if the store accepts writes. */
  constructor({ clock, random, logger }: BasePorts, probe: () => Promise<CoordinationOutcome>) {
    this.#clock = clock
    this.#logger = logger
    this.#backoff = new Backoff(clock, random, FIRST_PAUSE_MS, LONGEST_PAUSE_MS)
    this.#probe = probe
  }

  /** Records a store refusal that applies to other requests too. The first one is logged and starts the probing. */
  met(reason: string): void {
    const isNew = this.reason === undefined
    this.reason = reason
    if (!isNew || this.#isClosed) return
    this.#logger.warn(
      'the coordination store refuses requests from this node; new sessions are refused until that is fixed',
      { event: 'coordination.refused', reason },
    )
    this.#backoff.reset()
    this.#askLater()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #askLater(): void {
    this.#timer = this.#clock.schedule(this.#backoff.next(), () => void this.#ask())
  }

  async #ask(): Promise<void> {
    const { outcome } = await this.#probe()
    if (this.#isClosed) return
    if (outcome !== 'done') {
      this.#askLater()
      return
    }
    this.reason = undefined
    this.#logger.info('the coordination store accepts requests from this node again', {
      event: 'coordination.accepted',
    })
  }
}
