import { Consumer } from '@platformatic/kafka'
import { KafkaServer, type KafkaOptions } from '../../../bench/peers/kafka-server.ts'
import { fetchKafka } from '../../../scripts/fetch-kafka.ts'

export interface KafkaRecord {
  readonly key: string
  readonly value: Buffer
  readonly timestamp: bigint
  /** Values are decoded as Latin-1, which keeps every byte. */
  readonly headers: readonly (readonly [string, string])[]
}

/** Starts a Kafka broker. Skips the calling test or suite if Java is missing, or if Kafka is not cached and Maven is missing. */
export function startKafka(test: Mocha.Context, options?: KafkaOptions): Promise<KafkaServer> {
  const libs = fetchKafka()
  if (libs !== undefined) return KafkaServer.start(libs, options)
  console.warn('      Kafka needs `java` (17 or later) and `mvn` on PATH')
  return test.skip()
}

/** Reads a topic from its beginning to its current end. */
export async function recordsOf(server: KafkaServer, topic: string): Promise<KafkaRecord[]> {
  const consumer = new Consumer({
    clientId: 'reader',
    groupId: crypto.randomUUID(),
    bootstrapBrokers: [server.addresses.plain],
    retries: 30,
    retryDelay: 500,
    maxWaitTime: 100,
  })
  try {
    const count = await server.countRecords(topic)
    const records: KafkaRecord[] = []
    if (count === 0) return records
    const stream = await consumer.consume({ topics: [topic], mode: 'earliest', autocommit: false })
    for await (const { key, value, timestamp, headers } of stream) {
      const pairs = [...headers].map(([name, text]) => [name.toString(), text.toString('latin1')] as const)
      if (records.push({ key: key.toString(), value, timestamp, headers: pairs }) >= count) break
    }
    return records
  } finally {
    await consumer.close(true)
  }
}
