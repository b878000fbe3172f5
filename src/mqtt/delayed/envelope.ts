/**
 * A delayed message travels to its queue, and waits there, in an *envelope*: a publication with the queue's topic, the message's payload
 * and expiry, and a header. The header is JSON in a user property that precedes the message's own properties.
 */
import type { StoredLogin } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { isTooLong } from '../../../core/topic.ts'
import type { PublishRequest } from '../session/stored-login.ts'
import { encodeUserProperty } from '../wire/properties.ts'
import { asBuffer } from '../wire/utf8.ts'

/** Headers are stored, so these keys must never change. */
export interface EnvelopeHeader {
  /** In cluster time. */
  readonly dueMs: number
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  readonly clientId: string
  readonly username?: string | undefined
  /** `createdAtMs` tells the tenant from a later one with the same name; it is 0 if the tenant's record has none. */
  readonly tenant?: { readonly name: string; readonly createdAtMs: number } | undefined
  /** Absent in the envelopes of releases up to 0.7.0. */
  readonly publisher?: PublisherRecord | undefined
}

export interface PublisherRecord {
  /** See `SessionRecord.grant`. */
  readonly rules?: string | undefined
  /** See `IdentityStamps`. */
  readonly stamp?: string | undefined
  /** The topic that the ACL allowed. A rule's copy has the topic of its original here. */
  readonly allowedTopic?: string | undefined
  readonly login?: StoredLogin | undefined
  /** The publish that the authorization service allowed, before a hook or rule changed it. */
  readonly request?: PublishRequest | undefined
}

const PROPERTY = 'grapevine-delayed'
const HEADER_START = encodeUserProperty(PROPERTY, '').length

/** Returns undefined if the header does not fit into a property. */
export function wrap(
  queueTopic: string,
  header: EnvelopeHeader,
  message: Publication,
): Publication | undefined {
  const json = JSON.stringify(header)
  if (isTooLong(json)) return undefined
  const { payload, qos, expiresAtMs, id } = message
  const property = encodeUserProperty(PROPERTY, json)
  const properties =
    message.properties === undefined ? property : Buffer.concat([property, message.properties])
  return { topic: queueTopic, payload, qos, retain: false, properties, expiresAtMs, publisher: '', id }
}

export function headerOf(envelope: Publication): EnvelopeHeader {
  const bytes = asBuffer(envelope.properties as Uint8Array)
  return JSON.parse(bytes.toString('utf8', HEADER_START, headerEnd(bytes))) as EnvelopeHeader
}

export function unwrap(envelope: Publication, { topic, qos, retain, clientId }: EnvelopeHeader): Publication {
  const { payload, expiresAtMs } = envelope
  const bytes = asBuffer(envelope.properties as Uint8Array)
  const end = headerEnd(bytes)
  const properties = end === bytes.length ? undefined : bytes.subarray(end)
  return { topic, payload, qos, retain, properties, expiresAtMs, publisher: clientId, id: undefined }
}

function headerEnd(properties: Buffer): number {
  return HEADER_START + properties.readUInt16BE(HEADER_START - 2)
}
