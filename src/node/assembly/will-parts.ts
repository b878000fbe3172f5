/** Connects the MQTT core's wills to the cluster. */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { PublishWill } from '../../../coordination/wills/due-will.ts'
import type { RetainedReplication } from '../../../routing/retained/retained-replication.ts'
import type { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { WillStorage } from '../../mqtt/mqtt-services.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'

/** Time from the expiry of a lease to the death record, which may need the election of a leader. */
const RECORDING_MS = 2000

export function willStorageOf(
  { replication, cleanWillJournal }: BrokerPorts,
  coordinator: Coordinator,
  { nodeId, coordination }: BrokerOptions,
): WillStorage {
  let hasReplica = false
  coordinator.addListener({
    onMembersChanged: members => {
      hasReplica = members.some(member => member.nodeId === nodeId && member.replica?.at !== undefined)
    },
  })
  return {
    // A replicated node keeps wills out of the store, and a replaced store may have lost those of any node.
    mayBeOnlyHere: () => replication?.isReplicated === true || coordinator.epoch.replacedMs !== -Infinity,
    isJournalSufficient: () => hasReplica,
    cleanWills: coordination.store === 'embedded' ? undefined : cleanWillJournal,
  }
}

/** A failed node was last known to be alive at its last digest. Without one, this node assumes the earliest time that the lease allows. */
export function willPublisherOf(
  { mqtt, retainedReplication }: { mqtt: MqttBroker; retainedReplication: RetainedReplication },
  { coordination }: BrokerOptions,
): PublishWill {
  return (will, { claimedAtMs, deadAtMs }) => {
    const heardAtMs = retainedReplication.sync.lastDigestMs.get(will.publication.id?.incarnation ?? 0)
    const aliveAtMs = Math.max(claimedAtMs, heardAtMs ?? deadAtMs - coordination.leaseTtlMs - RECORDING_MS)
    return mqtt.sessions.wills.publisher.publishStored(will, aliveAtMs, deadAtMs)
  }
}
