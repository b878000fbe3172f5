/** Produces one record per message with an idempotent producer and `acks=all`. The key is the MQTT topic. */
import { findErrorBy, type MessageToProduce } from '@platformatic/kafka'
import type { ConnectorMessage, Destination, DriverContext } from '../../core/ports/connectors.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { readTls } from '../read-tls.ts'
import { partitionHash } from './kafka-partitioner.ts'
import { KafkaProducer } from './kafka-producer.ts'
import { clientIdOf, propertiesOf } from './message-fields.ts'
import type { KafkaSink } from './sink-types.ts'

/** Batch limits, chosen so that a typical batch with its headers fits Kafka's default `message.max.bytes`. */
const limits = { batchMessagesMax: 1000, batchBytesMax: 640 * 1024, batchesMax: 1, inflightMax: 1000 }
/** Kafka errors that are caused by a record, so a retry would fail too. */
const REJECTED = ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE', 'INVALID_RECORD']
/** Retries inside the Kafka producer. They keep their sequence numbers, so Kafka can discard duplicates, as after a leader change. */
const RETRIES = 3
const RETRY_DELAY_MS = 250

const OWN_PREFIX = 'mqtt.'
const header = {
  id: Buffer.from('mqtt.id'),
  qos: Buffer.from('mqtt.qos'),
  retain: Buffer.from('mqtt.retain'),
  clientId: Buffer.from('mqtt.client-id'),
}
const digits = ['0', '1', '2'].map(digit => Buffer.from(digit))

export async function open(sink: KafkaSink, context: DriverContext): Promise<Destination> {
  const {
    brokers,
    topic,
    compression,
    username,
    passwordFile,
    saslMechanism: mechanism,
    tls,
    timeoutMs,
  } = sink
  const password = passwordFile === undefined ? undefined : await context.readSecret(passwordFile)
  const producer = new KafkaProducer({
    clientId: `grapevine-${sink.name}`,
    bootstrapBrokers: brokers.map(address => {
      const { hostname, port } = new URL(`kafka://${address}`)
      return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) }
    }),
    ...(tls !== undefined && { tls: await readTls(tls, context) }),
    ...(username !== undefined && password !== undefined && { sasl: { mechanism, username, password } }),
    idempotent: true,
    partitioner: (_, key) => partitionHash(key as Buffer),
    compression,
    retries: RETRIES,
    retryDelay: RETRY_DELAY_MS,
    // A third of the timeout, so that an unreachable bootstrap broker leaves time to try the others.
    connectTimeout: Math.ceil(timeoutMs / 3),
    timeout: timeoutMs,
    requestTimeout: timeoutMs,
  })
  const close = (): void => void producer.close(true).catch(() => undefined)

  try {
    await producer.metadata({ topics: [topic] })
    await producer.initIdempotentProducer({})
  } catch (error) {
    close()
    throw new Error(describe(error, topic), { cause: error })
  }
  return {
    limits,
    async send(batch) {
      try {
        await producer.send({ messages: batch.map(message => recordOf(message, topic)) })
        return 'accepted'
      } catch (cause) {
        const error = describe(cause, topic)
        if (REJECTED.some(id => findErrorBy(cause as Error, 'apiId', id))) return { outcome: 'reject', error }
        throw new Error(error, { cause })
      }
    },
    close,
  }
}

function recordOf(message: ConnectorMessage, topic: string): MessageToProduce {
  // Buffer keys are compared by identity, so the map can hold a repeated user property.
  const headers = new Map<Buffer, Buffer>()
  headers.set(header.id, Buffer.from(message.id))
  headers.set(header.qos, digits[message.qos] as Buffer)
  if (message.retain) headers.set(header.retain, digits[1] as Buffer)
  const clientId = clientIdOf(message)
  if (clientId !== null) headers.set(header.clientId, Buffer.from(clientId))
  const properties = propertiesOf(message)
  if (properties !== undefined) {
    const add = (name: string, value: string | undefined, encoding?: 'base64'): void => {
      if (value !== undefined) headers.set(Buffer.from(name), Buffer.from(value, encoding))
    }
    add('mqtt.payload-format', properties.payloadFormatIndicator === true ? '1' : undefined)
    add('mqtt.content-type', properties.contentType)
    add('mqtt.response-topic', properties.responseTopic)
    add('mqtt.correlation-data', properties.correlationData, 'base64')
    // Rename user properties that start with `mqtt.`, so that a publisher cannot forge the headers above.
    for (const [name, value] of properties.userProperties ?? [])
      add(name.startsWith(OWN_PREFIX) ? `mqtt.user.${name}` : name, value)
  }
  const timestamp = BigInt(Math.floor(message.enqueuedUs / 1000))
  return { topic, key: Buffer.from(message.topic), value: asBuffer(message.payload), headers, timestamp }
}

/** Reports the innermost errors, which name the cause. The Kafka client nests its errors by retry and by broker. */
function describe(error: unknown, topic: string): string {
  const text = [...new Set(causesOf(error))].join('; ')
  if (text.includes('Unknown topic')) return `Kafka has no topic ${topic}; create it`
  const isLogin = findErrorBy(error as Error, 'code', 'PLT_KFK_AUTHENTICATION') !== null
  return `Kafka: ${text}${isLogin ? '; check username, passwordFile and saslMechanism' : ''}`
}

function causesOf(error: unknown): string[] {
  if (error instanceof AggregateError) return error.errors.flatMap(causesOf)
  if (!(error instanceof Error)) return [String(error)]
  if (error.cause !== undefined)
    return causesOf(error.cause).map(cause => `${withoutStop(error.message)}: ${cause}`)
  const { apiId, serverErrorMessage } = error as { apiId?: string; serverErrorMessage?: string | null }
  const text = withoutStop(serverErrorMessage || error.message)
  return [apiId === undefined ? text : `${text} (${apiId})`]
}

function withoutStop(sentence: string): string {
  return sentence.replace(/\.$/, '')
}
