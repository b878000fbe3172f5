/** The connector types `kafka`, `postgres`, `http` and `kafka-source`. Each driver is imported when a connector first needs it. */
import type { z } from 'zod'
import type { Destination, DestinationEvents, DriverContext } from '../../../core/ports/connectors.ts'
import { defineConnectorType, type RegisteredType } from '../types/common-keys.ts'
import { withMapping } from '../mapping/mapped-driver.ts'
import type { MappedDefinition } from '../mapping/mapping.ts'
import { httpSchema, kafkaSchema, kafkaSourceSchema, postgresSchema } from './sink-schemas.ts'

export const sinkTypes = [
  defineSink(kafkaSchema, () => {
    checkKafkaRuntime()
    return import('./kafka-sink.ts')
  }),
  defineSink(postgresSchema, () => import('./postgres-sink.ts')),
  defineSink(httpSchema, () => import('./http-sink.ts')),
  defineConnectorType(kafkaSourceSchema, {
    async createDriver(definition, context) {
      checkKafkaRuntime()
      return new (await import('./kafka-source.ts')).KafkaSource(definition, context)
    },
  }),
] as const

interface SinkModule<Definition> {
  open(definition: Definition, context: DriverContext, events: DestinationEvents): Promise<Destination>
}

function defineSink<Schema extends z.ZodObject & z.ZodType<MappedDefinition>>(
  schema: Schema,
  load: () => Promise<SinkModule<z.output<Schema>>>,
): RegisteredType<Schema> {
  return defineConnectorType(schema, {
    needsPublisher: true,
    async createDriver(definition, context) {
      const driver = await load()
      return withMapping(definition, { open: events => driver.open(definition, context, events) })
    },
  })
}

/** Throws if this Node.js version is too old for the Kafka client, which needs a later one than the broker does. */
// eslint-disable-next-line no-restricted-globals -- the version of the runtime is a constant, not configuration
export function checkKafkaRuntime(version = process.versions.node): void {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  if (major > 24 || (major === 24 && minor >= 6) || (major === 22 && minor >= 22)) return
  throw new Error(
    `the Kafka client needs Node.js 22.22 or 24.6 or later, but this node runs ${version}; upgrade Node.js on every node`,
  )
}
