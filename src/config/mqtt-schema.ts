import { z } from 'zod'
import { limits } from '../../core/limits.ts'
import {
  chainFile,
  clientCertificateKeys,
  host,
  listenerSchema,
  path,
  port,
  proxies,
  tlsEngine,
  webSocketPath,
} from './listener-schema.ts'
import { integer, section } from '../schemas/schema-values.ts'

export const mqttSchema = section({
  enabled: z
    .boolean()
    .default(true)
    .describe('open the plain MQTT port; the other listeners do not depend on this'),
  host: host.default('0.0.0.0').describe('bind address for plain MQTT'),
  port: port.default(1883).describe('port for plain MQTT; 0 picks a free port'),
  keepAliveMax: integer(0, 65_535)
    .default(0)
    .meta({ unit: 'seconds' })
    .describe(
      'maximum keep-alive in seconds; 0 accepts the client’s value. An MQTT 5 client is told (Server Keep Alive), and an MQTT 3 client is probed with TCP keep-alive after this time',
    ),
  webSocketHeartbeatMs: integer(0, 3_600_000)
    .default(25_000)
    .describe(
      'send an empty frame to a WebSocket client after this time without output, so that proxies do not close it as idle; 0 disables it',
    ),
  packetBytesMax: integer(1024, limits.packetBytesMax)
    .default(1_048_576)
    .describe('maximum MQTT packet size; a larger packet closes the connection'),
  topicLevelsMax: integer(1, 32_768).default(128).describe('maximum levels in a topic or filter'),
  allowControlCharacters: z
    .boolean()
    .default(false)
    .describe(
      'accept control characters, such as line breaks, and Unicode non-characters in topics, filters, client ids, user names and message properties; a subscriber that uses libmosquitto disconnects at such a message',
    ),
  receiveMax: integer(1, 65_535)
    .default(1024)
    .describe('maximum unacknowledged QoS 1 and 2 messages from one client (Receive Maximum)'),
  connectionsMax: integer(1, 10_000_000)
    .default(1_000_000)
    .describe('maximum concurrent clients per worker; further ones are refused'),
  topicAliasMax: integer(0, 65_535)
    .default(16)
    .describe('maximum topic aliases that a client may send; 0 disables them'),
  coalesceInput: z
    .boolean()
    .default(true)
    .describe(
      'near saturation or with many replicated writes, delay input by up to 2.3 ms (6 ms in a large fleet) to save CPU; not in embedded nodes',
    ),
  retainAvailable: z.boolean().default(true).describe('enable retained messages'),
  wildcardAvailable: z.boolean().default(true).describe('enable wildcard subscriptions'),
  sharedAvailable: z.boolean().default(true).describe('enable shared subscriptions'),
  overlappingSubscriptions: z
    .enum(['merged', 'separate'])
    .default('separate')
    .describe(
      'what a client receives if several of its subscriptions match a message: merged sends one copy with all subscription identifiers and the highest QoS; separate sends one copy for each identifier, at its own QoS, which Node-RED needs on MQTT 5',
    ),
  onDeniedWill: z
    .enum(['refuse', 'drop'])
    .default('refuse')
    .describe(
      'action when a client may not publish its will: refuse answers the CONNECT with 0x87 Not authorized; drop accepts the client without its will',
    ),
  onUnsupportedPrefix: z
    .enum(['refuse', 'accept'])
    .default('refuse')
    .describe(
      'action for a subscription to $exclusive/ or $delayed/, and for a message or will to $delayed/ without a delay connector: refuse sends an error code; accept treats them as ordinary topics',
    ),
  onUnavailable: z
    .enum(['close', 'refuse'])
    .default('close')
    .describe(
      'action when the node temporarily cannot serve a client: close ends the connection without a packet, so that clients keep retrying; refuse first sends CONNACK or DISCONNECT with a reason code',
    ),
  responseTopicPrefix: z
    .string()
    .max(256)
    .regex(
      /^[^+#\p{Cc}\p{Noncharacter_Code_Point}]*$/u,
      'expected a topic without wildcards or control characters',
    )
    .default('')
    .describe(
      'prefix of the Response Information, which is followed by the client id; if empty, none is sent',
    ),
  sysIntervalMs: integer(0, 3_600_000)
    .default(10_000)
    .describe('interval between updates of the $SYS/broker topics; 0 disables them'),
  presenceEvents: z
    .boolean()
    .default(false)
    .describe(
      'publish a JSON event below $SYS/brokers whenever a client connects or disconnects; set it on every node',
    ),
  proxyProtocol: proxies
    .default([])
    .describe(
      'addresses and networks of load balancers that send a PROXY protocol header (version 1 or 2), on all listeners; the header supplies the client’s address',
    ),
  trustedProxies: proxies
    .default([])
    .describe(
      'addresses and networks of HTTP proxies whose X-Forwarded-For header sets the client address on WebSocket listeners',
    ),
  tls: section({
    host: host.default('0.0.0.0').describe('bind address for MQTT over TLS'),
    port: port
      .optional()
      .describe('port for MQTT over TLS, usually 8883; 0 picks a free port; disabled if unset'),
    certFile: path
      .optional()
      .describe('PEM file of the server certificate and its chain, for TLS and secure WebSocket'),
    keyFile: path.optional().describe('PEM file of the server certificate’s private key'),
    chainFile,
    engine: tlsEngine,
    ...clientCertificateKeys,
  }),
  ws: section({
    host: host.default('0.0.0.0').describe('bind address for WebSocket'),
    port: port.optional().describe('port for MQTT over WebSocket; 0 picks a free port; disabled if unset'),
    path: webSocketPath.describe('WebSocket path, or * for any'),
  }),
  wss: section({
    host: host.default('0.0.0.0').describe('bind address for secure WebSocket'),
    port: port
      .optional()
      .describe('port for MQTT over secure WebSocket; 0 picks a free port; disabled if unset'),
    path: webSocketPath.describe('secure WebSocket path, or * for any'),
  }),
  listeners: z
    .array(listenerSchema)
    .default([])
    .describe(
      'additional listeners, each with its own TLS, WebSocket and authentication settings. As a flag or variable: [{name: inside, port: 1884}]',
    ),
})
