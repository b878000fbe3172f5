import { supports } from '../../../core/capabilities.ts'
import { onOtherMachines } from '../../../core/ports/membership.ts'
import type { WebhookMember } from '../../../core/ports/webhooks.ts'
import type { CoreParts } from '../assembly/mqtt-parts.ts'
import type { BrokerOptions } from '../broker-ports.ts'

/** Describes a broker to its webhooks. */
export function webhookMemberOf(
  { coordinator, timeline, diskShare, queues, mqtt: { sessions } }: CoreParts,
  { nodeId, promotedReplica }: BrokerOptions,
): WebhookMember {
  return {
    timeline,
    diskShare,
    isMigrating: () => sessions.isDraining && !sessions.drainKeepsSessions,
    deadLetter: (...rejected) => queues.deadLetters.storeEvents(...rejected),
    // The other workers of a node stop together with this one. A promoted replica has no such workers.
    peers: () =>
      (promotedReplica === undefined ? onOtherMachines(coordinator.members, nodeId) : coordinator.members)
        .filter(member => member.state === 'ready' && supports(member, 'webhookHandover'))
        .map(member => member.nodeId),
  }
}
