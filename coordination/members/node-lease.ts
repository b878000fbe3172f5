/**
 * Grants, renews and revokes the node's lease, and tracks how long it can be relied on (PROTOCOL 3.1).
 *
 * Invariant: `isHeld` is true only while the store cannot have expired the lease. The deadline is counted on both the
 * monotonic and the wall clock, from when the last acknowledged request was sent, less a margin.
 */
import { errorMessage } from '../../core/errors.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { LeaseRenewal, LeaseStandby } from '../../core/ports/lease-standby.ts'
import { Deadline } from '../peer-leases/deadline.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface NodeLeaseOptions {
  readonly leaseTtlMs: number
  readonly renewIntervalMs: number
  /** Safety margin subtracted from the TTL for clock drift. */
  readonly leaseMarginMs: number
  /** How long a `LeaseStandby` may keep renewing the lease after the event loop last handled a renewal. Default: 0. */
  readonly standbyMs?: number
}

interface NodeLeaseContext extends Pick<CoordinationContext, 'store' | 'clock' | 'logger'> {
  readonly leaseStandby?: LeaseStandby | undefined
}

/**
 * Caps the lease TTL at `ttlMs`, and the renewal interval and margin at a fifth and a sixth of the TTL, for faster
 * failure detection. `standbyMs` lets a node whose event loop stalls keep its lease for up to the original TTL.
 */
export function shortened(options: NodeLeaseOptions, ttlMs: number): NodeLeaseOptions {
  const leaseTtlMs = Math.min(options.leaseTtlMs, ttlMs)
  return {
    leaseTtlMs,
    renewIntervalMs: Math.min(options.renewIntervalMs, leaseTtlMs / 5),
    leaseMarginMs: Math.min(options.leaseMarginMs, leaseTtlMs / 6),
    standbyMs: options.leaseTtlMs - leaseTtlMs,
  }
}

export interface NodeLeaseListener {
  /** Called when a renewal has extended the deadline. */
  onExtended(): void
  onExpired(): void
}

/** Retry delay after a failed renewal, unless the renewal interval is shorter. */
const RETRY_MS = 500

export class NodeLease {
  readonly #context: NodeLeaseContext
  readonly #options: NodeLeaseOptions
  readonly #listener: NodeLeaseListener
  readonly #standby: LeaseStandby | undefined
  #leaseId: string | undefined
  #ttlMs = 0
  readonly #deadline: Deadline
  #renewal: Timer | undefined
  #isFailing = false
  #isStopped = false

  constructor(context: NodeLeaseContext, options: NodeLeaseOptions, listener: NodeLeaseListener) {
    this.#context = context
    this.#deadline = new Deadline(context.clock)
    this.#options = options
    this.#listener = listener
    this.#standby = (options.standbyMs ?? 0) > 0 ? context.leaseStandby : undefined
    this.#standby?.onRenewed(renewal => this.#onStandbyRenewal(renewal))
  }

  /** Undefined before the lease is granted and once it is known to be lost. */
  get leaseId(): string | undefined {
    return this.#leaseId
  }

  /** Monotonic ms until which the lease may be relied on. */
  get deadlineMs(): number {
    return this.#deadline.atMs
  }

