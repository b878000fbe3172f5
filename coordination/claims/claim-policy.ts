/**
 * Decides what happens to a session whose owner is dead when its client wants to resume it (PROTOCOL 3.5 and 7).
 *
 * It applies `sessions.onOwnerLost` and tracks when each incarnation disappeared; `ClaimContest` verifies that
 * the owner is dead. The grace period of one lease TTL only protects state on a disk that may return, so claims that
 * need no state do not wait.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { limits, NEVER_EXPIRES } from '../../core/limits.ts'
import { incarnationName } from '../../core/ports/subscription-mode.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { FAILOVER_GRACE_MS } from '../replication/replica-record-watcher.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { StoredOwnership } from '../records/session-record.ts'
import { parseRecord } from '../records/json-record.ts'

/**
 * `wait`: refuse until the owner returns, fails over or is retired, or the session expires. `fresh`: drop the state after the grace period
 * if no failover is pending.
 */
export type OwnerLostPolicy = 'wait' | 'fresh'

/** Death record of an incarnation, written by the leader, or by the node itself if it left drained. */
export interface StoredDeath {
  /** When the death was recorded, in ms by the writer's wall clock. */
  readonly atMs: number
  /** True if the node shut down with no session state left on its disk. */
  readonly drained: boolean
}

export interface PolicyContext {
  readonly clock: Clock
  readonly onOwnerLost: OwnerLostPolicy
  /** How long to wait for a dead owner before its session state may be abandoned. */
  readonly ownerLostGraceMs: number
  readonly pausedWithin: (periodMs: number) => number
}

export class ClaimPolicy {
  readonly #context: PolicyContext
  #live = new Set<string>()
  /** When each incarnation was found missing, by `Clock.now`. A death record may backdate it; see `#deadForMs`. */
  readonly #noticed = new Map<string, { readonly atMs: number; readonly wasMember: boolean }>()

  constructor(context: PolicyContext) {
    this.#context = context
  }

  onMembersChanged(members: readonly IncarnationRef[]): void {
    const live = new Set(members.map(member => incarnationName(member.nodeId, member.incarnation)))
    for (const key of this.#live) if (!live.has(key)) this.#notice(key, this.#context.clock.now(), true)
    for (const key of live) this.#noticed.delete(key)
    this.#live = live
  }

  /**
   * Decides about a dead owner's session state. `nothing-held`: the owner left drained or the session has expired. `give-up`: the state
   * may be abandoned, and is lost. `refuse`: the claim must be retried later. `isAwaited` is true if a failover for the owner is pending.
   */
  judge(
    owner: StoredOwnership,
    death: StoredDeath | undefined,
    isAwaited: boolean,
  ): 'nothing-held' | 'give-up' | 'refuse' {
    if (death?.drained === true) return 'nothing-held'
    const deadForMs = this.#deadForMs(incarnationName(owner.node, owner.incarnation), death)
    const { onOwnerLost, ownerLostGraceMs, pausedWithin } = this.#context
    // Expiry is delayed by the grace period, because nodes notice the failure at different times, and further by a pending failover.
    const graceMs = ownerLostGraceMs + pausedWithin(deadForMs) + (isAwaited ? FAILOVER_GRACE_MS : 0)
    const isOver = owner.expiry !== NEVER_EXPIRES && deadForMs > owner.expiry * 1000 + graceMs
    if (isOver) return 'nothing-held'
    if (isAwaited) return 'refuse'
    return onOwnerLost === 'fresh' && deadForMs >= graceMs ? 'give-up' : 'refuse'
  }

  /** True if this node saw the owner leave so recently that a pending failover is awaited, whatever the death record says. */
  hasJustLeft(owner: StoredOwnership): boolean {
    const noticed = this.#noticed.get(incarnationName(owner.node, owner.incarnation))
    return noticed?.wasMember === true && this.#context.clock.now() - noticed.atMs < FAILOVER_GRACE_MS
  }

  /** Time since the owner died: by this node's monotonic clock if it saw that happen, and otherwise by the death record. */
  downForMs(owner: StoredOwnership, death: StoredDeath | undefined): number {
    const name = incarnationName(owner.node, owner.incarnation)
    const deadForMs = this.#deadForMs(name, death)
    if (death === undefined || this.#noticed.get(name)?.wasMember === true) return deadForMs
    return Math.max(deadForMs, this.#context.clock.wallNow() - death.atMs)
  }

  /**
   * Time since this node first found the incarnation missing. If that is now, the death record backdates it, by at most the grace
   * period: the record uses wall clocks and may be from an earlier outage, and a wrong local clock must not expire sessions.
   */
  #deadForMs(key: string, death: StoredDeath | undefined): number {
    const { clock, ownerLostGraceMs } = this.#context
    const nowMs = clock.now()
    const recordedForMs = death === undefined ? 0 : Math.max(0, clock.wallNow() - death.atMs)
    if (!this.#noticed.has(key)) this.#notice(key, nowMs - Math.min(recordedForMs, ownerLostGraceMs), false)
    return nowMs - (this.#noticed.get(key)?.atMs ?? nowMs)
  }

  #notice(key: string, atMs: number, wasMember: boolean): void {
    this.#noticed.set(key, { atMs, wasMember })
    evictOldest(this.#noticed, limits.noticedDeathsMax)
  }
}

export function decodeStoredDeath(value: Uint8Array): StoredDeath | undefined {
  const { atMs, drained } = parseRecord(value) ?? {}
  return typeof atMs === 'number' && typeof drained === 'boolean' ? { atMs, drained } : undefined
}
