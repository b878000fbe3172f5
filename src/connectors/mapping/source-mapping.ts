/** Turns a Kafka record into an MQTT message. */
import { isUtf8 } from 'node:buffer'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { ECHO, withPath } from '../../mqtt/bridges/loop-marker.ts'
import { brokerMessage } from '../../mqtt/own-publications.ts'
import { withUserProperties } from '../../mqtt/wire/properties.ts'
import { isMqttString } from '../../mqtt/wire/utf8.ts'
import { Compiler } from '../../rules/pipeline/expression.ts'
import { PAYLOAD_VARIABLES, PayloadScope } from '../../rules/pipeline/scope.ts'
import { checkTopic, topicTemplate } from '../../rules/pipeline/template.ts'

export const RECORD_VARIABLES = {
  ...PAYLOAD_VARIABLES,
  key: 'string',
  kafkaTopic: 'string',
  headers: 'map<string, string>',
}
/** A sink sets this header to the record's Kafka topic if the message came from a Kafka source by way of a bridge. */
export const RETURNED_HEADER = 'mqtt.returned-to'
const EMPTY = Buffer.alloc(0)

export interface SourceRecord {
  readonly topic: string
  readonly key: Buffer | undefined
  readonly value: Buffer | undefined
  /** The keys are compared by identity, so a name may repeat. */
  readonly headers: ReadonlyMap<Buffer, Buffer | undefined>
}

class RecordScope extends PayloadScope {
  readonly kafkaTopic: string
  /** The headers that MQTT can carry as user properties. */
  readonly textHeaders: [string, string][] = []
  readonly #key: Buffer | undefined

  constructor({ topic, key, value = EMPTY, headers }: SourceRecord, isStrict: boolean) {
    super(value)
    this.kafkaTopic = topic
    this.#key = key
    for (const [name, text = EMPTY] of headers)
      if (fitsProperty(name, isStrict) && fitsProperty(text, isStrict))
        this.textHeaders.push([name.toString(), text.toString()])
  }

  get key(): string {
    if (!this.#key?.length || !isUtf8(this.#key)) throw new Error('the key is missing or not UTF-8')
    return this.#key.toString()
  }

  get headers(): ReadonlyMap<string, string> {
    return new Map(this.textHeaders)
  }
}

/** The returned function throws if a record cannot be mapped. */
export function recordMapper(
  { mqttTopic, qos, retain }: { readonly mqttTopic: string; readonly qos: number; readonly retain: boolean },
  topicLevelsMax: number,
  allowControlCharacters = false,
): (record: SourceRecord) => Publication {
  const topicOf = topicTemplate(new Compiler(RECORD_VARIABLES), mqttTopic)
  return record => {
    const scope = new RecordScope(record, !allowControlCharacters)
    const topic = topicOf(scope)
    checkTopic(topic, topicLevelsMax)
    const given = withUserProperties(undefined, scope.textHeaders)
    const isEcho = scope.textHeaders.some(([name, text]) => name === RETURNED_HEADER && text === record.topic)
    const properties = isEcho ? withPath(given, topic, [ECHO]) : given
    return { ...brokerMessage(topic, '', qos as QoS, retain), payload: record.value ?? EMPTY, properties }
  }
}

function fitsProperty(bytes: Buffer, isStrict: boolean): boolean {
  return bytes.length <= 0xffff && isMqttString(bytes, 0, bytes.length, isStrict)
}
