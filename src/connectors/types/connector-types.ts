/** The connector types. To add one, call `defineConnectorType` in a module that imports its driver on demand, and list it here. */
import { z } from 'zod'
import type { ConnectorType } from '../../../core/ports/connectors.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { RegisteredType } from './common-keys.ts'
import { bridgeType, linkType } from './mqtt-types.ts'
import { delaySchema } from './delay-schema.ts'
import { sinkTypes } from '../sinks/sink-types.ts'

const registered: readonly RegisteredType[] = [bridgeType, linkType, ...sinkTypes]

export const connectorTypes: ReadonlyMap<string, ConnectorType> = new Map(
  registered.map(type => [(type.schema.shape['type'] as z.ZodLiteral<string>).value, type]),
)

/** A definition as a user writes it. */
type ConnectorInput = Pick<ConnectorDefinition, 'name' | 'type'> & Readonly<Record<string, unknown>>

export const connectorSchema = z
  .discriminatedUnion(
    'type',
    // A delay connector is not a registered type, because it has no driver.
    [...registered.map(({ schema }) => schema), delaySchema] as unknown as [z.ZodObject],
    `expected a connector whose type is one of ${[...connectorTypes.keys(), 'delay'].join(', ')}`,
  )
  .refine(({ name, deadLetters }) => name !== deadLetters, {
    path: ['deadLetters'],
    error: 'must name another queue',
  }) as unknown as z.ZodType<ConnectorDefinition, ConnectorInput>
