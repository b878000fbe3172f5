/**
 * Every two seconds the leader asks each member for its tenants' session counts, and tells it those of the other members from the previous
 * round. The same exchange drives the deletion of tenants. A cluster without tenants sends nothing.
 */
import type { Timer } from '../../../core/ports/clock.ts'
import type { TenantCensus } from '../../../core/ports/operator/tenant-control.ts'
import type { TenantCounts, TenantReport } from '../../../core/ports/tenants.ts'
import { TenantCounter } from '../../../core/directory/tenant-counter.ts'
import { TenantPurge, type PurgeContext } from './tenant-purge.ts'

/** Resolves with undefined if the member does not respond. */
type AskForReport = (member: string, sessionsElsewhere: TenantCounts) => Promise<TenantReport | undefined>

const ROUND_INTERVAL_MS = 2000

export class ClusterCensus implements TenantCensus {
  readonly #context: PurgeContext
  readonly #purge: TenantPurge
  /** The latest session counts, by member. */
  #sessions = new Map<string, TenantCounts>()
  #timer: Timer | undefined
  #isAsking = false

  constructor(context: PurgeContext) {
    this.#context = context
    this.#purge = new TenantPurge(context)
  }

  start(ask: AskForReport): void {
    const { clock, broker, tenants } = this.#context
    this.#timer = clock.repeat(ROUND_INTERVAL_MS, () => {
      if (this.#isAsking || tenants.active.size + tenants.deleting.size === 0) return
      if (!broker.coordinator.leadership.isLeading) return
      this.#isAsking = true
      void this.#round(ask).finally(() => (this.#isAsking = false))
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Handles the leader's request. */
  report(sessionsElsewhere: TenantCounts): TenantReport {
    const { held } = this.#context.broker.mqtt.sessions
    held.tenantSessionsElsewhere = new Map(sessionsElsewhere)
    const purged = this.#purge.purgeMember()
    return { sessions: [...held.tenantSessions.counts], purged }
  }

  usageOf(tenant: string): ReturnType<TenantCensus['usageOf']> {
    const { sessions, retained } = this.#context.broker.mqtt
    return { sessions: sessions.held.sessionsOf(tenant), retained: retained.limits.tenantMessages.of(tenant) }
  }

  async #round(ask: AskForReport): Promise<void> {
    const { coordinator, forwarder } = this.#context.broker
    const before = coordinator.members
    const members = before
      .filter(({ promotedReplica }) => promotedReplica === undefined)
      .map(({ nodeId }) => nodeId)
    const totals = new TenantCounter()
    for (const member of members)
      for (const [tenant, count] of this.#sessions.get(member) ?? []) totals.add(tenant, count)
    const reports = await Promise.all(
      members.map(member => {
        const own = new Map(this.#sessions.get(member))
        return ask(
          member,
          Array.from(totals.counts, ([tenant, total]) => [tenant, total - (own.get(tenant) ?? 0)]),
        )
      }),
    )
    this.#sessions = new Map(
      members.map((member, i) => [member, reports[i]?.sessions ?? this.#sessions.get(member) ?? []]),
    )
    const isComplete =
      forwarder.peers.offlineNodes.length + coordinator.unseen.list.length === 0 &&
      [...before, ...coordinator.members].every(({ nodeId }) => members.includes(nodeId))
    this.#purge.purgeCluster(tenant => isComplete && reports.every(report => report?.purged.includes(tenant)))
  }
}
