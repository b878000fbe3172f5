/** Erases the retained messages of deleted tenants on this member. Nothing is published, so no other broker or subscriber is affected. */
import { pause } from '../../../core/backoff.ts'
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { TenantRegistry } from '../../../core/ports/tenants.ts'
import { dollarPrefix, fullTopic, tenantOfTopic } from '../../../core/tenant-names.ts'
import type { RetainedMessages } from '../../mqtt/retained/retained-messages.ts'

const STEPS_PER_TURN = 500

export class RetainedPurge {
  readonly #clock: Clock
  readonly #retained: RetainedMessages
  readonly #tenants: TenantRegistry
  readonly #running = new Set<string>()
  /** The creation time of each tenant at the last `eraseInherited`. */
  #checked = new Map<string, number | undefined>()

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

  /**
   * Erases the messages that are older than their tenant, for the tenants created after `sinceMs`. Only a restored or forgotten node
   * brings such messages. It takes one turn, so that no client of the new tenant can read them.
   */
  eraseInherited(sinceMs: number): void {
    const { active } = this.#tenants
    for (const [tenant, { createdAtMs = 0 }] of active) {
      if (createdAtMs <= sinceMs || this.#checked.get(tenant) === createdAtMs) continue
      const beforeMs = createdAtMs - STAMP_AHEAD_MS_MAX
      // A creation time in the future is from a wrong clock, and would cover the tenant's own messages.
      if (beforeMs > this.#clock.wallNow()) continue
      for (const topic of this.#topicsOf(tenant, beforeMs))
        if (topic !== undefined) this.#retained.erase(topic)
    }
    this.#checked = new Map(Array.from(active, ([tenant, { createdAtMs }]) => [tenant, createdAtMs]))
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
