/** Readings of `Clock.now`, `wallNow` and `suspendedMs`, taken no later than when a request was sent. */
export interface SendTime {
  readonly sentMs: number
  readonly sentWallMs: number
  /** If absent, the reading of the previous request applies, which can only shorten a lease. */
  readonly sentSuspendedMs?: number
}

/** A renewal that the coordination store confirmed. */
export interface LeaseRenewal extends SendTime {
  readonly leaseId: string
}

export interface LeaseCover {
  readonly leaseId: string
  readonly firstInMs: number
  readonly intervalMs: number
  /** Renewals stop this long after the call to `LeaseStandby.cover`. */
  readonly forMs: number
}

/** Renews a lease while the event loop is too slow to do so (PROTOCOL 3.9). Failed renewals and the lease's expiry are not reported. */
export interface LeaseStandby {
  /** Replaces the renewal schedule with `cover`, or cancels it if `cover` is undefined. */
  cover(cover: LeaseCover | undefined): void
  /** Sets the only listener. */
  onRenewed(listener: (renewal: LeaseRenewal) => void): void
  /** Synchronously calls the `onRenewed` listener for the renewals that have not been reported yet. */
  poll(): void
}
