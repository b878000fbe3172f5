/** Decides whether there is space for a retained message, and reports those for which there is none. */
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { RetainedEntry, RetainedIndex } from '../../../core/ports/retained.ts'
import type { RetainedSharing } from '../../../core/ports/retained-sharing.ts'
import { exceedsShare } from '../../../core/ports/tenants.ts'
import { isTombstone, payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import { TenantCounter } from '../../../core/directory/tenant-counter.ts'
import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import type { MqttServices } from '../mqtt-services.ts'

export type LimitServices = Pick<MqttServices, 'clock' | 'room' | 'stats' | 'options' | 'logger'> &
  Partial<Pick<MqttServices, 'access'>>

/** While the node's heap or disk is nearly full, a message may exceed the one it replaces by at most this many bytes. */
const GROWTH_BYTES = 4096

export class RetainedLimits {
  readonly tenantMessages = new TenantCounter()
  readonly #tenantBytes = new TenantCounter()
  readonly #index: RetainedIndex
  readonly #services: LimitServices
  readonly #sharing: () => RetainedSharing | undefined
  readonly #log: ThrottledLog
  /** Unlike the index's size, this excludes the node's own `$SYS` statistics. */
  #messageCount = 0
  /** The tenants' payloads that only other nodes store. They count towards a share, or a tenant could fill those nodes through this one. */
  #absentBytes = 0

  constructor(index: RetainedIndex, services: LimitServices, sharing: () => RetainedSharing | undefined) {
    this.#sharing = sharing
    this.#index = index
    this.#services = services
    this.#log = new ThrottledLog(services.clock, (topic, count) =>
      services.logger.warn(
        'retained messages were not stored: this node is at retained.messagesMax or retained.bytesMax, or short of memory or disk, or a tenant is at its retainedMax or its share of these limits; raise the limit or delete retained messages',
        { event: 'retained.limit-reached', topic: printable(topic, limits.loggedNameLengthMax), count },
      ),
    )
  }

  /**
   * True if a message from this node can be retained. The configured limits never prevent a deletion, or an update that is no larger.
   * `isAdmitted` skips `exceedsCapacity` for a message that has passed it and will be acknowledged: the heap may have filled up since.
   */
  hasRoomFor(topic: string, payloadBytes: number, propertyBytes: number, isAdmitted = false): boolean {
    if (payloadBytes === 0) return true
    if (
      (!isAdmitted && this.exceedsCapacity(topic, payloadBytes)) ||
      this.#exceedsTenantQuota(topic, payloadBytes + propertyBytes)
    )
      return false
    const { retainedMessagesMax, retainedBytesMax } = this.#services.options
    const hasBytes = this.#index.byteCount < retainedBytesMax
    if (hasBytes && this.#messageCount < retainedMessagesMax) return true
    const known = this.#index.get(topic) as RetainedEntry | undefined
    if (known === undefined) return false
    return hasBytes || payloadBytes + propertyBytes <= payloadBytesOf(known) + (known.properties?.length ?? 0)
  }

  /** True if the heap or disk is nearly full, and the payload would add a topic or enlarge a topic's message by over `GROWTH_BYTES`. */
  exceedsCapacity(topic: string, payloadBytes: number): boolean {
    if (payloadBytes === 0 || this.hasSpace) return false
    const knownBytes = this.#payloadBytesOf(topic) ?? 0
    return knownBytes === 0 || payloadBytes > knownBytes + GROWTH_BYTES
  }

  /** True if space is low, and the shared index has not said yet whether it has the topic. */
  awaitsLookup(topic: string): boolean {
    return !this.hasSpace && this.#payloadBytesOf(topic) === undefined
  }

  /** True if a will, which cannot await the lookup, may be left to the members with an index, which store it only as an update. */
  mayPassOn(topic: string, payloadBytes: number): boolean {
    return payloadBytes <= GROWTH_BYTES && this.awaitsLookup(topic)
  }

  get hasSpace(): boolean {
    return this.#sharing()?.hasSpace ?? !this.#services.room.isFull
  }

  /** See `RetainedSharing.payloadBytesOf`. */
  #payloadBytesOf(topic: string): number | undefined {
    const known = this.#index.get(topic) as RetainedEntry | undefined
    if (known !== undefined) return payloadBytesOf(known)
    const sharing = this.#sharing()
    return sharing === undefined ? 0 : sharing.payloadBytesOf(topic)
  }

  /** True if the message cannot be retained, and either its topic would keep an older one or its tenant is at its quota. */
  blocksUpdate(topic: string, payloadBytes: number, propertyBytes: number): boolean {
    if (this.hasRoomFor(topic, payloadBytes, propertyBytes)) return false
    return (
      this.#index.get(topic) !== undefined || this.#exceedsTenantQuota(topic, payloadBytes + propertyBytes)
    )
  }

  /** Called when a topic's entry changes. */
  changed(topic: string, before: RetainedEntry | undefined, after: RetainedEntry | undefined): void {
    const added = messageCount(after) - messageCount(before)
    this.#messageCount += added
    const tenant = tenantOfTopic(topic)
    if (tenant === undefined) return
    this.tenantMessages.add(tenant, added)
    this.#tenantBytes.add(tenant, clusterBytes(after) - clusterBytes(before))
    this.#absentBytes += (after?.absentBytes ?? 0) - (before?.absentBytes ?? 0)
  }

  /** Checks the tenant's `retainedMax` and its share of the configured limits. `bytes` are those of the payload and the properties. */
  #exceedsTenantQuota(topic: string, bytes: number): boolean {
    const tenant = tenantOfTopic(topic)
    if (tenant === undefined) return false
    const quotas = this.#services.access?.policy.rules?.tenants?.active.get(tenant)
    if (quotas === undefined) return false
    const { retainedMessagesMax, retainedBytesMax } = this.#services.options
    const count = this.tenantMessages.of(tenant) + 1
    const isCountFull =
      count > (quotas.retainedMax ?? Infinity) ||
      exceedsShare(count, this.#messageCount + 1, retainedMessagesMax)
    const size = Buffer.byteLength(topic) + bytes
    const totalBytes = this.#index.byteCount + this.#absentBytes + size
    const areBytesFull = exceedsShare(this.#tenantBytes.of(tenant) + size, totalBytes, retainedBytesMax)
    if (!isCountFull && !areBytesFull) return false
    const known = this.#index.get(topic) as RetainedEntry | undefined
    return known === undefined || (areBytesFull && size > clusterBytes(known))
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

/** Returns the size of a message, wherever its payload is stored. */
function clusterBytes(entry: RetainedEntry | undefined): number {
  if (entry === undefined || isTombstone(entry)) return 0
  return Buffer.byteLength(entry.topic) + payloadBytesOf(entry) + (entry.properties?.length ?? 0)
}
