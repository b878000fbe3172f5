/** Last phase of a broker's assembly: the controls and queries behind the admin API. */
import { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import { isDedicated, type BrokerOptions, type BrokerPorts } from '../broker-ports.ts'
import { AwaitedData } from '../drain/awaited-data.ts'
import { BrokerControl } from '../operator/broker-control.ts'
import { OperatorClients } from '../operator/operator-clients.ts'
import { OperatorMessages } from '../operator/operator-messages.ts'
import { RoutingInspector } from '../operator/routing-inspector.ts'
import { TopicSampler } from '../operator/topic-sampler.ts'
import { SessionEviction } from '../rebalance/session-eviction.ts'
import type { Features } from './features.ts'
import type { CoreParts } from './mqtt-parts.ts'

export function assembleOperator(
  ports: BrokerPorts,
  options: BrokerOptions,
  parts: CoreParts & Features,
  isServing: () => boolean,
) {
  const { clock, random, transport } = ports
  const { nodeId, cluster, workers = [] } = options
  const { coordinator, timeline, forwarder, interest } = parts
  const { sessions, retained, publications } = parts.mqtt
  const clients = new ClientDirectory(sessions, timeline, options.mqtt)
  const { ownership } = coordinator
  return {
    eviction: isDedicated(options)
      ? new SessionEviction({ ...ports, workers, clients, ownership, members: () => coordinator.members })
      : undefined,
    control: new BrokerControl(
      {
        ...ports,
        nodeId,
        cluster,
        workerCount: Math.max(1, workers.length - (options.hasDedicatedWorker === true ? 1 : 0)),
        coordinator,
        forwarder,
        interest,
        isServing,
        timeline,
        clients,
        data: new AwaitedData({
          ...options,
          coordinator,
          peers: forwarder.peers,
          retained: parts.retainedReplication,
          webhooks: ports.webhooks,
          losses: parts.losses.handover,
        }),
        drainTarget: (...offer) => parts.queues.drainTarget(...offer),
      },
      new OperatorClients({ ...ports, nodeId, cluster, sessions, ownership, events: parts.clientEvents }),
    ),
    inspector: new RoutingInspector({
      ...parts,
      nodeId,
      retained,
      transport,
      topicLevelsMax: options.mqtt.topicLevelsMax,
      packetBytesMax: options.mqtt.packetBytesMax,
      acceptTimeoutMs: options.forwarding.acceptTimeoutMs,
      peers: forwarder.peers,
      dropsOldest: options.mqtt.queueDrop === 'oldest',
      rightsOf: clientId => sessions.held.get(clientId)?.rights,
      incarnation: () => (coordinator.incarnation === 0 ? undefined : coordinator.incarnation),
      mayAcknowledge: () => coordinator.mayAcknowledge(),
    }),
    topics: new TopicSampler({ clock, point: parts.localRouter.point, retained }),
    messages: new OperatorMessages({
      clock,
      random,
      timeline,
      retained,
      publications,
      isServing: () => isServing() && parts.configuredQueues.isReady && coordinator.mayAcknowledge(),
    }),
  }
}
