/**
 * The QoS ≥ 1 forwards from one peer that wait until this node has space for the first of them (PROTOCOL 1.7).
 *
 * They are not accepted, so the peer treats this node as lagging and keeps them in its outbox. Its send window bounds their number. Later
 * forwards cannot overtake, because acceptance and the deduplication watermarks are cumulative.
 */
import type { ClientId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'

const RETRY_MS = 100

export interface DeferredForward {
  readonly from: PeerAddress
  readonly frame: Uint8Array
  readonly publisher: ClientId
  /** Time on the node's timeline from which the frame's expiry interval counts. */
  readonly arrivedMs: number
}

export class DeferredForwards {
  readonly #clock: Clock
  readonly #tryDeliver: (forward: DeferredForward) => boolean
  #forwards: DeferredForward[] = []
  #timer: Timer | undefined

  /** `tryDeliver` returns false if the forward must keep waiting. */
  constructor(clock: Clock, tryDeliver: (forward: DeferredForward) => boolean) {
    this.#clock = clock
    this.#tryDeliver = tryDeliver
  }

  get count(): number {
    return this.#forwards.length
  }

  add(forward: DeferredForward): void {
    this.#forwards.push(forward)
    this.#timer ??= this.#clock.repeat(RETRY_MS, () => this.#retry())
  }

  /** Discards the forwards. The peer retransmits them on its next link. */
  clear(): void {
    this.#forwards = []
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #retry(): void {
    const blocked = this.#forwards.findIndex(forward => !this.#tryDeliver(forward))
    if (blocked === -1) this.clear()
    else this.#forwards.splice(0, blocked)
  }
}
