/** The figures from which the retained limits and the tenants' quotas are decided. */
import { TenantCounter } from '../directory/tenant-counter.ts'
import { tenantOfTopic } from '../directory/tenant-names.ts'
import type { RetainedEntry } from '../ports/retained.ts'
import type { RetainedStamp } from '../publication.ts'
import { payloadBytesOf } from './retained-entry.ts'

/** Describes a topic's entry. `payloadBytes` is 0 if the topic has no message. */
export interface StoredVersion {
  readonly stamp: RetainedStamp
  readonly payloadBytes: number
  readonly propertyBytes: number
}

/** A topic without a message or a tombstone. Every other version is newer. */
export const NO_VERSION: StoredVersion = { stamp: { time: 0, origin: 0 }, payloadBytes: 0, propertyBytes: 0 }

export function versionOf(entry: RetainedEntry | undefined): StoredVersion {
  if (entry === undefined) return NO_VERSION
  const propertyBytes = entry.properties?.length ?? 0
  return { stamp: entry.stamp, payloadBytes: payloadBytesOf(entry), propertyBytes }
}

/** Returns the size of a message, wherever its payload is stored. */
export function messageBytesOf(topic: string, { payloadBytes, propertyBytes }: StoredVersion): number {
  return payloadBytes === 0 ? 0 : Buffer.byteLength(topic) + payloadBytes + propertyBytes
}

export interface LimitUsage {
  /** Unlike the size of an index, this excludes the member's own `$SYS` statistics. */
  readonly count: number
  /** See `RetainedIndex.byteCount`. */
  readonly byteCount: number
  /** The tenants' payloads that only other nodes store. They count towards a share, or a tenant could fill those nodes through this one. */
  readonly tenantAbsentBytes: number
  readonly tenantMessages: TenantCounter
  readonly tenantBytes: TenantCounter
}

/** Adds up changes that an index has yet to count. It assumes that the index stores every payload. */
export class UsageTally implements LimitUsage {
  count = 0
  byteCount = 0
  tenantAbsentBytes = 0
  readonly tenantMessages = new TenantCounter()
  readonly tenantBytes = new TenantCounter()

  change(topic: string, before: StoredVersion, after: StoredVersion): void {
    const messages = Math.sign(after.payloadBytes) - Math.sign(before.payloadBytes)
    const bytes = messageBytesOf(topic, after) - messageBytesOf(topic, before)
    const tenant = tenantOfTopic(topic)
    this.count += messages
    this.byteCount += bytes
    this.tenantMessages.add(tenant, messages)
    this.tenantBytes.add(tenant, bytes)
  }
}

/** The values of `retained.messagesMax` and `retained.bytesMax`. */
export interface RetainedMaxima {
  readonly messagesMax: number
  readonly bytesMax: number
}
