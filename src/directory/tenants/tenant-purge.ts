/** Removes the data of deleted tenants. Every step can be repeated, so a new leader continues where the last one stopped. */
import { errorMessage } from '../../../core/errors.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import { directoryLimits, type Directory, type DirectoryChange } from '../../../core/ports/directory.ts'
import { namesIn, tenantOfClientId, tenantOfName } from '../../../core/directory/tenant-names.ts'
import type { TenantRegistry } from '../../../core/ports/tenants.ts'
import type { QueueControl } from '../../../core/ports/queues.ts'
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import type { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { RetainedPurge } from './retained-purge.ts'

export interface PurgeContext extends ClockAndLogger {
  readonly broker: {
    readonly coordinator: Coordinator
    readonly forwarder: PeerForwarder
    readonly mqtt: MqttBroker
    readonly queues: QueueControl
  }
  readonly directory: Directory
  readonly tenants: TenantRegistry
  readonly retainedPurge: RetainedPurge
}

/** Bounds the time for which one round of the census blocks the event loop. */
const SESSIONS_PER_ROUND = 2000

export class TenantPurge {
  readonly #context: PurgeContext
  readonly #failures: ThrottledLog
  readonly #running = new Set<string>()
  /** The tenants that all members reported as purged in the previous round. */
  #purged: readonly string[] = []
  #isFlushing = false

  constructor(context: PurgeContext) {
    this.#context = context
    this.#failures = new ThrottledLog(context.clock, (error, count) =>
      context.logger.warn('could not remove the data of a deleted tenant; retrying', {
        event: 'tenant.purge-failed',
        error,
        count,
      }),
    )
  }

  /** Ends some of this member's sessions, and erases its retained messages. Returns the deleted tenants of which it had nothing left. */
  purgeMember(): readonly string[] {
    const { sessions, retained } = this.#context.broker.mqtt
    const { held } = sessions
    const { deleting } = this.#context.tenants
    if (!held.mayExpire) return []
    for (const tenant of deleting) void this.#context.retainedPurge.eraseDeleted(tenant, () => held.mayExpire)
    const withoutSessions = [...deleting].filter(tenant => held.tenantSessions.of(tenant) === 0)
    let left = withoutSessions.length < deleting.size ? SESSIONS_PER_ROUND : 0
    for (const session of held.values()) {
      if (left === 0) break
      if (session.disconnectedAtMs === undefined || session.departure !== undefined) continue
      if (!deleting.has(tenantOfClientId(session.clientId) ?? '')) continue
      held.endOwned(session, 'deleted')
      left--
    }
    const hasOrphans = [...deleting].some(tenant => sessions.orphans.tenantCounts.of(tenant) > 0)
    if (deleting.size === 0 || this.#isFlushing || hasOrphans) return []
    this.#flush()
    return withoutSessions.filter(tenant => retained.limits.tenantMessages.of(tenant) === 0)
  }

  /** A lagging member has yet to receive some of the tenant's messages, so the peers' outboxes must drain between two of its reports. */
  #flush(): void {
    this.#isFlushing = true
    this.#context.broker.forwarder.whenFlushed(unflushed => (this.#isFlushing = unflushed.length > 0))
  }

  /** The leader's part, which continues in the background. `isPurged` is true if no node has any of the tenant's data. */
  purgeCluster(isPurged: (tenant: string) => boolean): void {
    const deleting = [...this.#context.tenants.deleting]
    // Two rounds must agree, because one can miss a session that migrates between two members' reports.
    const finished = this.#purged.filter(isPurged)
    this.#purged = deleting.filter(isPurged)
    for (const tenant of deleting) {
      if (this.#running.has(tenant)) continue
      this.#running.add(tenant)
      void this.#remove(tenant, finished.includes(tenant))
        .catch((error: unknown) => this.#failures.note(errorMessage(error)))
        .finally(() => this.#running.delete(tenant))
    }
  }

  async #remove(tenant: string, releasesName: boolean): Promise<void> {
    const { broker, directory } = this.#context
    const namesOf = (kind: 'users' | 'roles') => namesIn(tenant, directory.cache.names(kind))
    const write = (plan: () => DirectoryChange[]) =>
      directory.write(() => (this.#mayRemove(tenant) ? plan() : []))
    for (const { name } of broker.queues.declared())
      if (tenantOfName(name) === tenant && this.#mayRemove(tenant)) await broker.queues.delete(name)
    for (const kind of ['users', 'roles'] as const) {
      const batch = () =>
        namesOf(kind)
          .slice(0, directoryLimits.writeRecords)
          .map(name => ({ kind, name }))
      while (this.#mayRemove(tenant) && batch().length > 0) await write(batch)
    }
    if (releasesName && namesOf('users').length + namesOf('roles').length === 0)
      await write(() => this.#release(tenant))
  }

  /** Returns the changes that free the name and record the deletion. At the limit, the oldest such record makes room. */
  #release(name: string): DirectoryChange[] {
    const { cache } = this.#context.directory
    const kind = 'deletedTenants'
    const evicted = cache
      .names(kind)
      .filter(other => other !== name)
      .map(other => ({ other, revision: cache.get(kind, other)?.revision ?? 0 }))
      .sort((a, b) => b.revision - a.revision)
      .slice(directoryLimits.records[kind] - 1)
    return [
      { kind: 'tenants', name },
      { kind, name, record: { deletedAtMs: Math.floor(this.#context.clock.wallNow()) } },
      ...evicted.map(({ other }): DirectoryChange => ({ kind, name: other })),
    ]
  }

  /** Checked before each step: under another leader, the name may already belong to a new tenant. */
  #mayRemove(tenant: string): boolean {
    const { broker, tenants } = this.#context
    return (
      tenants.deleting.has(tenant) &&
      broker.coordinator.leadership.isLeading &&
      broker.mqtt.sessions.held.mayExpire
    )
  }
}
