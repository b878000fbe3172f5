import type { SessionWill } from '../../schemas/admin/node-control.ts'
import type { Will } from '../../mqtt/wills/will.ts'
import { property, uint16, walkProperties, WILL_PROPERTIES } from '../../mqtt/wire/properties.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'

const PROPERTIES_MAX = 50

export function describeWill({ publication, delaySeconds, messageExpirySeconds }: Will): SessionWill {
  const { topic, qos, retain, payload, properties = new Uint8Array() } = publication
  return {
    topic,
    qos,
    retain,
    payload,
    delaySeconds,
    messageExpirySeconds,
    properties: decoded(asBuffer(properties)),
  }
}

function decoded(bytes: Buffer): SessionWill['properties'] {
  const found: { name: string; value: string }[] = []
  const endOf = (at: number): number => at + 2 + uint16(bytes, at)
  const text = (at: number, encoding: BufferEncoding = 'utf8'): string =>
    bytes.toString(encoding, at + 2, endOf(at))
  walkProperties(bytes, 0, bytes.length, WILL_PROPERTIES, (id, _bytes, _start, at) => {
    if (found.length === PROPERTIES_MAX) return
    if (id === property.payloadFormatIndicator)
      found.push({ name: 'payload format', value: bytes[at] === 1 ? 'UTF-8' : 'bytes' })
    if (id === property.contentType) found.push({ name: 'content type', value: text(at) })
    if (id === property.responseTopic) found.push({ name: 'response topic', value: text(at) })
    if (id === property.correlationData)
      found.push({ name: 'correlation data', value: `0x${text(at, 'hex')}` })
    if (id === property.userProperty)
      found.push({ name: 'user property', value: `${text(at)}=${text(endOf(at))}` })
  })
  return found
}
