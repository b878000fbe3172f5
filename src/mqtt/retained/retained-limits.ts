/** Decides whether there is space for a retained message, and reports those for which there is none. */
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { RetainedEntry, RetainedIndex } from '../../../core/ports/retained.ts'
import { isTombstone, payloadBytesOf } from '../../../core/retained-entry.ts'
import { tenantOfTopic } from '../../../core/tenant-names.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { TenantCounter } from '../tenants/tenant-counter.ts'

export type LimitServices = Pick<MqttServices, 'clock' | 'room' | 'stats' | 'options' | 'logger'> &
  Partial<Pick<MqttServices, 'access'>>

/** While the node's heap or disk is nearly full, a message may exceed the one it replaces by at most this many bytes. */
const GROWTH_BYTES = 4096

export class RetainedLimits {
  readonly tenantMessages = new TenantCounter()
  readonly #index: RetainedIndex
  readonly #services: LimitServices
  readonly #log: ThrottledLog
  /** Unlike the index's size, this excludes the node's own `$SYS` statistics. */
  #messageCount = 0

  constructor(index: RetainedIndex, services: LimitServices) {
    this.#index = index
    this.#services = services
    this.#log = new ThrottledLog(services.clock, (topic, count) =>
      services.logger.warn(
        'retained messages were not stored: this node is at retained.messagesMax or retained.bytesMax, or short of memory or disk, or a tenant is at its retainedMax; raise the limit or delete retained messages',
        { event: 'retained.limit-reached', topic: printable(topic, limits.loggedNameLengthMax), count },
      ),
    )
  }

  /** True if a message from this node can be retained. The configured limits never prevent a deletion, or an update that is no larger. */
  hasRoomFor(topic: string, payloadBytes: number, propertyBytes: number): boolean {
    if (payloadBytes === 0) return true
    if (this.exceedsCapacity(topic, payloadBytes) || this.#exceedsTenantQuota(topic)) return false
    const { retainedMessagesMax, retainedBytesMax } = this.#services.options
    const hasBytes = this.#index.byteCount < retainedBytesMax
    if (hasBytes && this.#messageCount < retainedMessagesMax) return true
    const known = this.#index.get(topic) as RetainedEntry | undefined
    if (known === undefined) return false
    return hasBytes || payloadBytes + propertyBytes <= payloadBytesOf(known) + (known.properties?.length ?? 0)
  }

  /** True if the heap or disk is nearly full, and the payload would add a topic or enlarge a topic's message by over `GROWTH_BYTES`. */
  exceedsCapacity(topic: string, payloadBytes: number): boolean {
    if (payloadBytes === 0 || !this.#services.room.isFull) return false
    const known = this.#index.get(topic)
    return known === undefined || payloadBytes > payloadBytesOf(known as RetainedEntry) + GROWTH_BYTES
  }

  /** True if the message cannot be retained, and either its topic would keep an older one or its tenant is at its quota. */
  blocksUpdate(topic: string, payloadBytes: number, propertyBytes: number): boolean {
    if (this.hasRoomFor(topic, payloadBytes, propertyBytes)) return false
    return this.#index.get(topic) !== undefined || this.#exceedsTenantQuota(topic)
  }

  /** Called when a topic's entry changes. */
  changed(topic: string, before: RetainedEntry | undefined, after: RetainedEntry | undefined): void {
    const added = messageCount(after) - messageCount(before)
    this.#messageCount += added
    const tenant = tenantOfTopic(topic)
    if (tenant !== undefined) this.tenantMessages.add(tenant, added)
  }

  #exceedsTenantQuota(topic: string): boolean {
    const tenant = tenantOfTopic(topic)
    if (tenant === undefined) return false
    const quotas = this.#services.access?.policy.rules?.tenants?.active.get(tenant)
    return (
      this.tenantMessages.of(tenant) >= (quotas?.retainedMax ?? Infinity) &&
      this.#index.get(topic) === undefined
    )
  }

  /** Counts and logs a message that was not retained. */
  report(topic: string): void {
    this.#services.stats.retainedRefused++
    this.#log.note(topic)
  }
}

function messageCount(entry: RetainedEntry | undefined): number {
  return entry === undefined || isTombstone(entry) ? 0 : 1
}
