/**
 * What a link adds to MQTT 5. These packets carry the user property `grapevine-link`:
 *
 * - CONNECT and CONNACK: `VERSION OWN-CLUSTER OTHER-CLUSTER`.
 * - PUBLISH, as the first user property (the link header): the original QoS, capped at 1, followed for a retained message by
 *   `TIME ORIGIN IS-RESYNC`. The header is omitted at QoS 1 and 2 unless the message is retained. The receiver removes it. The loop marker
 *   always precedes the publisher's properties, so none of those can be mistaken for the header.
 *
 * The accepting node sends its cluster's interest without a subscription: a JSON array of filters, at QoS 0 on `INTEREST_TOPIC`.
 */
import type { RetainedStamp } from '../../../core/publication.ts'
import { asBuffer } from '../wire/utf8.ts'
import { encodeUserProperty, LINK_PROPERTY, uint16 } from '../wire/properties.ts'

export const LINK_VERSION = '1'

export const INTEREST_TOPIC = '$SYS/links/interest'

/** True for the topics of the interest summaries, which reveal what clients subscribe to. */
export function isLinkTopic(topic: string): boolean {
  return topic.startsWith('$SYS/links/')
}

export function greeting(ownCluster: string, otherCluster: string): string {
  return `${LINK_VERSION} ${ownCluster} ${otherCluster}`
}

export interface LinkHeader {
  readonly qos: 0 | 1
  readonly stamp: RetainedStamp | undefined
  /** True if the message comes from a scan of the retained messages, and not from a publisher. */
  readonly isResync: boolean
}

/** The bytes with which a link header starts: the user property's identifier and name. */
const HEADER_START = encodeUserProperty(LINK_PROPERTY, '').subarray(0, -2)

export function withHeader({ qos, stamp, isResync }: LinkHeader, properties: Uint8Array): Uint8Array {
  if (qos === 1 && stamp === undefined) return properties
  const value = stamp === undefined ? `${qos}` : `${qos} ${stamp.time} ${stamp.origin} ${Number(isResync)}`
  return Buffer.concat([encodeUserProperty(LINK_PROPERTY, value), properties])
}

/** Returns the header and the properties after it; undefined if there is no valid header. */
export function splitHeader(
  properties: Uint8Array | undefined,
): (LinkHeader & { readonly properties: Uint8Array }) | undefined {
  if (properties === undefined || !HEADER_START.every((byte, i) => properties[i] === byte)) return undefined
  const start = HEADER_START.length + 2
  const end = start + uint16(properties, HEADER_START.length)
  const value = asBuffer(properties).toString('latin1', start, end)
  const [, qos, time, origin, isResync] = /^([01])(?: (\d{1,16}) (\d{1,16}) ([01]))?$/.exec(value) ?? []
  const stamp = time === undefined ? undefined : { time: Number(time), origin: Number(origin) }
  const isSafe = stamp === undefined || (stamp.time > 0 && Number.isSafeInteger(stamp.origin))
  if (qos === undefined || !isSafe) return undefined
  return { qos: qos === '0' ? 0 : 1, stamp, isResync: isResync === '1', properties: properties.subarray(end) }
}
