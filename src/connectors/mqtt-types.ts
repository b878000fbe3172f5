/** The connector types `mqtt` (bridges) and `link`. Their drivers are in src/mqtt/bridges. */
import { z } from 'zod'
import { limits } from '../core/limits.ts'
import type { BridgeTopic, Dial } from '../core/ports/bridges.ts'
import { hasWildcard, topicFilterFault } from '../core/topic.ts'
import { hasCrossed } from '../mqtt/bridges/loop-marker.ts'
import { commonKeys, defineConnectorType, secretFile } from './common-keys.ts'

const mqttString = z
  .string()
  .min(1)
  .max(1024)
  .regex(/^\P{Cc}*$/u, 'expected no control characters')

const remoteKeys = {
  urls: z
    .array(
      z
        .string()
        .refine(
          url => /^mqtts?:\/\/[^\s@/?#]+\/?$/.test(url) && URL.canParse(url),
          'expected mqtt://HOST[:PORT] or mqtts://HOST[:PORT]; credentials belong in username and passwordFile',
        ),
    )
    .min(1)
    .max(64)
    .describe('addresses of the remote broker; the next one is tried when a connection attempt fails'),
  username: mqttString.optional().describe('user name on the remote broker'),
  passwordFile: secretFile.optional().describe('file with the password'),
  tls: z
    .strictObject({
      caFile: secretFile.optional().describe('CA certificates to trust (default: those of Node.js)'),
      certFile: secretFile.optional().describe('client certificate, for mTLS'),
      keyFile: secretFile.optional().describe('private key of the client certificate'),
      serverName: mqttString
        .optional()
        .describe('name for SNI and verification (default: the host in the URL)'),
      alpn: mqttString.max(255).optional().describe('ALPN protocol name'),
    })
    .refine(
      tls => (tls.certFile === undefined) === (tls.keyFile === undefined),
      'certFile and keyFile go together',
    )
    .optional(),
  keepAlive: z
    .int()
    .min(1)
    .max(65_535)
    .default(30)
    .meta({ unit: 'seconds' })
    .describe('MQTT keep-alive; an idle connection that is half-open is noticed after this plus timeoutMs'),
  inflightMax: z
    .int()
    .min(1)
    .max(4096)
    .default(1024)
    .describe(
      'unacknowledged messages per connection; the Receive Maximum of the remote broker may lower it',
    ),
}

const prefix = z
  .string()
  .max(1024)
  .refine(text => !hasWildcard(text), 'expected no wildcards')
  .default('')

const bridgeTopic = z
  .strictObject({
    filter: z.string().max(1024).describe('topic filter, without the prefixes'),
    direction: z.enum(['out', 'in', 'both']).default('out').describe('out sends to the remote broker'),
    qos: z.int().min(0).max(1).default(1).describe('QoS between the two brokers'),
    localPrefix: prefix.describe('prefix of the topics in this cluster'),
    remotePrefix: prefix.describe('prefix of the topics on the remote broker'),
  })
  .superRefine(({ filter, direction, localPrefix, remotePrefix }, context) => {
    const fault =
      topicFilterFault(localPrefix + filter, limits.queueFilterLevelsMax) ??
      topicFilterFault(remotePrefix + filter, Infinity) ??
      (direction !== 'in' && (localPrefix + filter).startsWith('$') ? 'must not begin with $' : undefined)
    if (fault !== undefined)
      context.addIssue({ code: 'custom', path: ['filter'], message: `with its prefix, the filter ${fault}` })
  })

const bridgeSchema = z
  .strictObject({
    ...commonKeys,
    type: z.literal('mqtt'),
    ...remoteKeys,
    filters: z.array(z.string()).default([]).describe('derived from topics'),
    topics: z
      .array(bridgeTopic)
      .min(1)
      .max(limits.queueFiltersMax)
      .describe('the topics to exchange; the first entry that matches a message applies'),
    protocolVersion: z
      .preprocess(value => (value === 5 ? '5' : value), z.enum(['3.1.1', '5']))
      .default('5')
      .describe('MQTT version'),
    clientId: mqttString
      .optional()
      .describe('client id; with several partitions each adds a suffix (default: grapevine-CLUSTER-NAME)'),
    sessionExpiryInterval: z
      .int()
      .min(0)
      .max(0xffff_ffff)
      .default(604_800)
      .meta({ unit: 'seconds' })
      .describe('how long the remote broker buffers inbound messages for an offline bridge; 0: not at all'),
    bridgeFlag: z
      .boolean()
      .default(false)
      .describe(
        'with MQTT 3.1.1, asks Mosquitto or Grapevine not to echo messages and to keep the retain flag',
      ),
    forwardRetain: z.boolean().default(true).describe('false clears the retain flag of outbound messages'),
    packetBytesMax: z
      .int()
      .min(64)
      .max(268_435_455)
      .optional()
      .describe('larger outbound messages are rejected (default: the limit in CONNACK)'),
  })
  .superRefine((bridge, context) => {
    checkRemote(bridge, context)
    const refuse = (key: string, message: string): void =>
      context.addIssue({ code: 'custom', path: [key], message })
    if (bridge.partitions > 1 && bridge.topics.some(({ direction }) => direction !== 'out'))
      refuse('partitions', 'a bridge with inbound topics has one partition')
    const derived = outboundFilters(bridge.topics)
    if (bridge.filters.some(filter => !derived.includes(filter)))
      refuse('filters', 'a bridge derives its filters from topics; remove this key')
  })
  .overwrite(bridge => ({ ...bridge, filters: outboundFilters(bridge.topics) }))

const { includeRemote: _, ...linkCommonKeys } = commonKeys

const linkSchema = z
  .strictObject({
    ...linkCommonKeys,
    type: z.literal('link'),
    ...remoteKeys,
    acceptUser: mqttString
      .optional()
      .describe('the user as which the remote cluster connects here (default: its link is refused)'),
    interest: z
      .boolean()
      .default(true)
      .describe('false sends every message within filters, even if the remote cluster has no subscriber'),
  })
  .superRefine(checkRemote)

function checkRemote(
  { urls, tls, username, passwordFile }: z.output<z.ZodObject<typeof remoteKeys>>,
  context: z.RefinementCtx,
): void {
  if (passwordFile !== undefined && username === undefined)
    context.addIssue({ code: 'custom', path: ['passwordFile'], message: 'a password needs a username' })
  if (tls !== undefined && urls.some(url => !url.startsWith('mqtts:')))
    context.addIssue({
      code: 'custom',
      path: ['urls'],
      message: 'with tls, every URL must begin with mqtts://',
    })
}

function outboundFilters(topics: readonly BridgeTopic[]): string[] {
  const outbound = topics.filter(({ direction }) => direction !== 'in')
  return [...new Set(outbound.map(({ localPrefix, filter }) => localPrefix + filter))]
}

const dial: Dial = async (url, options) => (await import('./dial.ts')).dial(url, options)

export const bridgeType = defineConnectorType(bridgeSchema, {
  exports: (_definition, message) => !hasCrossed('bridge', message),
  createDriver: async (definition, context) =>
    new (await import('../mqtt/bridges/bridge.ts')).Bridge(definition, context, dial),
})

/** The cluster link type. It has no `includeRemote` key, so it never forwards messages from another link. */
export const linkType = defineConnectorType(linkSchema, {
  createDriver: async (definition, context) =>
    new (await import('../mqtt/bridges/link-sender.ts')).LinkSender(definition, context, dial),
})
