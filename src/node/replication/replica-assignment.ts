import type { NodeId } from '../../../core/ids.ts'
import type { InSyncPolicy } from '../../../core/in-sync-policy.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import { machineOf } from '../../../core/ports/membership.ts'
import { chooseHostBeside, chooseReplicaHost, isBetterHost, type Placed } from './replica-placement.ts'
import type { Fit } from './replica-space.ts'

/** An offline replica host is replaced after this long: sooner if it is failed over, and at once if acknowledgements depend on it. */
export const HOST_OFFLINE_MS = 60_000
/** Delay before a failed-over host is replaced, since a resync would slow that failover. */
const FAILOVER_HEAD_START_MS = 2000
/**
 * Unless `isBetterHost` holds, a replica leaves a healthy host only after another host has been preferred for this long, because a move
 * resends the whole store.
 */
const REBALANCE_AFTER_MS = 600_000
/** A machine on which replication stalled is not chosen as replica host for this long, if there is an alternative. */
const AVOIDED_MS = 600_000

interface HostChoice {
  readonly self: Placed
  /** The members on other machines that can host the replica. */
  readonly candidates: readonly Placed[]
  /** See `chooseReplicaHost`. */
  readonly turn: number
  /** The host of the node's other replica, if it has two. */
  readonly otherHost: Placed | undefined
  /** True if the node's other replica is in sync. */
  readonly isOtherInSync: boolean
  readonly inSyncPolicy: InSyncPolicy
  readonly fitOn: (host: Placed) => Fit
}

/** The host of one of a node's replicas, and the rules for when the replica moves. */
export class ReplicaAssignment {
  readonly #clock: Clock
  readonly #stalledChecksMax: number
  host: Placed | undefined
  #hostSeenMs: number
  /** The last time at which the current host was chosen, or no other host was preferred. */
  #hostPreferredMs: number
  #mustMove = false
  /** By machine: when the replica last stalled on it, for example because of a full disk or a broken link. */
  readonly #stalledAtMs = new Map<string, number>()
  /** True once the replica has stalled on every machine that could host it. */
  hasStalledEverywhere = false
  /** Consecutive checks without progress. Counting checks instead of time ignores pauses of this node. */
  #stalledChecks = 0
  /** The highest row count that a resync with the current host has reached. */
  #rows = 0
  #replacing: Timer | undefined

  /** `recordedHost` is the host that an earlier incarnation left in the replica record. */
  constructor(clock: Clock, stalledChecksMax: number, recordedHost: NodeId | undefined) {
    this.#clock = clock
    this.#stalledChecksMax = stalledChecksMax
    this.host = recordedHost === undefined ? undefined : { nodeId: recordedHost }
    this.#hostSeenMs = this.#hostPreferredMs = clock.now()
  }

  /** Updates the host's machine and zone, which the replica record does not have. */
  locateHost(members: readonly Placed[]): void {
    this.host = members.find(({ nodeId }) => nodeId === this.host?.nodeId) ?? this.host
  }

  /** Call when a periodic check finds the replica in sync or its host offline. */
  resetLag(): void {
    this.hasStalledEverywhere = false
    this.#resetProgress()
  }

