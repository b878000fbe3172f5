/** The connector types `kafka`, `postgres`, `http` and `kafka-source`. Each driver is imported when a connector first needs it. */
import type { z } from 'zod'
import type { Destination, DestinationEvents, DriverContext } from '../../../core/ports/connectors.ts'
import { defineConnectorType, type RegisteredType } from '../types/common-keys.ts'
import { withMapping } from '../mapping/mapped-driver.ts'
import type { MappedDefinition } from '../mapping/mapping.ts'
import { httpSchema, kafkaSchema, kafkaSourceSchema, postgresSchema } from './sink-schemas.ts'

export const sinkTypes = [
  defineSink(kafkaSchema, () => import('./kafka-sink.ts')),
  defineSink(postgresSchema, () => import('./postgres-sink.ts')),
  defineSink(httpSchema, () => import('./http-sink.ts')),
  defineConnectorType(kafkaSourceSchema, {
    async createDriver(definition, context) {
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
