/**
 * Records how a message in a connector's queue was published, since the queue loses or changes the message's id, QoS, retained
 * timestamp and publisher.
 *
 * The record is `MessageMetadata.origin`: comma-separated fields in the order of `encodeOrigin`. A message that leaves the partition, as a
 * dead letter or after a resize, carries it in a user property until it returns.
 */
import { decimal } from '../../../core/decimal.ts'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'
import type { Delivery } from '../../../core/ports/queues.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { isTransferred } from './dead-letter.ts'
import { metadataOf } from './message-metadata.ts'

/** A longer client id is left out of the record, because the stored `publisher` field has a 16-bit length. */
const PUBLISHER_LENGTH_MAX = 8192
/** Extracts the record's fields from encoded metadata in one pass, without parsing the other metadata. */
const RECORD = /^\0[^ ]* ([^,]*),([^,]*),(.),(.),([^,]*),([^,]*),(.*)$/s

type Origin = Pick<ConnectorMessage, 'id' | 'enqueuedUs' | 'qos' | 'retain' | 'stamp' | 'publisher'>

function encodeOrigin(id: string, enqueuedUs: number, publication: Publication): string {
  const { qos, retain, stamp, publisher } = publication
  const clientId = publisher.length > PUBLISHER_LENGTH_MAX ? '' : publisher
  if (qos === 1 && !retain && stamp === undefined) return `${id},${decimal(enqueuedUs)},1,0,,,${clientId}` // fewer strings to allocate
  return `${id},${enqueuedUs},${qos},${Number(retain)},${stamp?.time ?? ''},${stamp?.origin ?? ''},${clientId}`
}

/** Returns `MessageMetadata.origin` for a message that enters a connector's queue for the first time. */
export function newOrigin(
  publication: Publication,
  queueId: string,
  enqueuedUs: number,
  random: Random,
): string {
  // A loaded partition never repeats an enqueue time; the random part separates partitions, owners and restarts.
  const id =
    stableId(queueId, publication) ?? `${queueId}-t${enqueuedUs.toString(36)}.${random.uint32().toString(36)}`
  return encodeOrigin(id, enqueuedUs, publication)
}

/** The start of the latest `stableId`. Consecutive messages usually share it. */
let lastPrefix = { queueId: '', incarnation: -1, text: '' }

/** Returns the message id given to a connector's destination; undefined if the publication has no id, as is usual at QoS 0. */
function stableId(queueId: string, { id }: Publication): string | undefined {
  if (id === undefined) return undefined
  const { incarnation } = id
  if (lastPrefix.incarnation !== incarnation || lastPrefix.queueId !== queueId)
    lastPrefix = { queueId, incarnation, text: [queueId, incarnation.toString(36), ''].join('-') }
  return lastPrefix.text + id.number.toString(36)
}

/** Returns the client id in the record of a stored message; empty if there is none. */
export function publisherOf({ publisher }: Publication): string {
  return RECORD.exec(publisher)?.at(-1) ?? ''
}

/** A queued message as a driver sees it. The record is decoded on first use, because a bridge needs only the retain flag. */
export class QueuedConnectorMessage implements ConnectorMessage {
  readonly topic: string
  readonly expiresInMs: number | undefined
  readonly #delivery: Delivery
  #decoded: Origin | undefined

  constructor(delivery: Delivery, topic: string, expiresInMs: number | undefined) {
    this.#delivery = delivery
    this.topic = topic
    this.expiresInMs = expiresInMs
  }

  get payload(): Uint8Array {
    return this.#delivery.publication.payload
  }

  get properties(): Uint8Array | undefined {
    return this.#delivery.publication.properties
  }

  get retain(): boolean {
    const { publication } = this.#delivery
    // Only a transfer between queues clears the publication's own flag.
    return isTransferred(publication) ? this.#origin.retain : publication.retain
  }

  get id(): Origin['id'] {
    return this.#origin.id
  }

  get enqueuedUs(): Origin['enqueuedUs'] {
    return this.#origin.enqueuedUs
  }

  get qos(): Origin['qos'] {
    return this.#origin.qos
  }

  get stamp(): Origin['stamp'] {
    return this.#origin.stamp
  }

  get publisher(): Origin['publisher'] {
    return this.#origin.publisher
  }

  get #origin(): Origin {
    return (this.#decoded ??= decodeOrigin(this.#delivery))
  }
}

/** Decodes the `encodeOrigin` record. A partition that migrated to a node before its declaration stored none, so the fields are derived. */
function decodeOrigin({ publication, queueId, position }: Delivery): Origin {
  const fields = RECORD.exec(publication.publisher)
  if (fields === null) {
    const { qos, retain } = publication
    const [connectorId = queueId] = queueId.split('.', 1) // without the partition's label
    const id = stableId(connectorId, publication) ?? `${queueId}-p${position.toString(36)}`
    const { enqueuedUs } = metadataOf(publication)
    return { id, enqueuedUs, qos, retain, stamp: undefined, publisher: undefined }
  }
  const [, id = '', enqueuedUs, qos, retain, time, origin, publisher] = fields
  return {
    id,
    enqueuedUs: Number(enqueuedUs),
    qos: Number(qos) as QoS,
    retain: retain === '1',
    stamp: time === '' ? undefined : { time: Number(time), origin: Number(origin) },
    publisher: publisher === '' ? undefined : publisher,
  }
}
