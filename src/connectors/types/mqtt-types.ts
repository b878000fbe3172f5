/** The connector types `mqtt` (bridges) and `link`. Their drivers are in src/connectors/bridges. */
import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { bridgeStateTopic, type BridgeTopic, type Dial } from '../../../core/ports/bridges.ts'
import { hasWildcard, isReservedTopic, topicFilterFault, topicNameFault } from '../../../core/topic.ts'
import { commonKeys, defineConnectorType, passwordFile, tlsFiles } from './common-keys.ts'
import { withMapping } from '../mapping/mapped-driver.ts'
import { mappingKeys } from '../mapping/mapping.ts'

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
  passwordFile,
  tls: tlsFiles
    .safeExtend({
      serverName: mqttString
        .optional()
        .describe('name for SNI and verification (default: the host in the URL)'),
      alpn: mqttString.max(255).optional().describe('ALPN protocol name'),
    })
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

/** Local topics that have a meaning in this broker, and therefore do not reach a connector's queue as ordinary messages. */
export const BROKER_TOPIC = /^\$(SYS|share|queue|stream)(\/|$)/
const BROKER_TOPIC_FAULT = 'must not begin with $SYS, $share, $queue or $stream'

export function isStateTopic(topic: string): boolean {
  const isOwn = topic.startsWith('$SYS') ? isReservedTopic(topic) : BROKER_TOPIC.test(topic)
  return !isOwn && topicNameFault(topic, limits.queueFilterLevelsMax) === undefined
}

const bridgeTopic = z
  .strictObject({
    filter: z.string().max(1024).describe('topic filter, without the prefixes'),
    direction: z
      .enum(['out', 'in', 'both'])
      .default('out')
      .describe('out sends to the remote broker, and in receives from it'),
    qos: z.int().min(0).max(1).default(1).describe('QoS between the two brokers'),
    localPrefix: prefix.describe('prefix of the topics in this cluster'),
    remotePrefix: prefix.describe('prefix of the topics on the remote broker'),
  })
  .superRefine(({ filter, direction, localPrefix, remotePrefix }, context) => {
    const fault =
      topicFilterFault(localPrefix + filter, limits.queueFilterLevelsMax) ??
      topicFilterFault(remotePrefix + filter, Infinity) ??
      (direction !== 'in' && BROKER_TOPIC.test(localPrefix + filter) ? BROKER_TOPIC_FAULT : undefined)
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
    // The keys below have no default values, so that a definition without them equals the one that version 0.2.0 stored.
    ...mappingKeys,
    relay: z
      .boolean()
      .optional()
      .describe('false skips the messages that arrived through another bridge (default: true)'),
    queueWhileOffline: z
      .enum(['all', 'qos1', 'none'])
      .optional()
      .describe(
        'outbound messages that are kept while the bridge is disconnected; qos1 discards those published or bridged at QoS 0 (default: all)',
      ),
    preferFirstUrl: z
      .boolean()
      .optional()
      .describe('true returns to the first of urls as soon as it accepts connections (default: false)'),
    notifications: z
      .strictObject({
        topic: mqttString
          .refine(isStateTopic, 'expected a topic without wildcards that clients may publish to')
          .optional()
          .describe('topic of the state (default: $SYS/broker/connection/CLIENT-ID/state)'),
        localOnly: z
          .boolean()
          .optional()
          .describe('true does not publish the state on the remote broker (default: false)'),
      })
      .optional()
      .describe('publishes the retained state 1 while the bridge is connected, and 0 otherwise'),
  })
  .superRefine((bridge, context) => {
    checkRemote(bridge, context)
    const derived = outboundFilters(bridge.topics)
    const refuse = (key: string, message: string): void =>
      context.addIssue({ code: 'custom', path: [key], message })
    if (bridge.partitions > 1 && bridge.topics.some(({ direction }) => direction !== 'out'))
      refuse('partitions', 'a bridge with inbound topics has one partition')
    if (bridge.topics.some(({ direction }) => direction === 'both') || derived.length === 0)
      for (const key of ['where', 'payload'] as const)
        if (bridge[key] !== undefined) refuse(key, 'needs a topic with the direction out, and none with both')
    const { notifications, clientId = bridge.name } = bridge
    if (notifications && notifications.topic === undefined && !isStateTopic(bridgeStateTopic(clientId)))
      refuse('notifications', 'a clientId with /, + or # cannot be part of the default topic; set topic')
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

const dial: Dial = async (...args) => (await import('./dial.ts')).dial(...args)

export const bridgeType = defineConnectorType(bridgeSchema, {
  createDriver: async (definition, context) =>
    withMapping(definition, new (await import('../bridges/bridge.ts')).Bridge(definition, context, dial)),
})

/** The cluster link type. It has no `includeRemote` key, so it never forwards messages from another link. */
export const linkType = defineConnectorType(linkSchema, {
  createDriver: async (definition, context) =>
    new (await import('../bridges/link-sender.ts')).LinkSender(definition, context, dial),
})
