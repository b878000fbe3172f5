/** Produces one record per message with an idempotent producer and `acks=all`. The default key is the MQTT topic. */
import { networkClientId } from '../../../core/in-process.ts'
import type {
  Destination,
  DestinationEvents,
  DriverContext,
  SendVerdict,
} from '../../../core/ports/connectors.ts'
import { FROM_KAFKA, hasVisited } from '../../mqtt/bridges/loop-marker.ts'
import { propertiesOf } from '../../mqtt/wire/message-properties.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { SocketProgress } from '../../system/socket-progress.ts'
import type { MappedMessage } from '../mapping/mapping.ts'
import { RETURNED_HEADER } from '../mapping/source-mapping.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { connectionOptions } from './kafka-connection.ts'
import { describeError } from './kafka-errors.ts'
import { KafkaProducer, type KafkaRecord } from './kafka-producer.ts'
import type { KafkaSink } from './sink-schemas.ts'

/** Batch limits, chosen so that a typical batch with its headers fits Kafka's default `message.max.bytes`. */
const limits = { batchMessagesMax: 1000, batchBytesMax: 640 * 1024, batchesMax: 1, inflightMax: 1000 }

const OWN_PREFIX = 'mqtt.'
const header = {
  id: Buffer.from('mqtt.id'),
  qos: Buffer.from('mqtt.qos'),
  retain: Buffer.from('mqtt.retain'),
  clientId: Buffer.from('mqtt.client-id'),
}
const digits = ['0', '1', '2'].map(digit => Buffer.from(digit))

export async function open(
  sink: KafkaSink,
  context: DriverContext,
  events: DestinationEvents,
): Promise<Destination> {
  const producers = new Map<string, KafkaProducer>()
  const uploads = new SocketProgress()
  const close = (): void => producers.forEach(producer => producer.close())
  try {
    for (const topic of new Set(sink.topics ?? [sink.topic]))
      producers.set(topic, await openProducer(sink, topic, uploads, context))
  } catch (error) {
    close()
    throw error
  }
  events.watchProgress?.(uploads.read)
  return {
    limits,
    async send(batch: readonly MappedMessage[]) {
      for (const { fatalError: error } of producers.values()) {
        if (error === undefined) continue
        events.lost(error)
        return { outcome: 'retry', error }
      }
      const records = batch.map(message => recordOf(message, message.kafkaTopic ?? sink.topic))
      const verdicts = await sendByTopic(producers, records)
      return verdicts.every(verdict => verdict === 'accepted') ? 'accepted' : verdicts
    },
    close,
  }
}

async function openProducer(
  sink: KafkaSink,
  topic: string,
  uploads: SocketProgress,
  context: DriverContext,
): Promise<KafkaProducer> {
  const { compression, timeoutMs } = sink
  const connection = await connectionOptions(sink, context)
  const cluster = new KafkaCluster({ ...connection, topic, timeoutMs, uploads }, context.clock)
  try {
    await cluster.refresh()
    const identity = await cluster.initProducer()
    return new KafkaProducer(cluster, { ...identity, topic, compression, timeoutMs }, context)
  } catch (error) {
    cluster.close()
    throw new Error(describeError(error, topic), { cause: error })
  }
}

/** Returns the verdicts in the order of `records`. */
async function sendByTopic(
  producers: ReadonlyMap<string, KafkaProducer>,
  records: readonly KafkaRecord[],
): Promise<SendVerdict[]> {
  const verdicts = new Map<string, Iterator<SendVerdict>>()
  await Promise.all(
    Array.from(producers, async ([topic, producer]) => {
      const own = records.filter(record => record.topic === topic)
      if (own.length > 0) verdicts.set(topic, (await producer.send(own)).values())
    }),
  )
  return records.map(({ topic }) => verdicts.get(topic)?.next().value as SendVerdict)
}

export function recordOf(message: MappedMessage, topic: string): KafkaRecord {
  // Buffer keys are compared by identity, so the map can hold a repeated user property.
  const headers = new Map<Buffer, Buffer>()
  headers.set(header.id, Buffer.from(message.id))
  headers.set(header.qos, digits[message.qos] as Buffer)
  if (message.retain) headers.set(header.retain, digits[1] as Buffer)
  const clientId = networkClientId(message.publisher)
  if (clientId !== '') headers.set(header.clientId, Buffer.from(clientId))
  const properties = propertiesOf(message)
  if (properties !== undefined) {
    const add = (name: string, value: string | undefined, encoding?: 'base64'): void => {
      if (value !== undefined) headers.set(Buffer.from(name), Buffer.from(value, encoding))
    }
    add('mqtt.payload-format', properties.payloadFormatIndicator === true ? '1' : undefined)
    add('mqtt.content-type', properties.contentType)
    add('mqtt.response-topic', properties.responseTopic)
    add('mqtt.correlation-data', properties.correlationData, 'base64')
    add(RETURNED_HEADER, hasVisited(FROM_KAFKA, message) ? topic : undefined)
    // Rename user properties that start with `mqtt.`, so that a publisher cannot forge the headers above.
    for (const [name, value] of properties.userProperties ?? [])
      add(name.startsWith(OWN_PREFIX) ? `mqtt.user.${name}` : name, value)
  }
  const timestamp = BigInt(Math.floor(message.enqueuedUs / 1000))
  const [key, value] = [Buffer.from(message.kafkaKey ?? message.topic), asBuffer(message.payload)]
  return { id: message.id, topic, partition: 0, key, value, headers, timestamp }
}
