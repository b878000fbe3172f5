/**
 * Ends abandoned sessions before their expiry, when the node or the coordination store is running out of space, or when a tenant's new
 * session would exceed its quota (PROTOCOL 7.6). A session is abandoned once its client has been offline for `limits.abandonedAfterMs`.
 *
 * Invariant: no other session ends early, and none does if the operator has set `sessions.expiryIntervalMax`. Empty sessions end before
 * those with messages, and older ones before newer ones.
 */
import { pause } from '../../../../core/backoff.ts'
import { runSlice } from '../../../../core/collections/run-slice.ts'
import { tenantOfClientId } from '../../../../core/directory/tenant-names.ts'
import { limits } from '../../../../core/limits.ts'
import { STORE_SETTLE_MS, storeShortageOf } from '../../../../core/store-shortage.ts'
import type { MqttServices } from '../../mqtt-services.ts'
import type { HeldSessions } from '../held-sessions.ts'
import type { Session } from '../session.ts'
import { isEmpty, OldestSessions } from './oldest-sessions.ts'
import { ShortageSteps, type Shortage } from './shortage-steps.ts'

/** A heap lacks headroom for 30 seconds after a single high reading. */
const NEARLY_FULL: Shortage = { confirmMs: 45_000, settleMs: 45_000 }
/** A full node collects its garbage every ten seconds, and compacts its store more often. */
const FULL: Shortage = { confirmMs: 10_000, settleMs: 10_000 }
/** Sessions that one step can end, and that a tenant can replace between two searches. */
const SESSIONS_PER_STEP_MAX = 20_000
const TENANT_SEARCH_INTERVAL_MS = 60_000
/** From this fraction of its quota on, a tenant's abandoned sessions are looked up in advance. */
const TENANT_NEARLY_FULL = 0.9
/** A slice takes about 10 ms at most. */
const EXAMINED_PER_SLICE = 5000
const ENDED_PER_SLICE = 100
const SLICE_PAUSE_MS = 10
const LOG_INTERVAL_MS = 60_000
const WARNING_MS = 3_600_000

const CAUSES = {
  node: 'the node is short of memory or disk space',
  etcd: 'etcd is near its quota',
  tenant: 'a tenant has reached its session quota (sessionsMax)',
} as const

type Cause = keyof typeof CAUSES

export const earlyEndCauses = Object.keys(CAUSES) as readonly Cause[]

export class AbandonedSessions {
  /** The sessions that have ended early, by cause. */
  readonly ended: Record<Cause, number> = { node: 0, etcd: 0, tenant: 0 }
  readonly #services: MqttServices
  readonly #held: HeldSessions
  readonly #mayEnd: () => boolean
  readonly #steps = { node: new ShortageSteps(), etcd: new ShortageSteps() }
  /** The abandoned sessions of the tenants that are nearly full. The last one ends first. */
  #ofTenant = new Map<string, Session[]>()
  #nextTenantSearchMs = -Infinity
  #isBusy = false
  #last: { readonly cause: Cause; readonly atMs: number } | undefined
  readonly #unlogged = new Map<Cause, { sessions: number; messages: number }>()
  #nextLogMs = -Infinity

  /** `mayEnd` is false while some sessions are cold, unverified or being handed over. */
  constructor(services: MqttServices, held: HeldSessions, mayEnd: () => boolean) {
    this.#services = services
    this.#held = held
    this.#mayEnd = mayEnd
  }

