import type { ConnectingClient } from '../../../core/ports/admission.ts'
import type { LoopClock } from '../../../core/ports/clock.ts'

const CONNECTS_MAX = 256
/**
 * A migration takes about this many turns. The CONNECTs in progress may all finish together, so a slow node allows no more than it starts
 * in that time.
 */
const TURNS_MAX = 16
/** A CONNECT that outlasts this much idle time is not waiting for this node's CPU. */
const IDLE_MS_MAX = 20
/** Keeps stuck CONNECTs from filling the window of a node that is never idle. */
const AGE_MS_MAX = 2000

interface Entry {
  readonly client: ConnectingClient
  readonly sinceMs: number
  readonly sinceIdleMs: number
}

/** Limits the CONNECTs in progress on a saturated node, where more would only lengthen the queues to its store, its replicas and etcd. */
export class ConnectWindow {
  readonly #clock: LoopClock
  #entries: Entry[] = []
  #capacity = CONNECTS_MAX

  constructor(clock: LoopClock) {
    this.#clock = clock
  }

  get isFull(): boolean {
    return this.#entries.length >= this.#capacity
  }

  resize(startsPerTurn: number): void {
    this.#capacity = Math.min(CONNECTS_MAX, TURNS_MAX * startsPerTurn)
  }

  add(client: ConnectingClient): void {
    this.#entries.push({ client, sinceMs: this.#clock.now(), sinceIdleMs: this.#clock.idleMs() })
  }

  /** Removes the CONNECTs that have ended or merely wait. Authentication has its own limits, and may wait for the client. */
  prune(nowMs: number): void {
    if (this.#entries.length === 0) return
    const idleMs = this.#clock.idleMs()
    this.#entries = this.#entries.filter(
      ({ client, sinceMs, sinceIdleMs }) =>
        client.state === 'claiming' && nowMs - sinceMs < AGE_MS_MAX && idleMs - sinceIdleMs < IDLE_MS_MAX,
    )
  }
}
