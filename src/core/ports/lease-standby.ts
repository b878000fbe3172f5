/** A renewal that the coordination store confirmed. */
export interface LeaseRenewal {
  readonly leaseId: string
  /** Clock readings taken no later than when the renewal was sent. */
  readonly sentMs: number
  readonly sentWallMs: number
}

export interface LeaseCover {
  readonly leaseId: string
  readonly firstInMs: number
  readonly intervalMs: number
  /** Renewals stop this long after the call of `cover`. */
  readonly forMs: number
}

/** Renews a lease while the event loop is too slow to do so (PROTOCOL 3.9). It may fail silently, and never reports an expired lease. */
export interface LeaseStandby {
  /** Schedules renewals, replacing those scheduled before. Undefined only cancels. */
  cover(cover: LeaseCover | undefined): void
  /** Sets the only listener. */
  onRenewed(listener: (renewal: LeaseRenewal) => void): void
  /** Calls the listener now for the renewals that the event loop has not delivered yet. */
  poll(): void
}
