import { isBridge } from './ports/bridges.ts'
import { peerFeatures } from './ports/peer-transport.ts'
import type { QueueOptions, ConnectorDefinition } from './ports/queues.ts'

/** Limit on the queued messages that a connector's sender has in memory. It is reached only by messages that wait behind failing ones. */
export const SENDER_MESSAGES_MAX = 131_072
/** The queue's `inflightMax`. It limits only the senders of version 0.2.0. */
const INFLIGHT_MAX = 8192

/** Returns the `peerFeatures` bit that a node needs to run the connector as it is defined. */
export function connectorFeature(connector: ConnectorDefinition): number {
  if (!isBridge(connector)) return peerFeatures.connectors
  const { relay, queueWhileOffline, preferFirstUrl, notifications } = connector
  const hasOptions = [relay, queueWhileOffline, preferFirstUrl, notifications].some(key => key !== undefined)
  return hasOptions ? peerFeatures.bridgeOptions : peerFeatures.connectors
}

export function connectorQueue(connector: ConnectorDefinition): QueueOptions {
  const { name, filters, partitions, maxBytes, maxAgeMs, deadLetters } = connector
  return {
    ...{ name, filters, partitions, maxBytes, maxAgeMs, deadLetters, connector },
    // An ordered queue assigns each key (`partition-key`, or else the topic) to one partition, and delivers only committed messages.
    ordered: true,
    inflightMax: INFLIGHT_MAX,
    // Connectors have their own timeouts and retries, but a queue definition requires these two options.
    answerMs: 60_000,
    attemptsMax: 1,
  }
}
