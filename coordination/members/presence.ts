/**
 * Decides whether this node may currently act as a member, from its lease and its registration.
 *
 * Without a valid lease the node keeps serving while it holds peer leases; otherwise it is suspended before the lease
 * can expire. It resumes immediately if the lease turns out to be alive, or else after re-registering under the same
 * incarnation and learning which sessions were taken. Invariant: `isActive` is true only if the lease or peer leases
 * have been held without a gap since ownership was last verified, so peer leases never end a suspension. `generation`
 * changes when the node must start re-registering, so that callers can discard responses they were awaiting.
 */
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { ClientId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { LeaseStandby } from '../../core/ports/lease-standby.ts'
import type { MemberDescription } from '../../core/ports/membership.ts'
import { Backoff } from '../../core/backoff.ts'
import { PauseDetector } from '../../core/pause-detector.ts'
import { NodeLease, type NodeLeaseOptions } from './node-lease.ts'
import { leftMeanwhile, type Registration } from './registration.ts'
import type { PeerLeaseRequester } from '../peer-leases/peer-lease-requester.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import { withRetries } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface PresenceListener {
  onSuspended(reason: string): void
  /**
   * Called when a suspension ends, or when the node has lost sessions without one. `lostClientIds` are the sessions that other nodes
   * took or ended meanwhile. `hasReregistered` is true if the node had to re-register, and so may have missed subscription changes.
   */
  onResumed(lostClientIds: readonly ClientId[], hasReregistered: boolean): void
  /** Called when `isStoreSlow` has become false. */
  onStoreRecovered(): void
  /** Called every `PEER_LEASE_CHECK_MS` after the node has joined. */
  onChecked(): void
  /** Called when this incarnation is permanently fenced. */
  onFailed(error: GrapevineError): void
}

interface PresenceContext extends Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'logger'> {
  readonly leaseStandby?: LeaseStandby | undefined
  readonly epoch: Pick<ClusterEpoch, 'settle' | 'isReturning'>
}

type Phase = 'outside' | 'active' | 'recovering' | 'failed' | 'left'

/** Check interval for peer leases. An active node requests them if its store lease is lost or has under half of its usable time left. */
const PEER_LEASE_CHECK_MS = 250
/** How long each step of joining (allocating the incarnation, registering) retries an unresponsive coordination store. */
const JOIN_TIMEOUT_MS = 10_000
/** After a slow store has let leases expire, the time that other members get to register again, from when this node's lease is fresh. */
const REGISTRATION_GRACE_MS = 5000
const NOT_RENEWED = 'the lease could not be renewed in time, and not all other members granted a peer lease'

export class Presence {
  readonly #context: PresenceContext
  readonly #options: NodeLeaseOptions
  readonly #registration: Registration
  readonly #listener: PresenceListener
  readonly #peerLeases: PeerLeaseRequester
  readonly #lease: NodeLease
  #findLost: () => Promise<readonly ClientId[]> = () => Promise.resolve([])
  #catchUp: (() => Promise<void>) | undefined
  #peerLeaseCheck: Timer | undefined
  #pauses: PauseDetector | undefined
  #phase: Phase = 'outside'
  #isSuspended = false
  /** True if `isActive` has returned false, and the listener has not been told of a suspension yet. */
  #hasUnreportedLapse = false
  #suspendedAtMs = 0
  #returnedAtMs = -Infinity
  /** When this node's lease was last found overdue for renewal; undefined after `REGISTRATION_GRACE_MS`. */
  #overdueAtMs: number | undefined
  #mayHaveLost = false
  /** The reason of a store replacement that was reported before the node had registered. It is reported only once. */
  #earlyReplacement: string | undefined
  #generation = 0
  #watchdog: Timer | undefined

