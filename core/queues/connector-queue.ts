import { supports, type Capability } from '../capabilities.ts'
import { isBridge } from '../ports/bridges.ts'
import type { Member } from '../ports/membership.ts'
import type { QueueDeclaration, QueueOptions, ConnectorDefinition } from '../ports/queues.ts'
import { envelopeFilter, isDelay } from './delay-queue.ts'

/** Limit on the queued messages that a connector's sender has in memory. It is reached only by messages that wait behind failing ones. */
export const SENDER_MESSAGES_MAX = 131_072
/** The queue's `inflightMax`. It limits only the senders of version 0.2.0. */
const INFLIGHT_MAX = 8192
/** Bounds the total length of `formerRemoteFilters`, which is stored with the declaration. The oldest filters are forgotten first. */
const FORMER_FILTERS_LENGTH_MAX = 65_536

const MAPPING_KEYS = ['where', 'payload', 'columns', 'key', 'format']
/** Ends the stored type of a connector that version 0.2.0 would run incorrectly. That version then only buffers its messages. */
const MAPPED_SUFFIX = '+mapped'
/** Has the same effect on version 0.5.0, which would send envelopes for `format: message`. */
const MESSAGE_SUFFIX = '+message'

export function hasMapping(connector: ConnectorDefinition): boolean {
  return hasAny(connector, MAPPING_KEYS) || (connector.type === 'kafka' && hasAny(connector, ['topics']))
}

/** True if the definition has a key or value that version 0.2.0 would ignore. */
function needsPipeline(connector: ConnectorDefinition): boolean {
  const { type, url = '', tls = {} } = connector as ConnectorDefinition & { url?: string; tls?: object }
  if (hasMapping(connector)) return true
  if (type === 'postgres') return /@[^/]*,|\?/.test(url)
  return type === 'http' && (hasAny(connector, ['headers', 'headerFiles']) || hasAny(tls, ['certFile']))
}

function hasAny(fields: object, keys: readonly string[]): boolean {
  return keys.some(key => (fields as Record<string, unknown>)[key] !== undefined)
}

function hasMessageFormat(connector: ConnectorDefinition): boolean {
  return connector.type === 'http' && 'format' in connector && connector.format === 'message'
}

/** Returns why the connector must not be stored yet, or undefined if all of these members can run it. */
export function outdatedMemberFault(
  connector: ConnectorDefinition | undefined,
  members: readonly Member[],
): string | undefined {
  const outdated = members.find(member => !canRun(member, connector))
  return (
    outdated &&
    `${outdated.nodeId} runs an older version, which cannot run this connector; upgrade every node first`
  )
}

/** True for an ordinary queue, which has no connector. */
export function canRun(member: Member, connector: ConnectorDefinition | undefined): boolean {
  const capability = connector && requiredCapability(connector)
  return capability === undefined || supports(member, capability)
}

function requiredCapability(connector: ConnectorDefinition): Capability | undefined {
  if (isDelay(connector)) return 'delayedPublishing'
  return hasMessageFormat(connector) ? 'httpMessageFormat' : undefined
}

export function toStoredConnector(connector: ConnectorDefinition): ConnectorDefinition {
  if (hasMessageFormat(connector)) return { ...connector, type: connector.type + MESSAGE_SUFFIX }
  return needsPipeline(connector) ? { ...connector, type: connector.type + MAPPED_SUFFIX } : connector
}

export function fromStoredConnector(stored: ConnectorDefinition): ConnectorDefinition {
  return { ...stored, type: stored.type.replace(MAPPED_SUFFIX, '').replace(MESSAGE_SUFFIX, '') }
}

export function connectorQueue(connector: ConnectorDefinition): QueueOptions {
  const { name, partitions, maxBytes, maxAgeMs, deadLetters } = connector
  const filters = isDelay(connector) ? [envelopeFilter(name)] : connector.filters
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
