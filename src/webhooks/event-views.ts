import { isUtf8 } from 'node:buffer'
import { networkClientId } from '../../core/in-process.ts'
import type { ConnectorMessage } from '../../core/ports/connectors.ts'
import type { ClientEvent } from '../../core/ports/operator/client-events.ts'
import type { WebhookEvent } from '../../core/ports/operator/node-events.ts'

/** The fields of an event other than `event`, `atMs` and `nodeId`. docs/reference/webhook-events.json has the schemas. */
export type EventFields = Readonly<Record<string, string | number | boolean | null | undefined>>

export type PublishedMessage = Pick<ConnectorMessage, 'topic' | 'payload' | 'qos' | 'retain' | 'publisher'>

export function clientEventView(event: ClientEvent): readonly [WebhookEvent, EventFields] | undefined {
  switch (event.kind) {
    case 'connected':
    case 'disconnected':
    case 'taken-over':
    case 'refused': {
      const { kind, username = null, ...fields } = event
      return [`client.${kind}`, { ...fields, username }]
    }
    case 'session-ended':
      return ['session.ended', { clientId: event.clientId, why: event.why }]
    case 'subscribed':
      return ['subscription.made', { clientId: event.clientId, filter: event.filter, qos: event.qos }]
    case 'unsubscribed':
      return ['subscription.removed', { clientId: event.clientId, filter: event.filter }]
    default:
      return undefined
  }
}

/** The JSON form of a message, in webhook events and in the batches of an HTTP sink. */
export function messageView({ topic, payload, qos, retain, publisher }: PublishedMessage): EventFields {
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length)
  const isText = isUtf8(bytes)
  return {
    topic,
    payload: bytes.toString(isText ? 'utf8' : 'base64'),
    encoding: isText ? 'text' : 'base64',
    qos,
    retain,
    clientId: networkClientId(publisher) || null,
  }
}
