/** Connects the MQTT core's retained messages to the cluster. */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { NodeId } from '../../../core/ids.ts'
import { onOtherMachines } from '../../../core/ports/membership.ts'
import type { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { RetainedReplication } from '../../../routing/retained/retained-replication.ts'
import type { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import { deliverLate } from '../../mqtt/retained/late-delivery.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import type { ClusterParts } from './cluster-parts.ts'
import type { RoutingParts } from './routing-parts.ts'

interface Parts extends ClusterParts, RoutingParts {
  readonly mqtt: MqttBroker
  readonly placement: RetainedPlacement
}

export function assembleRetained(
  ports: BrokerPorts,
  options: BrokerOptions,
  parts: Parts,
): RetainedReplication {
  const { clock, logger, journal, transport } = ports
  const { coordinator, timeline, secret, localIndex, router, forwarder, interest, mqtt, placement } = parts
  const late = { index: localIndex, clock, retained: mqtt.retained, repeats: mqtt.repeats }
  mqtt.retained.limits.mayLackTopics = trackStartAlone(coordinator, options.nodeId)
  mqtt.retained.isAlone = () =>
    options.coordination.store !== 'embedded' && !hasServingPeer(coordinator, options.nodeId)
  return new RetainedReplication(
    {
      clock,
      logger,
      journal,
      transport,
      timeline,
      secret,
      router,
      forwarder,
      interest,
      placement,
      clockSync: parts.clockSync,
      replica: mqtt.retained,
      hasSubscriber: topic => localIndex.match(topic, false).length > 0,
      deliverLate: (entry, source) => deliverLate(late, entry, source),
      announce: retainedRole => coordinator.presence.describe({ retainedRole }),
    },
    {
      nodeId: options.nodeId,
      digestIntervalMs: options.retained.digestIntervalMs,
      backupCount: ports.replication?.replicaCount,
      worker: workerKindOf(options),
      messagesMin: options.retained.sharedIndexMessagesMin,
      bytesMax: options.mqtt.retainedBytesMax,
      isStandalone: options.coordination.store === 'embedded',
    },
  )
}

/** True if a member on another machine serves. A promoted replica does not count, because it has no retained index. */
function hasServingPeer({ members }: Coordinator, nodeId: NodeId): boolean {
  return onOtherMachines(members, nodeId).some(
    ({ state, standIn }) => state !== 'joining' && standIn === undefined,
  )
}

/**
 * Returns a predicate that is true while the cluster has other nodes, and none has served since this process started. A member compares
 * its retained messages with a peer's before it serves (PROTOCOL 10.9).
 */
function trackStartAlone(coordinator: Coordinator, nodeId: NodeId): () => boolean {
  const remoteMembers = () => onOtherMachines(coordinator.members, nodeId)
  let hasMetPeer = false
  const isAlone = (): boolean => {
    hasMetPeer ||= hasServingPeer(coordinator, nodeId)
    return !hasMetPeer && (coordinator.absentNodes.length > 0 || remoteMembers().length > 0)
  }
  coordinator.addListener({ onMembersChanged: () => void isAlone() })
  return isAlone
}

function workerKindOf({ nodeId, configuredId = nodeId, workers, standIn }: BrokerOptions) {
  if (standIn !== undefined) return 'promoted'
  if (workers?.length === 1) return 'retiring'
  return workers === undefined || workers[0] === configuredId ? 'first' : 'additional'
}
