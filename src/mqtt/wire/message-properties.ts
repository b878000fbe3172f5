import type { Publication } from '../../../core/publication.ts'
import { packetType } from './packet-types.ts'
import { property, uint16, walkProperties } from './properties.ts'
import { asBuffer, decodeUtf8 } from './utf8.ts'

/** MQTT 5 properties, in a form that JSON can hold. */
export interface RecordedProperties {
  payloadFormatIndicator?: boolean
  contentType?: string
  responseTopic?: string
  /** The Correlation Data, in base64. */
  correlationData?: string
  /** Pairs, because names may repeat and their order matters. */
  userProperties?: [name: string, value: string][]
}

export function propertiesOf({
  properties,
}: Pick<Publication, 'properties'>): RecordedProperties | undefined {
  if (properties === undefined) return undefined
  const found: RecordedProperties = {}
  walkProperties(properties, 0, properties.length, packetType.publish, (id, bytes, _start, start, end) => {
    if (id === property.payloadFormatIndicator) found.payloadFormatIndicator = bytes[start] === 1
    else if (id === property.contentType) found.contentType = decodeUtf8(bytes, start + 2, end)
    else if (id === property.responseTopic) found.responseTopic = decodeUtf8(bytes, start + 2, end)
    else if (id === property.correlationData)
      found.correlationData = asBuffer(bytes).toString('base64', start + 2, end)
    else if (id === property.userProperty) {
      const nameEnd = start + 2 + uint16(bytes, start)
      found.userProperties ??= []
      found.userProperties.push([decodeUtf8(bytes, start + 2, nameEnd), decodeUtf8(bytes, nameEnd + 2, end)])
    }
  })
  return found
}

export function declaresUtf8({ properties }: Pick<Publication, 'properties'>): boolean {
  if (properties === undefined) return false
  let isDeclared = false
  walkProperties(properties, 0, properties.length, packetType.publish, (id, bytes, _start, valueStart) => {
    if (id === property.payloadFormatIndicator) isDeclared = bytes[valueStart] === 1
  })
  return isDeclared
}
