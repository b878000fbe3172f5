/** Decides whether there is space for a retained message, and reports those for which there is none. */
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { RetainedEntry, RetainedIndex } from '../../../core/ports/retained.ts'
import type { RetainedSharing } from '../../../core/ports/retained-sharing.ts'
import { exceedsShare } from '../../../core/ports/tenants.ts'
import {
  messageBytesOf,
  versionOf,
  type LimitUsage,
  type RetainedMaxima,
  type StoredVersion,
} from '../../../core/retained/limit-usage.ts'
import { isTombstone } from '../../../core/retained/retained-entry.ts'
import { TenantCounter } from '../../../core/directory/tenant-counter.ts'
import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { loggedName } from '../client-warning.ts'

export type LimitServices = Pick<MqttServices, 'clock' | 'room' | 'stats' | 'options' | 'logger'> &
  Partial<Pick<MqttServices, 'access'>>

/** While the node's heap or disk is nearly full, a message may exceed the one it replaces by at most this many bytes. */
const GROWTH_BYTES = 4096
/** At a byte limit, a message may still grow to this size, so that a device's "offline" can replace its shorter "online". */
const STATUS_BYTES_MAX = 128
/**
 * Wills may exceed both limits by this factor, because they cannot be refused. A status may exceed `retained.bytesMax` by it, because
 * refusing an MQTT 3 device disconnects it with every attempt.
 */
const RESERVE_FACTOR = 1.1
/**
 * A worker without an index looks topics up from this many messages before a limit. Until then it counts updates as new topics, and the
 * margin keeps that error from causing a refusal.
 */
const LOOKUP_MARGIN_MESSAGES = 64
/**
 * Other members count batched messages about two seconds late, so new topics and a tenant's messages are batched only this far from a
 * limit.
 */
const SPARE_MESSAGES_MIN = 10_000
const SPARE_SHARE_MIN = 0.1

/** Its `LimitUsage` describes this member's own store. */
export class RetainedLimits implements LimitUsage {
  count = 0
  /** The payloads that only other nodes store. */
  absentBytes = 0
  tenantAbsentBytes = 0
  readonly tenantMessages = new TenantCounter()
  readonly tenantBytes = new TenantCounter()
  /** How many unknown topics may exceed a limit. Above 0 while other nodes may have topics that this one has never received. */
  overshootMax: () => number = () => 0
  /** Lowers this node's own limits. */
  clusterMaxima: RetainedMaxima = { messagesMax: Infinity, bytesMax: Infinity }
  readonly #index: RetainedIndex
  readonly #services: LimitServices
  readonly #sharing: () => RetainedSharing | undefined
  readonly #log: ThrottledLog
  #newestTopic: string | undefined
  /** The last unknown topic that was treated as an update at a limit, and the number of such topics that this process has stored. */
  #overshootTopic: string | undefined
  #overshootCount = 0
  /** True if a peer's message was rejected because the heap or disk was nearly full. `isShort` resets it once there is space again. */
  #hasRejectedEntries = false