  #resetProgress(): void {
    this.#stalledChecks = this.#rows = 0
  }

  /**
   * Records a periodic check that found the replica lagging. Returns true after `stalledChecksMax` checks with no new high in
   * `rowsCompared`; the next `choose` then moves the replica.
   */
  recordLag(host: Placed, rowsCompared: number): boolean {
    this.#stalledChecks = rowsCompared > this.#rows ? 0 : this.#stalledChecks + 1
    this.#rows = Math.max(this.#rows, rowsCompared)
    this.#mustMove = this.#stalledChecks >= this.#stalledChecksMax
    if (!this.#mustMove) return false
    this.#stalledAtMs.set(machineOf(host), this.#clock.now())
    this.#resetProgress()
    return true
  }

  /** Call when the host has been failed over. `onDue` must call `choose`. */
  replaceSoon(onDue: () => void): void {
    const failedOver = this.host?.nodeId
    this.#replacing ??= this.#clock.schedule(FAILOVER_HEAD_START_MS, () => {
      this.#replacing = undefined
      this.#mustMove = this.host?.nodeId === failedOver
      onDue()
    })
  }

  choose({ self, candidates, turn, otherHost, isOtherInSync, inSyncPolicy, fitOn }: HostChoice): void {
    const isAwaited = inSyncPolicy !== 'never' && !isOtherInSync
    const isIndispensable = isAwaited && inSyncPolicy === 'always'
    const takenMachine = otherHost && machineOf(otherHost)
    const isHost = ({ nodeId }: Placed): boolean => nodeId === this.host?.nodeId
    // Workers share a disk, but report its state at different times.
    const depletedMachines = new Set(
      candidates.filter(member => member.isDiskDepleted === true).map(machineOf),
    )
    const nowMs = this.#clock.now()
    const fullMachines = new Set(candidates.filter(({ health }) => health !== undefined).map(machineOf))
    // New data or a resync would fill a depleted disk completely, which stops its node. A full node sends neither to its current host.
    const isDepleted = (member: Placed): boolean =>
      depletedMachines.has(machineOf(member)) && (self.health === undefined || !isHost(member))
    const fits = (member: Placed): boolean =>
      isOtherInSync ? fitOn(member) === 'ample' : fitOn(member) !== 'too-large'
    const wouldOverflow = (member: Placed): boolean =>
      !isIndispensable && (isDepleted(member) || !fits(member))
    const usable = this.#withoutStalled(
      candidates.filter(member => machineOf(member) !== takenMachine && !wouldOverflow(member)),
    )
    if (candidates.some(member => isHost(member) && wouldOverflow(member))) this.#mustMove = true
    // A replica would use up the reserve of a host that is low on space, and might not be promotable there.
    const withSpace = usable
      .filter(member => (isHost(member) ? member.health === undefined : !fullMachines.has(machineOf(member))))
      .filter(member => fitOn(member) === 'ample')
    const preferred = withSpace.length > 0 ? withSpace : usable
    const next =
      otherHost === undefined
        ? chooseReplicaHost(self, preferred, turn)
        : chooseHostBeside(self, otherHost, preferred, turn)
    const present = usable.find(isHost)
    if (present !== undefined) this.#hostSeenMs = nowMs
    if (next === undefined || next === present) this.#hostPreferredMs = nowMs
    const isWaitedFor = (!isAwaited || next === undefined) && nowMs - this.#hostSeenMs < HOST_OFFLINE_MS
    const mayStay = !this.#mustMove && (present !== undefined || isWaitedFor)
    const isUrgent =
      next !== undefined &&
      present !== undefined &&
      // A stall may be brief and affect many disks at once. If it lasts, the host fails over or `recordLag` moves the replica.
      present.isDiskStalled !== true &&
      (!preferred.includes(present) ||
        (withSpace.includes(next) && isBetterHost(self, next, present, otherHost)))
    const isDue = isUrgent || nowMs - this.#hostPreferredMs >= REBALANCE_AFTER_MS
    if (this.host !== undefined && mayStay && !isDue) return
    this.host = next
    this.#mustMove = false
    this.#resetProgress()
    this.#hostSeenMs = this.#hostPreferredMs = nowMs
  }

  /**
   * Filters out members on machines where the replica recently stalled. If none remain, the fault may be this node's, so all are returned.
   */
  #withoutStalled(members: readonly Placed[]): readonly Placed[] {
    const sinceMs = this.#clock.now() - AVOIDED_MS
    for (const [machine, atMs] of this.#stalledAtMs) if (atMs <= sinceMs) this.#stalledAtMs.delete(machine)
    const others = members.filter(member => !this.#stalledAtMs.has(machineOf(member)))
    if (others.length > 0) return others
    if (members.length > 0) this.hasStalledEverywhere = true
    this.#stalledAtMs.clear()
    return members
  }

  stop(): void {
    this.#replacing?.cancel()
  }
}
