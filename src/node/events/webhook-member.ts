import type { WebhookMember } from '../../../core/ports/webhooks.ts'
import type { CoreParts } from '../assembly/mqtt-parts.ts'
import type { BrokerOptions } from '../broker-ports.ts'
import { handoverPeers } from '../drain/handover-peers.ts'

/** Describes a broker to its webhooks. */
export function webhookMemberOf(
  { coordinator, timeline, diskShare, queues, mqtt: { sessions } }: CoreParts,
  options: BrokerOptions,
): WebhookMember {
  return {
    timeline,
    diskShare,
    isMigrating: () => sessions.isDraining && !sessions.drainKeepsSessions,
    deadLetter: (...rejected) => queues.deadLetters.storeEvents(...rejected),
    peers: () => handoverPeers(coordinator.members, options, 'webhookHandover'),
  }
}
