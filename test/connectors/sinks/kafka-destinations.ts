import type { KafkaServer } from '../../../bench/peers/kafka-server.ts'
import type { Destinations } from '../../contract/destination-contract.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'
import { recordsOf, startKafka } from './kafka-records.ts'

/** Topics of four partitions that refuse batches above 200 kB. */
export async function startKafkaDestinations(
  hook: Mocha.Context,
): Promise<Destinations & { readonly server: KafkaServer }> {
  const proxy = await FaultProxy.start()
  let server: KafkaServer
  try {
    server = await startKafka(hook, { proxyPort: proxy.port })
  } catch (error) {
    await proxy.close()
    throw error
  }
  proxy.targetPort = Number(server.addresses.proxied.split(':')[1])
  return {
    server,
    window: 1000,
    refusedMessage: name => ({ topic: `${name}/0`, payload: 'x'.repeat(250_000) }),
    async create(name) {
      await server.createTopic(name, 4, { configs: [{ name: 'max.message.bytes', value: '200000' }] })
      return {
        proxy,
        keys: { type: 'kafka', filters: [`${name}/#`], brokers: [`127.0.0.1:${proxy.port}`], topic: name },
        stored: async () => (await recordsOf(server, name)).map(({ value }) => value.toString()),
      }
    },
    async close() {
      await Promise.all([proxy.close(), server.close()])
    },
  }
}
