/**
 * Records how a message in a connector's queue was published, since the queue loses or changes its id, QoS, retained timestamp and publisher.
 *
 * The record is `MessageMetadata.origin`: comma-separated fields in the order of `encodeOrigin`. A message that leaves the partition, as a dead
 * letter or after a resize, carries it in a user property until it returns.
 */
import type { ConnectorMessage } from '../../core/ports/connectors.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { metadataOf } from './message-metadata.ts'

/** A longer client id is left out of the record, because the stored `publisher` field has a 16-bit length. */
const PUBLISHER_LENGTH_MAX = 8192
const FIXED_FIELDS = 6

type Origin = Pick<ConnectorMessage, 'id' | 'enqueuedUs' | 'qos' | 'retain' | 'stamp' | 'publisher'>

export function encodeOrigin(id: string, enqueuedUs: number, publication: Publication): string {
  const { qos, retain, stamp, publisher } = publication
  const clientId = publisher.length > PUBLISHER_LENGTH_MAX ? '' : publisher
  return `${id},${enqueuedUs},${qos},${Number(retain)},${stamp?.time ?? ''},${stamp?.origin ?? ''},${clientId}`
}

/** Returns the message id given to a connector's destination; undefined if the publication has no id, as at QoS 0. */
export function stableId(queueId: string, { id }: Publication): string | undefined {
  return id && `${queueId}-${id.incarnation.toString(36)}-${id.number.toString(36)}`
}

/** Decodes the `encodeOrigin` record. If an older release stored none, derives the fields from the publication. */
export function decodeOrigin(publication: Publication, queueId: string, position: number): Origin {
  const metadata = metadataOf(publication)
  if (metadata.origin === undefined) {
    const { qos, retain } = publication
    const id = stableId(queueId, publication) ?? `${queueId}-p${position.toString(36)}`
    return { id, enqueuedUs: metadata.enqueuedUs, qos, retain, stamp: undefined, publisher: undefined }
  }
  const fields = metadata.origin.split(',')
  const [id = '', enqueuedUs, qos, retain, time, origin] = fields
  const publisher = fields.slice(FIXED_FIELDS).join(',')
  return {
    id,
    enqueuedUs: Number(enqueuedUs),
    qos: Number(qos) as QoS,
    retain: retain === '1',
    stamp: time === '' ? undefined : { time: Number(time), origin: Number(origin) },
    publisher: publisher === '' ? undefined : publisher,
  }
}