  /** Describes the latest early end of sessions, for an hour. */
  get warning(): string | undefined {
    const last = this.#last
    if (last === undefined || this.#services.timeline.now() - last.atMs > WARNING_MS) return undefined
    return describe(last.cause)
  }

  /** Call every second. */
  check(): void {
    if (this.#services.options.expiryIntervalMax < Infinity) return
    const nowMs = this.#services.timeline.now()
    this.#log(nowMs)
    const due = (['node', 'etcd'] as const).filter(cause =>
      this.#steps[cause].isDue(this.#shortageOf(cause), nowMs),
    )
    if (this.#isBusy || !this.#mayEnd()) return
    if (due[0] !== undefined) void this.#exclusively(this.#step(due[0]))
    else if (nowMs >= this.#nextTenantSearchMs) void this.#exclusively(this.#searchTenants())
  }

  /** Ends one of the tenant's abandoned sessions, if this member knows of any. */
  endOneOf(tenant: string): void {
    const sessions = this.#ofTenant.get(tenant) ?? []
    for (let session; (session = sessions.pop()) !== undefined;) if (this.#end(session, 'tenant')) return
  }

  #shortageOf(cause: 'node' | 'etcd'): Shortage | undefined {
    const { room, storeSize } = this.#services
    if (cause === 'node') return room.isFull ? FULL : room.lacksHeadroom ? NEARLY_FULL : undefined
    const shortage = storeShortageOf(storeSize?.status)
    if (shortage === undefined) return undefined
    const { fraction, sparesMessages } = shortage
    const countMin = Math.ceil(fraction * this.#held.clientCount)
    return { confirmMs: NEARLY_FULL.confirmMs, settleMs: STORE_SETTLE_MS, countMin, sparesMessages }
  }

  async #exclusively(work: Promise<void>): Promise<void> {
    this.#isBusy = true
    await work
    this.#isBusy = false
  }

  async #step(cause: 'node' | 'etcd'): Promise<void> {
    const steps = this.#steps[cause]
    const oldest = new OldestSessions(SESSIONS_PER_STEP_MAX)
    await this.#search(session => oldest.add(session))
    const shortage = this.#shortageOf(cause)
    const chosen = shortage === undefined ? [] : steps.choose(oldest, shortage)
    // A session that has received a message since the search waits for its turn among those with messages.
    const wereEmpty = new Set(oldest.empty.first(chosen.length))
    await this.#inSlices(chosen.values(), ENDED_PER_SLICE, session => {
      const isStillChosen = isEmpty(session) || !wereEmpty.has(session)
      if (isStillChosen && this.#shortageOf(cause) !== undefined) this.#end(session, cause)
    })
    steps.stepped(this.#services.timeline.now())
  }

  async #searchTenants(): Promise<void> {
    const { access, timeline } = this.#services
    const found = new Map<string, OldestSessions>()
    for (const [tenant, { sessionsMax = Infinity }] of access.policy.rules?.tenants?.active ?? [])
      if (this.#held.sessionsOf(tenant) >= sessionsMax * TENANT_NEARLY_FULL)
        found.set(tenant, new OldestSessions(SESSIONS_PER_STEP_MAX))
    if (found.size > 0) {
      this.#nextTenantSearchMs = timeline.now() + TENANT_SEARCH_INTERVAL_MS
      await this.#search(session => found.get(tenantOfClientId(session.clientId) ?? '')?.add(session))
    }
    this.#ofTenant = new Map()
    for (const [tenant, { empty, withMessages }] of found) {
      const sessions = empty.first().concat(withMessages.first()).slice(0, SESSIONS_PER_STEP_MAX)
      this.#ofTenant.set(tenant, sessions.reverse())
    }
  }

  #search(onFound: (session: Session) => void): Promise<void> {
    const nowMs = this.#services.timeline.now()
    return this.#inSlices(this.#held.loaded.values(), EXAMINED_PER_SLICE, session => {
      if (isAbandoned(session, nowMs)) onFound(session)
    })
  }

  async #inSlices(
    sessions: Iterator<Session>,
    size: number,
    visit: (session: Session) => void,
  ): Promise<void> {
    while (!runSlice(sessions, size, visit)) await pause(this.#services.clock, SLICE_PAUSE_MS)
  }

  /** Returns false if the session has ended or is no longer abandoned, or if no session may end now. */
  #end(session: Session, cause: Cause): boolean {
    const atMs = this.#services.timeline.now()
    const isHeld = this.#held.loaded.get(session.clientId) === session
    if (!isHeld || !isAbandoned(session, atMs) || !this.#mayEnd()) return false
    const unlogged = this.#unlogged.getOrInsert(cause, { sessions: 0, messages: 0 })
    unlogged.sessions++
    unlogged.messages += session.queuedCount
    this.ended[cause]++
    this.#last = { cause, atMs }
    this.#held.endOwned(session, cause === 'tenant' ? 'quota' : 'shortage')
    return true
  }

  #log(nowMs: number): void {
    if (this.#unlogged.size === 0 || nowMs < this.#nextLogMs) return
    this.#nextLogMs = nowMs + LOG_INTERVAL_MS
    for (const [cause, counts] of this.#unlogged)
      this.#services.logger.warn(describe(cause), { event: 'session.ended-early', cause, ...counts })
    this.#unlogged.clear()
  }
}

function isAbandoned({ disconnectedAtMs = Infinity, departure, isClient }: Session, nowMs: number): boolean {
  return nowMs - disconnectedAtMs > limits.abandonedAfterMs && departure === undefined && isClient
}

function describe(cause: Cause): string {
  return `sessions that had been offline for over seven days were ended before their expiry, because ${CAUSES[cause]}`
}
