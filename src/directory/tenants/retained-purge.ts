/** Erases the retained messages of deleted tenants on this member. Nothing is published, so no other broker or subscriber is affected. */
import { pause } from '../../../core/backoff.ts'
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import type { TenantRegistry } from '../../../core/ports/tenants.ts'
import { dollarPrefix, fullTopic, tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import type { RetainedMessages } from '../../mqtt/retained/retained-messages.ts'

const STEPS_PER_TURN = 500

export class RetainedPurge {
  readonly #clock: Clock
  readonly #retained: RetainedMessages
  readonly #tenants: TenantRegistry
  readonly #running = new Set<string>()

  constructor(clock: Clock, retained: RetainedMessages, tenants: TenantRegistry) {
    this.#clock = clock
    this.#retained = retained
    this.#tenants = tenants
  }

  /** Erases the messages of a tenant that is being deleted, for as long as `mayContinue`. */
  async eraseDeleted(tenant: string, mayContinue: () => boolean): Promise<void> {
    if (this.#running.has(tenant)) return
    this.#running.add(tenant)
    let steps = 0
    for (const topic of this.#topicsOf(tenant, Infinity)) {
      if (!mayContinue() || !this.#tenants.deleting.has(tenant)) break
      if (topic !== undefined) this.#retained.erase(topic)
      if (++steps % STEPS_PER_TURN === 0) await pause(this.#clock, 0)
    }
    this.#running.delete(tenant)
  }

  /** At startup, erases the messages of the tenants whose deletion this node's store has missed. It was last in use at `storedAtMs`. */
  eraseMissed(directory: DirectoryReader, storedAtMs: number): void {
    for (const tenant of [...this.#retained.limits.tenantMessages.counts.keys()]) {
      const deletion = directory.get('deletedTenants', tenant)
      if (deletion === undefined) continue
      const successor = this.#tenants.active.get(tenant)
      // A deletion takes two rounds of the census, so the margin for clock skew spares no message of the deleted tenant.
      const beforeMs = Math.min(deletion.deletedAtMs, successor?.createdAtMs ?? Infinity) - STAMP_AHEAD_MS_MAX
      // Unless the name changed hands while this node was down, the messages are the successor's.
      if (successor !== undefined && (beforeMs < storedAtMs || beforeMs > this.#clock.wallNow())) continue
      for (const topic of this.#topicsOf(tenant, beforeMs))
        if (topic !== undefined) this.#retained.erase(topic, true)
    }
  }

  /** Yields undefined for each step that finds no message. */
  *#topicsOf(tenant: string, beforeMs: number): Generator<string | undefined> {
    for (const filter of [fullTopic(tenant, '#'), `${dollarPrefix(tenant)}#`, '$queue/#', '$stream/#'])
      for (const message of this.#retained.walk(filter)) {
        if (this.#retained.limits.tenantMessages.of(tenant) === 0) return
        const isOld = message?.stamp !== undefined && wallMsOf(message.stamp.time) < beforeMs
        yield isOld && tenantOfTopic(message.topic) === tenant ? message.topic : undefined
      }
  }
}
