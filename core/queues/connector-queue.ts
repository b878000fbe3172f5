import { isBridge } from '../ports/bridges.ts'
import type { QueueDeclaration, QueueOptions, ConnectorDefinition } from '../ports/queues.ts'
import { envelopeFilter, isDelay } from './delay-queue.ts'

/** Limit on the queued messages that a connector's sender has in memory. It is reached only by messages that wait behind failing ones. */
export const SENDER_MESSAGES_MAX = 131_072
/** The queue's `inflightMax`. It limits only the senders of version 0.2.0. */
const INFLIGHT_MAX = 8192
/** Bounds the total length of `formerRemoteFilters`, which is stored with the declaration. The oldest filters are forgotten first. */
const FORMER_FILTERS_LENGTH_MAX = 65_536

const MAPPING_KEYS = ['where', 'payload', 'columns', 'key', 'format']
/** Releases 0.3.0 to 0.6.0 appended these to the stored type, to keep older members from running the connector. */
const STORED_TYPE_SUFFIXES = /\+(mapped|message)/g

export function hasMapping(connector: ConnectorDefinition): boolean {
  const keys = connector.type === 'kafka' ? [...MAPPING_KEYS, 'topics'] : MAPPING_KEYS
  return Object.entries(connector).some(([key, value]) => keys.includes(key) && value !== undefined)
}

export function fromStoredConnector(stored: ConnectorDefinition): ConnectorDefinition {
  return { ...stored, type: stored.type.replace(STORED_TYPE_SUFFIXES, '') }
}

export function connectorQueue(connector: ConnectorDefinition): QueueOptions {
  const { name, partitions, maxBytes, maxAgeMs, deadLetters } = connector
  const filters = isDelay(connector) ? [envelopeFilter(name)] : connector.filters
  return {
    name,
    filters,
    partitions,
    maxBytes,
    maxAgeMs,
    deadLetters,
    connector,
    // An ordered queue assigns each key (`partition-key`, or else the topic) to one partition, and delivers only committed messages.
    ordered: true,
    inflightMax: INFLIGHT_MAX,
    // Connectors have their own timeouts and retries, but a queue definition requires these two options.
    ackTimeoutMs: 60_000,
    attemptsMax: 1,
  }
}

/** Returns `formerRemoteFilters` for the record that replaces `current`: a declaration with the definition `next`, or a tombstone. */
export function formerRemoteFiltersAfter(
  current: QueueDeclaration,
  next?: ConnectorDefinition,
): readonly string[] | undefined {
  const former = new Set([...(current.formerRemoteFilters ?? []), ...remoteFiltersOf(current.connector)])
  for (const filter of remoteFiltersOf(next)) former.delete(filter)
  let length = [...former].reduce((sum, filter) => sum + filter.length, 0)
  for (const oldest of former) {
    if (length <= FORMER_FILTERS_LENGTH_MAX) break
    former.delete(oldest)
    length -= oldest.length
  }
  return former.size === 0 ? undefined : [...former]
}

function remoteFiltersOf(connector: ConnectorDefinition | undefined): string[] {
  if (!isBridge(connector)) return []
  const inbound = connector.topics.filter(({ direction }) => direction !== 'out')
  return inbound.map(({ remotePrefix, filter }) => remotePrefix + filter)
}