  /** True while the lease may be relied on. Must be cheap: it is called before every acknowledgement. */
  isHeld(): boolean {
    if (this.#deadline.isAhead()) return true
    this.#standby?.poll()
    return this.#deadline.isAhead()
  }

  /** Obtains a new lease and starts renewing it. Rejects if the store does not respond. */
  async grant(): Promise<void> {
    const { store, clock } = this.#context
    const sent = { sentMs: clock.now(), sentWallMs: clock.wallNow(), sentSuspendedMs: clock.suspendedMs() }
    const { leaseId, ttlMs } = await store.grantLease(this.#options.leaseTtlMs)
    if (this.#isStopped) {
      await store.revokeLease(leaseId)
      return
    }
    this.#leaseId = leaseId
    this.#ttlMs = ttlMs
    this.#isFailing = false
    this.#deadline.clear()
    this.#onRenewal({ leaseId, ...sent })
  }

  /** Stops relying on the lease and tries to revoke it. Its keys are deleted now, or when it expires. */
  abandon(): void {
    const leaseId = this.#forget()
    if (leaseId === undefined) return
    this.#context.store.revokeLease(leaseId).catch((error: unknown) => {
      this.#context.logger.debug('could not revoke an abandoned lease; it will expire', {
        event: 'lease.revoke-failed',
        reason: errorMessage(error),
      })
    })
  }

  /** Stops renewing and revokes the lease. Rejects if the store does not respond; the lease then expires. */
  async leave(): Promise<void> {
    this.#isStopped = true
    const leaseId = this.#forget()
    if (leaseId !== undefined) await this.#context.store.revokeLease(leaseId)
  }

  #forget(): string | undefined {
    const leaseId = this.#leaseId
    this.#leaseId = undefined
    this.#deadline.clear()
    this.#renewal?.cancel()
    this.#standby?.cover(undefined)
    return leaseId
  }

  #onRenewal(renewal: LeaseRenewal): void {
    this.#extend(renewal)
    this.#renewAfter(Math.max(0, renewal.sentMs + this.#options.renewIntervalMs - this.#context.clock.now()))
  }

  #onStandbyRenewal(renewal: LeaseRenewal): void {
    if (renewal.leaseId !== this.#leaseId) return
    this.#extend(renewal)
    // Deferred: this may run inside `isHeld`, whose callers do not expect the node's state to change during the call.
    this.#context.clock.defer(() => {
      if (renewal.leaseId === this.#leaseId) this.#listener.onExtended()
    })
  }

  #extend({ leaseId, ...sent }: LeaseRenewal): void {
    const { leaseMarginMs, renewIntervalMs: intervalMs, standbyMs = 0 } = this.#options
    const reliableMs = this.#ttlMs - leaseMarginMs
    // Do not shorten the deadline: the standby thread may have sent a later renewal.
    if (sent.sentMs + reliableMs < this.#deadline.atMs) return
    this.#deadline.set(sent, reliableMs)
    // Only the event loop extends the standby thread's renewal period, so the lease still expires if the loop hangs.
    const firstInMs = sent.sentMs + 2 * intervalMs - this.#context.clock.now()
    this.#standby?.cover({ leaseId, firstInMs, intervalMs, forMs: standbyMs })
  }

  #renewAfter(delayMs: number): void {
    this.#renewal?.cancel()
    this.#renewal = this.#context.clock.schedule(delayMs, () => void this.#renew())
  }

  /** Sends one lease renewal and schedules the next. Never rejects. */
  async #renew(): Promise<void> {
    const { store, clock, logger } = this.#context
    const leaseId = this.#leaseId
    if (leaseId === undefined) return
    const sent = { sentMs: clock.now(), sentWallMs: clock.wallNow(), sentSuspendedMs: clock.suspendedMs() }
    const answer = await store.keepAlive(leaseId).catch(errorMessage)
    if (leaseId !== this.#leaseId) return
    if (answer === 'alive') {
      if (this.#isFailing) logger.info('lease renewal recovered', { event: 'lease.renewal-recovered' })
      this.#isFailing = false
      this.#onRenewal({ leaseId, ...sent })
      this.#listener.onExtended()
    } else if (answer === 'expired') {
      this.#forget()
      this.#listener.onExpired()
    } else {
      if (!this.#isFailing) {
        const leftMs = Math.max(0, Math.round(this.#deadline.atMs - clock.now()))
        logger.warn(
          'the lease cannot be renewed; this node keeps serving while all other members grant it peer leases, and otherwise suspends itself before the lease expires',
          {
            event: 'lease.renewal-failed',
            leftMs,
            reason: answer,
          },
        )
      }
      this.#isFailing = true
      this.#renewAfter(Math.min(RETRY_MS, this.#options.renewIntervalMs))
    }
  }
}
