import type { DriverContext } from '../../../core/ports/connectors.ts'
import { readTls } from '../types/read-tls.ts'
import type { ClusterOptions } from './kafka-cluster.ts'
import type { KafkaSink, KafkaSourceDefinition } from './sink-schemas.ts'

/** Reads a Kafka connector's secrets, and returns the options for its connections. */
export async function connectionOptions(
  definition: KafkaSink | KafkaSourceDefinition,
  context: DriverContext,
): Promise<Omit<ClusterOptions, 'topic' | 'timeoutMs' | 'uploads'>> {
  const { name, brokers, username, passwordFile, saslMechanism: mechanism, tls } = definition
  const password = passwordFile === undefined ? undefined : await context.readSecret(passwordFile)
  return {
    clientId: `grapevine-${name}`,
    seeds: brokers.map(address => {
      const { hostname, port } = new URL(`kafka://${address}`)
      return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) }
    }),
    ...(tls !== undefined && { tls: await readTls(tls, context) }),
    ...(username !== undefined && password !== undefined && { sasl: { mechanism, username, password } }),
  }
}
