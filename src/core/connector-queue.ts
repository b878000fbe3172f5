import type { ConnectorDefinition } from './ports/connectors.ts'
import type { QueueOptions } from './ports/queues.ts'

/** Messages that a sender holds in memory: 4,096 in flight at most, and as many again for the next batches. */
export const SENDER_MESSAGES_MAX = 8192

/** Returns the options of the queue that holds a connector's backlog. */
export function connectorQueue(connector: ConnectorDefinition): QueueOptions {
  const { name, filters, partitions, maxBytes, maxAgeMs, deadLetters } = connector
  return {
    ...{ name, filters, partitions, maxBytes, maxAgeMs, deadLetters, connector },
    // Assigns each topic to one partition, and delivers only committed messages.
    ordered: true,
    inflightMax: SENDER_MESSAGES_MAX,
    // Unused, because the sender has its own timeouts and retries, but every release requires both options.
    answerMs: 60_000,
    attemptsMax: 1,
  }
}
