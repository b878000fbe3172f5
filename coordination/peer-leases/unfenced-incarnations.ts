/**
 * Tracks this node's earlier incarnations that are not known to have ended, so that their sessions are refused (PROTOCOL 3.6). Normally a
 * witness fences them within seconds. If none does, only an operator can.
 */
import type { Timer } from '../../core/ports/clock.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface UnfencedIncarnationsContext extends Pick<CoordinationContext, 'clock' | 'logger'> {
  readonly peerLeaseMs: number
  mayTakeFrom(earlier: IncarnationRef): boolean
}

export const FENCE_NEEDED =
  'known clients are refused, because an earlier process of this node ran on another machine or data directory and may still be running; start all nodes, make sure that their old processes have ended, and run: grapevine nodes fence'

/** Must be below `OBSERVATION_TTL_MS`: `mayTakeFrom` starts a check in one poll, and returns the result in a later one. */
const POLL_MS = 250

export class UnfencedIncarnations {
  /** True while the sessions of an earlier incarnation of this node wait for `grapevine nodes fence`. */
  needsFence = false
  readonly #context: UnfencedIncarnationsContext
  #timer: Timer | undefined

  constructor(context: UnfencedIncarnationsContext) {
    this.#context = context
  }

  /** Polls until all of `earlier` are fenced. */
  watch(earlier: readonly IncarnationRef[]): void {
    if (earlier.length === 0) return
    const { clock, logger, peerLeaseMs } = this.#context
    // A witness that has restarted too responds only after `peerLeaseMs`.
    const overdueAtMs = clock.now() + 2 * peerLeaseMs
    let unfenced = earlier
    this.#timer = clock.repeat(POLL_MS, () => {
      unfenced = unfenced.filter(ref => !this.#context.mayTakeFrom(ref))
      if (unfenced.length === 0) this.stop()
      const needsFence = unfenced.length > 0 && clock.now() >= overdueAtMs
      if (needsFence && !this.needsFence)
        logger.warn(FENCE_NEEDED, { event: 'node.fence-needed', incarnation: unfenced[0]?.incarnation })
      this.needsFence = needsFence
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
