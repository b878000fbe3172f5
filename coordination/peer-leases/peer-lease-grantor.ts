/**
 * The peer leases this node has granted: "I will take nothing from your incarnation until T" (PROTOCOL 3.6).
 *
 * It performs no I/O. Invariant: an incarnation never holds a peer lease and is refused at the same time. A refusal
 * lasts until the incarnation is seen to re-register, because only then does it learn what was taken from it. Only
 * durations cross the wire, so clocks are never compared.
 */
import type { Clock } from '../../core/ports/clock.ts'
import type { IncarnationRef } from '../records/keys.ts'

/** Maximum refusals remembered. Beyond it this node refuses no more incarnations, so a takeover needs another witness. */
const REFUSED_MAX = 65_536

export class PeerLeaseGrantor {
  readonly #clock: Clock
  readonly #peerLeaseMs: number
  readonly #onLapsed: () => void
  /** Expiry of each incarnation's peer lease, in monotonic ms. */
  readonly #granted = new Map<string, number>()
  /** Store revision at which each refused incarnation was seen unregistered. */
  readonly #refused = new Map<string, { readonly holder: IncarnationRef; readonly revision: number }>()

  /** `onLapsed` is called when a peer lease expires without renewal. */
  constructor(clock: Clock, peerLeaseMs: number, onLapsed: () => void) {
    this.#clock = clock
    this.#peerLeaseMs = peerLeaseMs
    this.#onLapsed = onLapsed
  }

  /** Grants a peer lease and returns its duration in ms from now; 0 means refused. */
  grant(holder: IncarnationRef, forMs: number): number {
    const key = incarnationName(holder)
    if (this.#refused.has(key)) return 0
    const grantedMs = Math.min(forMs, this.#peerLeaseMs)
    const untilMs = this.#clock.now() + grantedMs
    if (untilMs > (this.#granted.get(key) ?? 0)) this.#granted.set(key, untilMs)
    this.#clock.schedule(grantedMs, () => this.#forgetLapsed(key, untilMs))
    return grantedMs
  }

  isGranted(holder: IncarnationRef): boolean {
    return (this.#granted.get(incarnationName(holder)) ?? 0) > this.#clock.now()
  }

  /**
   * Refuses further peer leases to an incarnation seen unregistered at `revision`. Returns false and changes nothing if
   * the incarnation holds a peer lease (it may be alive), or if another refusal would exceed `REFUSED_MAX`.
   */
  refuse(holder: IncarnationRef, revision: number): boolean {
    if (this.isGranted(holder)) return false
    const key = incarnationName(holder)
    if (!this.#refused.has(key) && this.#refused.size >= REFUSED_MAX) return false
    this.#refused.set(key, { holder, revision: Math.max(revision, this.#refused.get(key)?.revision ?? 0) })
    return true
  }

  /** Called when `holder` was registered at `revision`; lifts an earlier refusal. */
  onRegistered(holder: IncarnationRef, revision: number): void {
    const key = incarnationName(holder)
    if (revision > (this.#refused.get(key)?.revision ?? Infinity)) this.#refused.delete(key)
  }

  /** Drops the refusals of the incarnations that cannot register again. Those have no link on which to request a peer lease. */
  forgetEnded(hasEnded: (holder: IncarnationRef) => boolean): void {
    for (const [key, { holder }] of this.#refused) if (hasEnded(holder)) this.#refused.delete(key)
  }

  #forgetLapsed(key: string, untilMs: number): void {
    if (this.#granted.get(key) !== untilMs) return
    const leftMs = untilMs - this.#clock.now()
    if (leftMs > 0) {
      // Timers can fire slightly early. Without another one, an unregistered holder would stay a member.
      this.#clock.schedule(Math.ceil(leftMs), () => this.#forgetLapsed(key, untilMs))
      return
    }
    this.#granted.delete(key)
    this.#onLapsed()
  }
}

export function incarnationName({ nodeId, incarnation }: IncarnationRef): string {
  return `${nodeId}/${incarnation}`
}
