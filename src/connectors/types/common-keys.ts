/** Building blocks for the schemas of connector types. */
import { z } from 'zod'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import { connectorName, queueOptions } from '../../schemas/queue-schema.ts'
import { milliseconds } from '../../schemas/schema-values.ts'
import type { ConnectorType } from '../../../core/ports/connectors.ts'
import { tenantOfName } from '../../../core/directory/tenant-names.ts'

/** The name of a file in `node.secretsDir`. Paths are refused, so that the admin API cannot be used to read other files. */
export const secretFile = z
  .string()
  .regex(/^[A-Za-z0-9_][A-Za-z0-9._-]{0,254}$/, 'expected the name of a file in node.secretsDir, not a path')

export const passwordFile = secretFile.optional().describe('file with the password')

export const tlsFiles = z
  .strictObject({
    caFile: secretFile.optional().describe('CA certificates to trust (default: those of Node.js)'),
    certFile: secretFile.optional().describe('client certificate, for mTLS'),
    keyFile: secretFile.optional().describe('private key of the client certificate'),
  })
  .refine(
    tls => (tls.certFile === undefined) === (tls.keyFile === undefined),
    'certFile and keyFile go together',
  )

/** Keys to spread into a connector type's schema. A type may omit `includeRemote`, and may derive `filters` from its own keys. */
export const commonKeys = {
  name: connectorName,
  filters: queueOptions.filters
    .unwrap()
    .min(1, 'expected at least one topic filter')
    .describe('topic filters whose messages are sent'),
  partitions: queueOptions.partitions.describe(
    'number of partitions; each has its own connection to the destination, and they are spread over the nodes',
  ),
  maxBytes: queueOptions.maxBytes.describe(
    'maximum size of the backlog; beyond it the oldest messages are dropped and counted. If unset, the backlog may grow to its share of the disk, and then refuses publishers',
  ),
  maxAgeMs: queueOptions.maxAgeMs,
  deadLetters: queueOptions.deadLetters
    .refine(name => tenantOfName(name) === undefined, 'expected a queue that belongs to no tenant')
    .describe(
      'queue for messages that the destination rejects permanently (default: NAME.dead-letters, which drops its oldest messages at its share of the disk)',
    ),
  includeRemote: z
    .boolean()
    .optional()
    .describe('true also sends the messages that arrived through a cluster link (default: false)'),
  publishesPerSecond: z
    .int()
    .min(1)
    .max(100_000_000)
    .optional()
    .describe('rate limit for sending, divided equally among the partitions (default: no limit)'),
  timeoutMs: milliseconds
    .min(100)
    .default(30_000)
    .describe(
      'time without progress while connecting or awaiting an acknowledgement; after it the connector reconnects',
    ),
}

/** A connector type with its configuration keys. The schema needs a literal `type`, and must accept its own output. */
export interface RegisteredType<Schema extends z.ZodObject = z.ZodObject> extends ConnectorType {
  readonly schema: Schema
}

export function defineConnectorType<Schema extends z.ZodObject & z.ZodType<ConnectorDefinition>>(
  schema: Schema,
  type: ConnectorType<z.output<Schema>>,
): RegisteredType<Schema> {
  return { ...type, schema }
}