  constructor(index: RetainedIndex, services: LimitServices, sharing: () => RetainedSharing | undefined) {
    this.#sharing = sharing
    this.#index = index
    this.#services = services
    this.#log = new ThrottledLog(services.clock, (topic, count) =>
      services.logger.warn(
        'retained messages were refused or not stored: this node is at retained.messagesMax or retained.bytesMax, or short of memory or disk, or a tenant is at its retainedMax or its share of these limits; raise the limit or delete retained messages',
        { event: 'retained.limit-reached', topic: loggedName(topic), count },
      ),
    )
  }

  get byteCount(): number {
    return this.#index.byteCount
  }

  get messagesMax(): number {
    return Math.min(this.#services.options.retainedMessagesMax, this.clusterMaxima.messagesMax)
  }

  get bytesMax(): number {
    return Math.min(this.#services.options.retainedBytesMax, this.clusterMaxima.bytesMax)
  }

  get isShort(): boolean {
    this.#hasRejectedEntries &&= this.#services.room.isFull
    return this.#hasRejectedEntries
  }

  rejectedFromPeer(topic: string): void {
    this.report(topic)
    this.#hasRejectedEntries = true
  }

  get #usage(): LimitUsage {
    return this.#sharing()?.view?.usage ?? this
  }

  /** True if a message from this node can be retained. */
  hasRoomFor(topic: string, payloadBytes: number, propertyBytes: number): boolean {
    return (
      !this.exceedsCapacity(topic, payloadBytes) && this.isWithinLimits(topic, payloadBytes, propertyBytes)
    )
  }

  /** Checks the configured limits and the tenant's quota. They never prevent a deletion, or an update that is small or no larger. */
  isWithinLimits(topic: string, payloadBytes: number, propertyBytes: number, isWill = false): boolean {
    if (payloadBytes === 0) return true
    const bytes = payloadBytes + propertyBytes
    if (this.#exceedsTenantQuota(topic, bytes)) return false
    const { count, byteCount } = this.#usage
    const hasBytes = byteCount < this.bytesMax * (isWill || bytes <= STATUS_BYTES_MAX ? RESERVE_FACTOR : 1)
    const messagesMax = isWill ? Math.floor(this.messagesMax * RESERVE_FACTOR) : this.messagesMax
    return (hasBytes && count < messagesMax) || this.#isUpdate(topic, hasBytes ? 0 : bytes)
  }

  /** True if the heap or disk is nearly full, and the payload would add a topic or enlarge a topic's message by over `GROWTH_BYTES`. */
  exceedsCapacity(topic: string, payloadBytes: number): boolean {
    if (payloadBytes === 0 || this.hasSpace) return false
    const knownBytes = this.#versionOf(topic)?.payloadBytes ?? 0
    return knownBytes === 0 || payloadBytes > knownBytes + GROWTH_BYTES
  }

  /** A cheap check that returns false if `retryDelayMs` is 0 for every topic in this topic's namespace. */
  needsLookup(topic: string, needsStamp: boolean): boolean {
    const view = this.#sharing()?.view
    if (view === undefined) return false
    if (needsStamp || !this.hasSpace) return true
    const { count, byteCount } = view.usage
    const marginBytes = 2 * this.#services.options.packetBytesMax
    if (count + LOOKUP_MARGIN_MESSAGES > this.messagesMax || byteCount + marginBytes > this.bytesMax)
      return true
    const tenant = this.#activeTenantOf(topic)
    if (tenant === undefined) return false
    return (
      !view.hasTenantUsage ||
      this.#exceedsTenantCount(tenant, LOOKUP_MARGIN_MESSAGES) ||
      this.#exceedsTenantBytes(tenant, marginBytes)
    )
  }

  hasSpareQuota(topic: string): boolean {
    const tenant = this.#activeTenantOf(topic)
    if (tenant === undefined || this.#sharing()?.view?.hasTenantUsage === false) return false
    const spareBytes = SPARE_SHARE_MIN * this.bytesMax
    return (
      !this.#exceedsTenantCount(tenant, SPARE_MESSAGES_MIN) && !this.#exceedsTenantBytes(tenant, spareBytes)
    )
  }

  /** True if the topic may be new, and some member may be near a limit. Each one stores a different part of the large payloads. */
  isNewNearLimit(topic: string): boolean {
    const view = this.#sharing()?.view
    // A reader may have missed the deletion of its own message, so any topic can be new.
    if (view === undefined && topic !== this.#newestTopic) return false
    const { messagesMax, bytesMax } = this
    const { count, byteCount } = this.#usage
    const { absentBytes } = view ?? this
    return (
      messagesMax - count <= Math.min(SPARE_MESSAGES_MIN, SPARE_SHARE_MIN * messagesMax) ||
      bytesMax - byteCount - absentBytes <= SPARE_SHARE_MIN * bytesMax
    )
  }

  /** Returns 0 if a retained message can be decided now. Otherwise it waits for the shared index, and must ask again that much later. */
  retryDelayMs(topic: string, needsStamp: boolean): number {
    const view = this.#sharing()?.view
    if (view === undefined || !this.needsLookup(topic, needsStamp)) return 0
    const awaitsUsage = !view.hasTenantUsage && (needsStamp || this.#activeTenantOf(topic) !== undefined)
    return awaitsUsage || view.lookUp(topic) === undefined ? view.retryDelayMs : 0
  }

  /** True if a will whose lookup is unanswered may be left to the members with an index, which store it only as an update. */
  mayPassOn(topic: string, payloadBytes: number): boolean {
    return payloadBytes <= GROWTH_BYTES && !this.hasSpace && this.#versionOf(topic) === undefined
  }

  get hasSpace(): boolean {
    return this.#sharing()?.hasSpace ?? !this.#services.room.isFull
  }

  /** Returns undefined while the shared index has yet to respond, unless this worker has the topic itself. */
  #versionOf(topic: string): StoredVersion | undefined {
    const own = this.#index.get(topic) as RetainedEntry | undefined
    const view = this.#sharing()?.view
    return view === undefined ? versionOf(own) : (view.lookUp(topic) ?? (own && versionOf(own)))
  }

  /**
   * True if the topic has a message that `bytes` of payload and properties may replace. An unanswered lookup counts as true, because
   * exceeding a limit does less harm than keeping an outdated value. So does a small message for a topic that this node may have missed.
   */
  #isUpdate(topic: string, bytes = 0): boolean {
    const known = this.#versionOf(topic)
    if (known === undefined) return true
    const { payloadBytes, propertyBytes } = known
    if (payloadBytes > 0) return bytes <= Math.max(payloadBytes + propertyBytes, STATUS_BYTES_MAX)
    if (bytes > STATUS_BYTES_MAX || this.#overshootCount >= this.overshootMax()) return false
    this.#overshootTopic = topic
    return true
  }

  /** Called when a topic's entry changes. */
  changed(topic: string, before: RetainedEntry | undefined, after: RetainedEntry | undefined): void {
    const added = messageCount(after) - messageCount(before)
    const absentBytes = (after?.absentBytes ?? 0) - (before?.absentBytes ?? 0)
    this.#newestTopic = added > 0 ? topic : undefined
    if (added > 0 && topic === this.#overshootTopic) this.#overshootCount++
    this.count += added
    this.absentBytes += absentBytes
    const tenant = tenantOfTopic(topic)
    if (tenant === undefined) return
    this.tenantMessages.add(tenant, added)
    this.tenantBytes.add(
      tenant,
      messageBytesOf(topic, versionOf(after)) - messageBytesOf(topic, versionOf(before)),
    )
    this.tenantAbsentBytes += absentBytes
  }

  /** Checks the tenant's `retainedMax` and its share of the configured limits. `bytes` are those of the payload and the properties. */
  #exceedsTenantQuota(topic: string, bytes: number): boolean {
    const tenant = this.#activeTenantOf(topic)
    if (tenant === undefined) return false
    if (this.#exceedsTenantBytes(tenant, Buffer.byteLength(topic) + bytes))
      return !this.#isUpdate(topic, bytes)
    return this.#exceedsTenantCount(tenant, 1) && !this.#isUpdate(topic)
  }

  #exceedsTenantCount(tenant: string, added: number): boolean {
    const { count, tenantMessages } = this.#usage
    const own = tenantMessages.of(tenant) + added
    return (
      own > (this.#tenants?.get(tenant)?.retainedMax ?? Infinity) ||
      exceedsShare(own, count + added, this.messagesMax)
    )
  }

  #exceedsTenantBytes(tenant: string, added: number): boolean {
    const { byteCount, tenantAbsentBytes, tenantBytes } = this.#usage
    const total = byteCount + tenantAbsentBytes + added
    return exceedsShare(tenantBytes.of(tenant) + added, total, this.bytesMax)
  }

  #activeTenantOf(topic: string): string | undefined {
    const tenant = tenantOfTopic(topic)
    return tenant !== undefined && this.#tenants?.has(tenant) === true ? tenant : undefined
  }

  get #tenants() {
    return this.#services.access?.policy.rules?.tenants?.active
  }

  /** Counts and logs a message that was refused or not retained. */
  report(topic: string): void {
    this.#services.stats.retainedRefused++
    this.#log.note(topic)
  }
}

function messageCount(entry: RetainedEntry | undefined): number {
  return entry === undefined || isTombstone(entry) ? 0 : 1
}
