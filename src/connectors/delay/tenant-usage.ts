/** Counts the delayed messages of each tenant, for its share of the limits and for its deletion. */
import { TENANT_SHARE, type TenantRegistry } from '../../../core/ports/tenants.ts'
import type { DelayDefinition } from '../../../core/queues/delay-queue.ts'
import type { EnvelopeHeader } from '../../mqtt/delayed/envelope.ts'

type Tenant = NonNullable<EnvelopeHeader['tenant']>

export interface Usage extends Tenant {
  messages: number
  bytes: number
}

export class TenantUsage {
  readonly #byTenant = new Map<string, Usage>()

  get isEmpty(): boolean {
    return this.#byTenant.size === 0
  }

  of(tenant: Tenant): Usage | undefined {
    return this.#byTenant.get(keyOf(tenant))
  }

  add(tenant: Tenant, bytes: number): Usage {
    const usage = this.of(tenant) ?? { ...tenant, messages: 0, bytes: 0 }
    if (usage.messages++ === 0) this.#byTenant.set(keyOf(tenant), usage)
    usage.bytes += bytes
    return usage
  }

  remove(usage: Usage, bytes: number): void {
    if (--usage.messages === 0) this.#byTenant.delete(keyOf(usage))
    usage.bytes -= bytes
  }

  /** Returns what the tenants other than `own` hold beyond their largest share, through messages that could not be refused. */
  excessOfOthers(
    own: Usage | undefined,
    { messagesMax, maxBytes }: DelayDefinition,
  ): Pick<Usage, 'messages' | 'bytes'> {
    const excess = { messages: 0, bytes: 0 }
    for (const usage of this.#byTenant.values()) {
      if (usage === own) continue
      excess.messages += Math.max(0, usage.messages - Math.ceil(TENANT_SHARE * messagesMax))
      excess.bytes += Math.max(0, usage.bytes - Math.ceil(TENANT_SHARE * maxBytes))
    }
    return excess
  }

  values(): Iterable<Usage> {
    return this.#byTenant.values()
  }
}

/**
 * False for an unknown tenant, which may be so new that this node has not seen it. `PublishIngress` refuses its messages when they are due.
 */
export function isDeleted({ name, createdAtMs }: Tenant, tenants: TenantRegistry | undefined): boolean {
  const current = tenants?.active.get(name)
  return current === undefined
    ? tenants?.deleting.has(name) === true
    : (current.createdAtMs ?? 0) !== createdAtMs
}

function keyOf({ name, createdAtMs }: Tenant): string {
  return `${name} ${createdAtMs}`
}
