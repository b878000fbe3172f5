import { z } from 'zod'
import { POSTGRES_URL_FORMAT, postgresUrlFault } from '../../postgres/postgres-url.ts'
import { tlsFiles, commonKeys, passwordFile, secretFile } from '../common-keys.ts'

/** The `tls` key of the Kafka and PostgreSQL sinks. Its presence, even as `tls: {}`, turns TLS on. */
const tls = tlsFiles.optional()

export const kafkaSchema = z
  .strictObject({
    ...commonKeys,
    type: z.literal('kafka'),
    brokers: z
      .array(z.string().refine(isHostPort, 'expected HOST:PORT'))
      .min(1, 'expected at least one broker')
      .max(64)
      .describe('bootstrap brokers, as HOST:PORT'),
    topic: z
      .string()
      .regex(/^[A-Za-z0-9._-]{1,249}$/, 'expected 1–249 of A-Z a-z 0-9 . _ -')
      .describe('Kafka topic, which must exist'),
    compression: z
      .enum(['none', 'gzip', 'snappy', 'lz4', 'zstd'])
      .default('none')
      .describe('compression of record batches'),
    username: z.string().min(1).max(1024).optional().describe('SASL user name'),
    passwordFile,
    saslMechanism: z
      .enum(['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'])
      .default('SCRAM-SHA-512')
      .describe('SASL mechanism, if username is set'),
    tls,
  })
  .refine(sink => (sink.username === undefined) === (sink.passwordFile === undefined), {
    path: ['passwordFile'],
    error: 'username and passwordFile go together',
  })

export const postgresSchema = z
  .strictObject({
    ...commonKeys,
    type: z.literal('postgres'),
    url: z.string().describe(POSTGRES_URL_FORMAT),
    table: z
      .string()
      .regex(/^([\w$-]{1,63}\.)?[\w$-]{1,63}$/, 'expected TABLE or SCHEMA.TABLE, of A-Z a-z 0-9 _ $ -')
      .describe('TABLE or SCHEMA.TABLE, which must exist; case-sensitive'),
    passwordFile,
    tls,
  })
  .superRefine(({ url, tls }, context) => {
    const message = postgresUrlFault(url, tls !== undefined)
    if (message !== undefined) context.addIssue({ code: 'custom', path: ['url'], message })
  })

export const httpSchema = z.strictObject({
  ...commonKeys,
  type: z.literal('http'),
  url: z
    .url({ protocol: /^https?$/, error: 'expected a URL like https://example.com/messages' })
    .refine(
      url => !/^[^/]*\/\/[^/]*@/.test(url),
      'must not contain credentials; use authorizationFile or secretFile',
    )
    .describe('URL that receives batches of messages as JSON in POST requests'),
  secretFile: secretFile.optional().describe('file with the key that signs requests, as for webhooks'),
  authorizationFile: secretFile.optional().describe('file with the value of the Authorization header'),
  tls: z.strictObject({ caFile: tlsFiles.shape.caFile }).optional(),
})

export type KafkaSink = z.output<typeof kafkaSchema>

export type PostgresSink = z.output<typeof postgresSchema>

export type HttpSink = z.output<typeof httpSchema>

function isHostPort(address: string): boolean {
  return /^(\[[\da-f:.]+\]|[\w.-]+):[1-9]\d*$/i.test(address) && URL.canParse(`kafka://${address}`)
}
