/** Fourth phase of a broker's assembly: the features above the MQTT core. */
import type { Feature } from '../../../core/ports/feature.ts'
import { BrokerConnectors, NO_CONNECTORS } from '../../connectors/broker-connectors.ts'
import type { DelayPorts } from '../../connectors/delay/delay-scheduler.ts'
import { BrokerDirectory } from '../../directory/broker-directory.ts'
import { BrokerLosses } from '../../losses/broker-losses.ts'
import { sources } from '../../mqtt/publish-origin.ts'
import { ConfiguredQueues } from '../../queues/configured-queues.ts'
import { RouteConfirmation } from '../../queues/route-confirmation.ts'
import { BrokerRules } from '../../rules/broker-rules.ts'
import { BrokerBacklogs } from '../backlogs/broker-backlogs.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import { handoverPeers } from '../drain/handover-peers.ts'
import type { CoreParts } from './mqtt-parts.ts'
import { namePublishersOnDemand } from './publisher-names.ts'

export type Features = Readonly<ReturnType<typeof assembleFeatures>>

/**
 * Returns the list of features. Each lifecycle step runs in this order, except `stop`, which runs in reverse, so a feature belongs after
 * those that it uses. The admin API's handlers receive the features under the same keys.
 */
export function assembleFeatures(ports: BrokerPorts, options: BrokerOptions, parts: CoreParts) {
  const { clock, random, logger, compileRules, users } = ports
  const { nodeId, cluster } = options
  const { context, coordinator, timeline, mqtt, links, bans, queues } = parts
  const { sharedIndex } = parts.retainedReplication

  const configured = options.declared ?? []
  const confirmation = new RouteConfirmation({
    coordinator,
    transport: ports.transport,
    barrier: parts.interest,
  })
  const configuredQueues = new ConfiguredQueues(configured, { clock, logger, queues, confirmation })
  queues.clients.wouldMissQueue = topic => configuredQueues.wouldMiss(topic)
  if (configured.length > 0) void mqtt.sessions.delayConnects(configuredQueues.ready)

  const connectors = new BrokerConnectors(queues, {
    adapters: ports.connectors ?? NO_CONNECTORS,
    sharedIndex,
    delay: options.promotedReplica === undefined ? delayPorts(parts) : undefined,
    context: {
      nodeId,
      cluster,
      clock,
      random,
      logger,
      isOwner: () => coordinator.mayAcknowledge(),
      openPublisher: (source = 'bridge') => mqtt.publications.open(sources[source]),
      broker: { options: options.mqtt, timeline, retained: mqtt.retained },
    },
  })
  namePublishersOnDemand(parts, connectors)
  queues.onKnown(() => {
    mqtt.ingress.setDelayConnector(connectors.delayConnector)
    mqtt.ingress.bridgeIds = connectors.bridgeIds
    links.declarationsChanged()
  })

  const { sessions } = mqtt
  const losses = new BrokerLosses({
    ...context,
    discards: parts.localRouter.discards,
    peers: () => handoverPeers(coordinator.members, options, 'lossHandover'),
    isEmptied: () => sessions.isEmpty && !sessions.drainKeepsSessions,
    whenCommitted: () => new Promise(resolve => sessions.commits.whenCommitted(resolve)),
  })

  return {
    losses,
    backlogs: new BrokerBacklogs(parts),
    bans,
    queues,
    configuredQueues,
    connectors,
    rules: compileRules && new BrokerRules({ ...context, compileRules, ingress: mqtt.ingress }, options),
    directory:
      users && new BrokerDirectory(users, { ...context, requests: losses.handover.otherRequests }, parts),
  } satisfies Record<string, Feature | undefined>
}

function delayPorts({ context, coordinator, clockSync, mqtt, bans }: CoreParts): DelayPorts {
  const { nodeId, clock, logger } = context
  return {
    nodeId,
    clock,
    logger,
    mayPublish: () => coordinator.mayAcknowledge() && clockSync.whenSynchronized() === undefined,
    publish: (message, backpressure) =>
      mqtt.publications.publishAndWait(message, { source: sources.delayed, backpressure }),
    whenCommitted: () => new Promise(resolve => mqtt.sessions.commits.whenCommitted(resolve)),
    isBanned: ({ clientId, username }) =>
      bans.isBanned({ clientId, username, claimedUsername: undefined, remote: '' }),
    access: () => mqtt.access,
    tenants: () => mqtt.access.rules?.tenants,
  }
}