  constructor(
    context: PresenceContext,
    options: NodeLeaseOptions,
    registration: Registration,
    peerLeases: PeerLeaseRequester,
    listener: PresenceListener,
  ) {
    this.#context = context
    this.#options = options
    this.#registration = registration
    this.#peerLeases = peerLeases
    this.#listener = listener
    this.#lease = new NodeLease(context, options, {
      onExtended: () => this.#onExtended(),
      onExpired: () => this.#onLost('the coordination store reports that the lease has expired'),
    })
  }

  /** Sets the function that finds the lost sessions, called after re-registering and before resuming. */
  findLostBy(findLost: () => Promise<readonly ClientId[]>): void {
    this.#findLost = findLost
  }

  /** Sets a step that must succeed after each registration, before the node acts. It reads changes that only members were told of. */
  catchUpBy(catchUp: () => Promise<void>): void {
    this.#catchUp = catchUp
  }

  /**
   * True if the node had just returned, or had been suspended for more than `leaseMarginMs`, when it found the store replaced; reset when
   * the node resumes. Sessions taken from the node meanwhile may not show in the new store until their new owners reclaim them.
   */
  get mayHaveLost(): boolean {
    return this.#mayHaveLost
  }

  /** True if this node has recently failed to renew its lease in time. A member that loses its key then probably had the same problem. */
  get isStoreSlow(): boolean {
    return this.#overdueAtMs !== undefined
  }

  get generation(): number {
    return this.#generation
  }

  /** Changes whenever this node's member key may have lapsed; undefined while the key is not known to exist. */
  get registration(): number | undefined {
    return this.#phase === 'active' && this.#lease.isHeld() ? this.#generation : undefined
  }

  /** The lease to attach writes to; undefined while the node has none or may not act. */
  get activeLeaseId(): string | undefined {
    return this.isActive() ? this.#lease.leaseId : undefined
  }

  isActive(): boolean {
    if (this.#phase !== 'active' && this.#phase !== 'recovering') return false
    if (this.#isReliable()) return true
    // Expiry was noticed before the timer fired, or by the wall clock alone. Notify listeners outside this call.
    if (!this.#isSuspended) {
      this.#hasUnreportedLapse = true
      this.#context.clock.defer(() => this.#checkDeadline())
    }
    return false
  }

  /** True if the node is inactive although it has joined and has not left. */
  get hasLostLease(): boolean {
    return this.#phase !== 'outside' && this.#phase !== 'left' && !this.isActive()
  }

  /** Returns for how long this member was paused during the last `periodMs`. That time does not count as another node's absence. */
  readonly pausedWithin = (periodMs: number): number => this.#pauses?.pausedWithin(periodMs) ?? 0

  /** True while the node is serving on peer leases alone. */
  get isOnPeerLeases(): boolean {
    return this.isActive() && !this.#lease.isHeld()
  }

  /**
   * Allocates an incarnation and registers it. `longestMs` is the longest lease TTL an earlier incarnation may have.
   * Throws NODE_ID_TAKEN, COORDINATION_UNAVAILABLE, or COORDINATION_CLOSED if the node leaves meanwhile.
   */
  async join(description: MemberDescription, epoch: number, longestMs: number): Promise<void> {
    this.#registration.describe(description)
    try {
      await withRetries(this.#context, JOIN_TIMEOUT_MS, () => this.#registration.allocate(longestMs, epoch))
      await withRetries(this.#context, JOIN_TIMEOUT_MS, async () => {
        if (this.#phase === 'left') throw leftMeanwhile()
        if (!this.#lease.isHeld()) await this.#lease.grant()
        if (this.#lease.leaseId !== undefined) await this.#registration.register(this.#lease.leaseId)
        if (this.#catchUp !== undefined) await this.#catchUp()
      })
      if (this.#phase === 'left') throw leftMeanwhile()
    } catch (error) {
      this.#lease.abandon()
      throw error
    }
    this.#phase = 'active'
    if (this.#context.epoch.isReturning) this.#returnedAtMs = this.#context.clock.now()
    this.#armWatchdog()
    this.#pauses = new PauseDetector(this.#context.clock, PEER_LEASE_CHECK_MS)
    this.#peerLeaseCheck = this.#context.clock.repeat(PEER_LEASE_CHECK_MS, () => {
      this.#pauses?.tick()
      this.#checkRenewal()
      this.#listener.onChecked()
    })
    if (this.#earlyReplacement !== undefined) this.onStoreReplaced(this.#earlyReplacement)
  }

  /**
   * Ends the pending state (PROTOCOL 2.5), with retries. Resolves with true once `isListed` says that the member watch has reported the
   * change, and with it every earlier join; with false if the node has left or failed.
   */
  async endPending(isListed: () => boolean): Promise<boolean> {
    const { clock, random, logger } = this.#context
    const backoff = new Backoff(clock, random, 5, 1000)
    for (; this.#phase === 'active' || this.#phase === 'recovering'; await backoff.pause()) {
      if (this.#phase === 'recovering') continue
      try {
        if (this.#registration.description?.isPending === true) {
          await this.#registration.clearPendingMarks()
          this.describe({ isPending: undefined })
        }
        if (!isListed()) continue
        await this.#catchUp?.()
        return true
      } catch (error) {
        logger.debug('joining failed; retrying', {
          event: 'node.registration-failed',
          reason: errorMessage(error),
        })
      }
    }
    return false
  }

  /** Updates this node's member description in the background, retrying until it is written. */
  describe(change: Partial<MemberDescription>): void {
    this.#registration.change(change, () => (this.#phase === 'active' ? this.#lease.leaseId : undefined))
  }

  /** Called when this node's member key was absent at `revision`. If that is after its last write of the key, the lease is lost. */
  onKeyAbsent(revision: number): void {
    if (this.#phase !== 'active' || revision <= this.#registration.revision) return
    this.#lease.abandon()
    this.#onLost('the member key of this node disappeared from the coordination store')
  }

  /** Called when the store was replaced. This node is suspended until it has reclaimed its sessions. */
  onStoreReplaced(reason: string): void {
    if (this.#phase === 'outside') this.#earlyReplacement = reason
    if (this.#phase !== 'active' && this.#phase !== 'recovering') return
    // A store replacement may itself suspend the node shortly before the replacement is detected, so ignore a brief suspension.
    const suspendedMs = this.#context.clock.now() - this.#suspendedAtMs
    if (this.#isSuspended && suspendedMs > this.#options.leaseMarginMs) this.#mayHaveLost = true
    // A node that was down since the backup cannot tell the restored store from the old one, and may have joined it unawares.
    if (this.#context.clock.now() - this.#returnedAtMs < this.#options.leaseTtlMs) this.#mayHaveLost = true
    this.#peerLeases.drop()
    this.#lease.abandon()
    this.#generation++
    if (this.#phase === 'active') this.#onLost(reason)
    else this.#suspend(reason)
  }

  onPeerLeasesExtended(): void {
    this.#armWatchdog()
  }

  /** Stops acting as a member and revokes the lease. Rejects if the lease could not be revoked. */
  async leave(): Promise<void> {
    this.#phase = 'left'
    this.#peerLeaseCheck?.cancel()
    this.#registration.stop()
    this.#watchdog?.cancel()
    await this.#lease.leave()
  }

  #onExtended(): void {
    this.#armWatchdog()
    if (this.#phase === 'active' && this.#isSuspended && this.#lease.isHeld()) this.#resume([], false)
  }

  #onLost(reason: string): void {
    if (this.#phase !== 'active') return
    this.#phase = 'recovering'
    this.#generation++
    if (!this.#isReliable()) this.#suspend(reason)
    void this.#recover()
  }

  #armWatchdog(): void {
    this.#watchdog?.cancel()
    const { clock } = this.#context
    const deadlineMs = Math.max(this.#lease.deadlineMs, this.#peerLeases.deadlineMs)
    const delayMs = Math.max(0, deadlineMs - clock.now())
    this.#watchdog = clock.schedule(delayMs, () => this.#checkDeadline())
  }

  #checkDeadline(): void {
    if (this.#phase !== 'active' && this.#phase !== 'recovering') return
    if (!this.#isReliable()) return this.#suspend(NOT_RENEWED)
    if (!this.#hasUnreportedLapse) return
    // A renewal has arrived since, but the work that was paused meanwhile waits for the end of a suspension.
    this.#hasUnreportedLapse = false
    this.#listener.onSuspended(NOT_RENEWED)
    this.#listener.onResumed([], false)
  }

  /**
   * True if the store lease or the peer leases are valid. A new store lease counts only once the node has re-registered and
   * checked which sessions it lost. Peer leases do not count during a suspension.
   */
  #isReliable(): boolean {
    if (this.#isSuspended && this.#phase === 'recovering') return false
    if (this.#phase === 'active' && this.#lease.isHeld()) return true
    return !this.#isSuspended && this.#peerLeases.isHeld()
  }

  #checkRenewal(): void {
    const { leaseTtlMs, leaseMarginMs } = this.#options
    const nowMs = this.#context.clock.now()
    // Checked even while the lease is fresh, so that an idle node notices steps of the wall clock; see `Deadline`.
    const isActive = this.isActive()
    const isFresh = this.#lease.deadlineMs - nowMs > (leaseTtlMs - leaseMarginMs) / 2
    if (this.#phase !== 'active' || !isFresh) {
      this.#overdueAtMs = nowMs
      if (isActive) this.#peerLeases.seek()
    } else if (nowMs - (this.#overdueAtMs ?? nowMs) >= REGISTRATION_GRACE_MS) {
      this.#overdueAtMs = undefined
      this.#listener.onStoreRecovered()
    }
  }

  #suspend(reason: string): void {
    if (this.#isSuspended) return
    this.#isSuspended = true
    this.#hasUnreportedLapse = false
    this.#suspendedAtMs = this.#context.clock.now()
    this.#peerLeases.drop()
    this.#listener.onSuspended(reason)
  }

  #resume(lost: readonly ClientId[], hasReregistered: boolean): void {
    const hasNews = this.#isSuspended || lost.length > 0
    this.#isSuspended = this.#mayHaveLost = false
    if (hasNews) this.#listener.onResumed(lost, hasReregistered)
  }

  /** Retries registration until it succeeds, the node leaves, or another incarnation takes over. Never rejects. */
  async #recover(): Promise<void> {
    const { clock, random, logger } = this.#context
    const backoff = new Backoff(clock, random, 100, 2000)
    while (this.#phase === 'recovering') {
      try {
        if (await this.#tryRecover()) return
      } catch (error) {
        if (error instanceof GrapevineError && error.code === 'NODE_ID_TAKEN') {
          this.#fail(error)
          return
        }
        logger.debug('re-registration failed; retrying', {
          event: 'node.registration-failed',
          reason: errorMessage(error),
        })
      }
      await backoff.pause()
    }
  }

  /** Returns true if the node is active again or has left meanwhile. */
  async #tryRecover(): Promise<boolean> {
    const { generation } = this
    // The store may have been restored or emptied meanwhile, so adopt its epoch before registering in it.
    await this.#context.epoch.settle()
    if (this.#lease.leaseId === undefined) await this.#lease.grant()
    const leaseId = this.#lease.leaseId
    if (leaseId === undefined) return false
    await this.#registration.register(leaseId)
    if (this.#catchUp !== undefined) await this.#catchUp()
    const lost = await this.#findLost()
    if (this.#phase !== 'recovering') return true
    // If the lease was lost again meanwhile, the results are invalid.
    const isSameLease = this.#lease.leaseId === leaseId && this.#lease.isHeld()
    if (!isSameLease || this.#generation !== generation) return false
    this.#phase = 'active'
    this.#armWatchdog()
    this.#resume(lost, true)
    return true
  }

  #fail(error: GrapevineError): void {
    if (this.#phase !== 'recovering') return
    this.#phase = 'failed'
    this.#lease.abandon()
    this.#context.logger.error(error.message, { event: 'coordination.failed' })
    this.#listener.onFailed(error)
  }
}
