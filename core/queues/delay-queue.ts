/** The connector type `delay`, whose queue stores the messages published to `$delayed/N/TOPIC` until they are due. */
import type { ConnectorDefinition } from '../ports/queues.ts'

export interface DelayDefinition extends ConnectorDefinition {
  readonly type: 'delay'
  readonly maxBytes: number
  readonly messagesMax: number
}

export const SECOND_DELAY_CONNECTOR = 'a cluster can have only one connector of type delay'

/** The `+` makes this level invalid in a client's topic or filter, so only the broker can write or read the queue's messages. */
const PREFIX = '$delayed+/'

export function isDelay(
  connector: Pick<ConnectorDefinition, 'type'> | undefined,
): connector is DelayDefinition {
  return connector?.type === 'delay'
}

/** Returns the topic under which messages are routed to the connector's queue. */
export function envelopeTopic(name: string): string {
  return PREFIX + name
}

export function isEnvelopeTopic(topic: string): boolean {
  return topic.startsWith(PREFIX)
}

export function connectorOfEnvelope(topic: string): string | undefined {
  return isEnvelopeTopic(topic) ? topic.slice(PREFIX.length) : undefined
}

/** Returns the queue's filter. It ends with a real wildcard, because the routing indexes treat every filter with a `+` as a wildcard. */
export function envelopeFilter(name: string): string {
  return `${envelopeTopic(name)}/#`
}
