import { z } from 'zod'
import { expressionKeys } from '../../rules/pipeline/expression-keys.ts'
import { POSTGRES_URL_FORMAT, postgresUrlFault } from '../../postgres/postgres-url.ts'
import { tlsFiles, commonKeys, passwordFile, secretFile } from '../types/common-keys.ts'
import { precisionFault } from '../mapping/lines.ts'
import { mappingKeys, mappingValues } from '../mapping/mapping.ts'
import { RECORD_VARIABLES } from '../mapping/source-mapping.ts'

/** The `tls` key of the Kafka and PostgreSQL sinks. Its presence, even as `tls: {}`, turns TLS on. */
const tls = tlsFiles.optional()

const KAFKA_TOPIC_FAULT = 'expected 1–249 of A-Z a-z 0-9 . _ -'
const kafkaTopic = z.string().regex(/^[A-Za-z0-9._-]{1,249}$/, KAFKA_TOPIC_FAULT)
const kafkaTopics = (typeFault: string) =>
  z
    .array(kafkaTopic, { error: ({ code }) => (code === 'invalid_type' ? typeFault : undefined) })
    .min(1)
    .max(32)

/** The values that an HTTP header may have. */
export const HEADER_VALUE = /^[\t\x20-\x7e]*$/
const RESERVED_HEADER = /^(content-length|transfer-encoding|connection|upgrade|expect|webhook-.*)$/i

function headerMap(value: z.ZodString) {
  return z
    .record(z.string(), value)
    .refine(
      headers => Object.keys(headers).every(name => /^[\w.-]+$/.test(name) && !RESERVED_HEADER.test(name)),
      'a header name is invalid, or reserved for the sink',
    )
}

export const kafkaSchema = z
  .strictObject({
    ...commonKeys,
    type: z.literal('kafka'),
    brokers: z
      .array(z.string().refine(isHostPort, 'expected HOST:PORT'))
      .min(1, 'expected at least one broker')
      .max(64)
      .describe('bootstrap brokers, as HOST:PORT'),
    topic: mappingValues.text
      .refine(topic => topic.includes('${') || kafkaTopic.safeParse(topic).success, KAFKA_TOPIC_FAULT)
      .describe('Kafka topic, which must exist; with topics, a template'),
    topics: kafkaTopics('expected a list (did you mean topic?)')
      .optional()
      .describe('the Kafka topics that the template in topic may produce'),
    key: mappingValues.text.optional().describe('template for the record key (default: the MQTT topic)'),
    ...mappingKeys,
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
  .refine(({ topic, topics }) => topic.includes('${') === (topics !== undefined), {
    path: ['topics'],
    error: 'topics and a template in topic go together',
  })

const { brokers, username, saslMechanism } = kafkaSchema.shape

export const kafkaSourceSchema = z
  .strictObject({
    name: commonKeys.name,
    type: z.literal('kafka-source'),
    // Every connector has a queue, which places its partitions on nodes. A source's queue stays empty.
    filters: z.array(z.string()).max(0, 'a source has no filters').default([]).describe('cannot be set'),
    maxBytes: z.never('a source has no backlog').optional().describe('cannot be set'),
    partitions: commonKeys.partitions,
    timeoutMs: commonKeys.timeoutMs,
    brokers,
    username,
    passwordFile,
    saslMechanism,
    tls,
    topics: kafkaTopics('expected a list').describe('the Kafka topics to read'),
    groupId: kafkaTopic.optional().describe('consumer group (default: grapevine-CLUSTER-NAME)'),
    start: z
      .enum(['latest', 'earliest'])
      .default('latest')
      .describe('where to begin in a topic that the group has never read'),
    mqttTopic: expressionKeys(RECORD_VARIABLES).topic.describe('template for the MQTT topic'),
    qos: z.int().min(0).max(1).default(1).describe('QoS of the messages'),
    retain: z.boolean().default(false).describe('true retains the messages'),
  })
  .refine(source => (source.username === undefined) === (source.passwordFile === undefined), {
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
    ...mappingKeys,
    columns: z
      .record(z.string(), mappingValues.text)
      .refine(columns => Object.keys(columns).length > 0, 'expected at least one column')
      .refine(
        columns => Object.keys(columns).every(name => /^[\w$ -]{1,63}$/.test(name)),
        'expected column names of A-Z a-z 0-9 _ $ - and spaces',
      )
      .optional()
      .describe('templates by column name, which replace the fixed columns'),
  })
  .refine(({ columns, payload }) => columns === undefined || payload === undefined, {
    path: ['payload'],
    error: 'cannot be combined with columns',
  })
  .superRefine(({ url, tls }, context) => {
    const message = postgresUrlFault(url, tls !== undefined)
    if (message !== undefined) context.addIssue({ code: 'custom', path: ['url'], message })
  })

export const httpSchema = z
  .strictObject({
    ...commonKeys,
    type: z.literal('http'),
    url: z
      .url({ protocol: /^https?$/, error: 'expected a URL like https://example.com/messages' })
      .refine(
        url => !/^[^/]*\/\/[^/]*@/.test(url),
        'must not contain credentials; use authorizationFile or secretFile',
      )
      .describe('URL that receives the messages in POST requests'),
    secretFile: secretFile.optional().describe('file with the key that signs requests, as for webhooks'),
    authorizationFile: secretFile.optional().describe('file with the value of the Authorization header'),
    tls,
    headers: headerMap(z.string().regex(HEADER_VALUE, 'expected printable ASCII characters'))
      .optional()
      .describe('additional request headers, by name; secrets belong in headerFiles'),
    headerFiles: headerMap(secretFile)
      .optional()
      .describe('files with the values of request headers, by name'),
    format: z
      .enum(['envelope', 'lines', 'message'])
      .optional()
      .describe(
        'lines sends one payload per line, and message one per request (default: envelope, a JSON document)',
      ),
    ...mappingKeys,
  })
  .superRefine(({ url, format }, context) => {
    const message = format === 'lines' ? precisionFault(url) : undefined
    if (message !== undefined) context.addIssue({ code: 'custom', path: ['url'], message })
  })

export type KafkaSink = z.output<typeof kafkaSchema>

export type KafkaSourceDefinition = z.output<typeof kafkaSourceSchema>

export type PostgresSink = z.output<typeof postgresSchema>

export type HttpSink = z.output<typeof httpSchema>

function isHostPort(address: string): boolean {
  return /^(\[[\da-f:.]+\]|[\w.-]+):[1-9]\d*$/i.test(address) && URL.canParse(`kafka://${address}`)
}
