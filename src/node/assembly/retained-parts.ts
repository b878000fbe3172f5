/** Connects the MQTT core's retained messages to the cluster. */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { NodeId } from '../../../core/ids.ts'
import { onOtherMachines } from '../../../core/ports/membership.ts'
import type { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { RetainedReplication } from '../../../routing/retained/retained-replication.ts'
import type { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { RetainedLimits } from '../../mqtt/retained/retained-limits.ts'
import { deliverLate } from '../../mqtt/retained/late-delivery.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import type { ClusterParts } from './cluster-parts.ts'
import type { RoutingParts } from './routing-parts.ts'

/** Applies once all other nodes have failed over. They can return with their retained messages, but may also be permanently lost. */
const OVERSHOOT_TOPICS_MAX = 10_000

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
  mqtt.retained.limits.overshootMax = trackStartAlone(coordinator, options)
  followSmallestMember(coordinator, options, mqtt.retained.limits)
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

/** Every member stores what any member admits, so a limit that is derived from the machine must suit the smallest one. */
function followSmallestMember(
  coordinator: Coordinator,
  { retained }: BrokerOptions,
  limits: RetainedLimits,
): void {
  const smallest = (field: 'retainedMessagesDefault' | 'retainedBytesDefault'): number =>
    retained.defaults?.[field] === undefined
      ? Infinity
      : Math.min(...coordinator.members.map(member => member[field] ?? Infinity))
  coordinator.addListener({
    onMembersChanged: () => {
      limits.clusterMaxima = {
        messagesMax: smallest('retainedMessagesDefault'),
        bytesMax: smallest('retainedBytesDefault'),
      }
    },
  })
}

/** True if a member on another machine serves. A promoted replica does not count, because it has no retained index. */
function hasServingPeer({ members }: Coordinator, nodeId: NodeId): boolean {
  return onOtherMachines(members, nodeId).some(
    ({ state, promotedReplica }) => state !== 'joining' && promotedReplica === undefined,
  )
}

/**
 * Returns `RetainedLimits.overshootMax`. It is 0 once another node has served since this process started, because a member compares its
 * retained messages with a peer's before it serves (PROTOCOL 10.9).
 */
function trackStartAlone(coordinator: Coordinator, options: BrokerOptions): () => number {
  const { nodeId, configuredId = nodeId, workers } = options
  const mayReturn = (id: NodeId): boolean =>
    !`${id}.`.startsWith(`${workers?.[0] ?? configuredId}.`) &&
    coordinator.knownNodes.retirementOf(id)?.isForgotten !== true
  let hasMetPeer = false
  const checkMetPeer = (): boolean => (hasMetPeer ||= hasServingPeer(coordinator, nodeId))
  coordinator.addListener({ onMembersChanged: () => void checkMetPeer() })
  return () => {
    if (checkMetPeer()) return 0
    if (coordinator.absentNodes.length + onOtherMachines(coordinator.members, nodeId).length > 0)
      return Infinity
    return [...coordinator.knownNodes.retired].some(mayReturn) ? OVERSHOOT_TOPICS_MAX : 0
  }
}

function workerKindOf({ nodeId, configuredId = nodeId, workers, promotedReplica }: BrokerOptions) {
  if (promotedReplica !== undefined) return 'promoted'
  if (workers?.length === 1) return 'retiring'
  return workers === undefined || workers[0] === configuredId ? 'first' : 'additional'
}
