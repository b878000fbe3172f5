import { hostname } from 'node:os'
import { z } from 'zod'
import { routingDefaults } from '../../core/routing-defaults.ts'
import { connectorSchema } from '../connectors/types/connector-types.ts'
import { rulesSchema } from '../rules/pipeline/rule-schema.ts'
import { limits } from '../../core/limits.ts'
import { isNodeId } from '../../core/ids.ts'
import type { QoS } from '../../core/qos.ts'
import { WALL_CLOCK_GAP_MS_MAX } from '../../core/timeline.ts'
import { adminSchema } from './admin-schema.ts'
import { authSchema } from './auth-schema.ts'
import { managedEtcdSchema, withVoterEndpoints } from './etcd-voters.ts'
import { parsePortRange, toHttpUrl, toMultiaddr } from './host-port.ts'
import { hooksSchema } from './hooks-schema.ts'
import { limitsSchema } from './limits-schema.ts'
import { host, path, port } from './listener-schema.ts'
import { mqttSchema } from './mqtt-schema.ts'
import { queueSchema } from '../schemas/queue-schema.ts'
import {
  identifier,
  IDENTIFIER_EXPECTED,
  integer,
  milliseconds,
  MS_MAX,
  section,
} from '../schemas/schema-values.ts'
import { webhookSchema } from './webhook-schema.ts'

/** Derives a node id from the host name by dropping the domain and replacing invalid characters. */
function defaultNodeId(): string {
  const name = (hostname().split('.')[0] ?? '').replace(/[^A-Za-z0-9._-]/g, '-').slice(0, 64)
  return isNodeId(name) ? name : 'node-0'
}

export const WORKERS_MAX = 64

/**
 * Every configuration key with its type, bounds, default and description. Flags, variables, help text,
 * docs/reference/CONFIGURATION.md and `NodeConfig` are derived from it. A key states its unit in its name or in `meta`.
 */
export const configSchema = z.strictObject({
  node: section({
    id: z
      .string()
      .refine(isNodeId, IDENTIFIER_EXPECTED)
      .default(defaultNodeId)
      .describe(
        'name of this node, unique in the cluster; by default the id stored in the data directory, or else the host name',
      ),
    cluster: identifier
      .default('grapevine')
      .describe('cluster name; only nodes with the same name form a cluster'),
    zone: z
      .string()
      // An empty zone is accepted, because Kubernetes passes an empty value for a label that a pod does not have.
      .refine(zone => zone === '' || isNodeId(zone), IDENTIFIER_EXPECTED)
      .optional()
      .describe(
        'failure domain of this machine, such as a rack or availability zone; its replica is placed in another zone if there is one',
      ),
    dataDir: path.default('./grapevine-data').describe('data directory; each node needs its own'),
    secretsDir: path
      .optional()
      .describe(
        'directory of the passwords, keys and certificates that connectors name; every node needs the same files',
      ),
    workers: z
      .union(
        [integer(1, WORKERS_MAX), z.literal('auto')],
        `expected a number from 1 to ${WORKERS_MAX}, or auto`,
      )
      .default(1)
      .describe(
        'number of worker processes that serve this node’s clients; use the fewest that keep up, as `grapevine sim capacity` estimates. auto starts one per CPU core, as far as the memory allows',
      ),
    dedicatedIndexWorker: z
      .boolean()
      .default(false)
      .describe(
        'reserve the first worker for the shared retained index: it takes no clients, and the other workers take its sessions, queues and replicas; `grapevine sim capacity` says when that pays',
      ),
  }),
  mqtt: mqttSchema,
  mesh: section({
    host: host.default('0.0.0.0').describe('bind address for connections from other nodes'),
    port: port
      .default(7883)
      .describe('port for other nodes, plus one per further worker; 0 picks a free port'),
    failoverPorts: z
      .string()
      .refine(text => parsePortRange(text) !== undefined, 'expected a range of ports like 7950-7999')
      .default('7950-7999')
      .describe(
        'ports for promoted replicas, one for each worker that fails over to this machine; if none is free, or with mesh.port 0, a random port is used',
      ),
    announce: z
      .array(
        z
          .string()
          .overwrite(toMultiaddr)
          .regex(
            /^\/(ip4|ip6|dns|dns4|dns6)\/[^/]+\/tcp\/\d+/,
            'expected host:port, or a multiaddr like /ip4/10.0.0.1/tcp/7883',
          ),
      )
      .default([])
      .describe(
        'addresses advertised to other nodes, as host:port or multiaddrs; if empty, they are derived from the network interfaces',
      ),
  }),
  coordination: section({
    store: z
      .enum(['embedded', 'etcd'])
      .default('embedded')
      .describe(
        'coordination store for membership, session ownership and leadership; embedded supports a single node only',
      ),
    etcd: z
      .strictObject({
        endpoints: z
          .array(
            z
              .string()
              .overwrite(toHttpUrl)
              .pipe(
                z.url({
                  protocol: /^https?$/,
                  error: 'expected host:port, or a URL like http://127.0.0.1:2379',
                }),
              ),
          )
          .min(1)
          .default(['http://127.0.0.1:2379'])
          .describe('etcd client URLs, with ports; either all http or all https. host:port means http'),
        timeoutMs: milliseconds.default(3000).describe('timeout for one etcd request'),
        caFile: path
          .optional()
          .describe(
            'PEM file of the CA that signed etcd’s certificate; if unset, the public root CAs are trusted',
          ),
        certFile: path.optional().describe('PEM file of the client certificate and chain for mTLS to etcd'),
        keyFile: path.optional().describe('PEM file of the client certificate’s private key'),
        username: z.string().min(1).optional().describe('user name for etcd authentication'),
        passwordFile: path.optional().describe('file that contains only the etcd user’s password'),
        quotaBytes: integer(0, 2 ** 40)
          .optional()
          .describe(
            'etcd’s --quota-backend-bytes, which a managed etcd is started with (8 GiB if unset or 0); etcd’s own value applies if this is unset or higher, and 2 GiB if neither is known. etcd mode pauses its writes at 70% of it, and new persistent sessions are refused at 80%; 0 disables both checks',
          ),
        managed: managedEtcdSchema,
      })
      .overwrite(withVoterEndpoints)
      .prefault({}),
    leaseTtlMs: milliseconds
      .min(1000)
      .default(10_000)
      .describe(
        'lease TTL: a node that does not renew its lease for this long is considered down. With replication (the default with etcd) the TTL is capped at sessions.failoverAfterMs, 3 s by default, and this value is the time that a stopped or paused node has to return before failover',
      ),
    renewIntervalMs: milliseconds
      .default(2500)
      .describe('interval between lease renewals; with replication, at most a fifth of the effective TTL'),
    leaseMarginMs: milliseconds
      .default(1500)
      .describe(
        'a node that cannot renew its lease suspends itself (self-fencing) this long before the lease expires; with replication, at most a sixth of the effective TTL',
      ),
    suspendHoldMs: integer(0, MS_MAX)
      .default(30_000)
      .describe(
        'how long a node stays suspended before it closes the connections whose input it has had to pause',
      ),
    memberHorizonMs: integer(10_000, WALL_CLOCK_GAP_MS_MAX)
      .default(limits.memberHorizonMs)
      .describe(
        'a node that has been paused or unreachable for this long must restart, and is forgotten if it owns no session; use the same value on all nodes',
      ),
  }),
  routing: section({
    mode: z
      .enum(['gossip', 'etcd'])
      .default('gossip')
      .describe(
        'how subscription changes propagate in a new cluster: by gossip or through the coordination store; use `grapevine mode set` to change an existing cluster',
      ),
    batchIntervalMs: milliseconds
      .default(routingDefaults.batchIntervalMs)
      .describe('how long subscription changes are batched before they are propagated'),
    digestIntervalMs: milliseconds
      .default(routingDefaults.digestIntervalMs)
      .describe('interval at which nodes compare routing digests (anti-entropy)'),
    subackBarrier: z
      .enum(['local', 'settled', 'quorum', 'all'])
      .default('settled')
      .describe(
        'which nodes must know a subscription before SUBACK is sent: this node (local), all connected nodes, waiting at most 200 ms (settled), a majority (quorum), or all; a SUBSCRIBE can override it with the user property suback-barrier',
      ),
    barrierTimeoutMs: milliseconds
      .default(routingDefaults.barrierTimeoutMs)
      .describe(
        'timeout for the quorum and all barriers; after it the subscription is refused with 0x80 Unspecified error',
      ),
    sharedStrategy: z
      .enum(['round-robin', 'random', 'local-first', 'sticky', 'hash-topic'])
      .default('round-robin')
      .describe(
        'load balancing for shared subscriptions: in turn (round-robin), at random, preferring members on this node (local-first), by publisher (sticky) or by topic (hash-topic); the first three skip a busy member, and the last two keep a key with its member unless that member stalls or its queue is full',
      ),
    acceptTimeoutMs: milliseconds
      .default(1000)
      .describe(
        'timeout for another node to accept a forwarded QoS 1 or 2 message; after it, that message and later ones go through an outbox on disk',
      ),
  }),
  sessions: section({
    expiryIntervalMax: integer(0, 4_294_967_295)
      .optional()
      .meta({ unit: 'seconds' })
      .describe(
        'maximum time in seconds that an offline session is kept, including MQTT 3.1.1 persistent sessions; 4294967295 is no limit. If unset, a session lasts as long as its client asked, but a shortage may end it after seven days offline. If set, a shortage ends no session',
      ),
    inflightMax: integer(1, 65_535)
      .optional()
      .describe(
        'maximum unacknowledged QoS 1 and 2 messages sent to one client. If unset: the Receive Maximum of the client up to 1024, or 32 if it announces none',
      ),
    subscriptionsMax: integer(1, 10_000_000)
      .default(10_000)
      .describe('maximum subscriptions per session; further ones are refused with 0x97 Quota exceeded'),
    wildcardLevelsMax: integer(1, 100_000_000)
      .default(20_000)
      .describe(
        'maximum topic levels from the first + onwards, summed over all filters of a session, which bounds its matching cost; further subscriptions are refused with 0x97 Quota exceeded',
      ),
    autoSubscribe: z
      .array(
        z.strictObject({
          filter: z
            .string()
            .describe(
              'topic filter; ${clientid} or %c is the client id, ${username} or %u the authenticated user',
            ),
          qos: (integer(0, 2) as z.ZodType<QoS, QoS>).default(1).describe('maximum QoS of its messages'),
        }),
      )
      .default([])
      .describe('subscriptions that each client gets when it connects, unless its session has them'),
    onOwnerLost: z
      .enum(['wait', 'fresh'])
      .default('wait')
      .describe(
        'policy when a client’s session is on a node that is down and cannot fail over: wait refuses the client until that node returns; fresh starts a new session after one lease TTL',
      ),
    replicationFactor: integer(1, 3)
      .default(3)
      .describe(
        'replication factor: how many machines store session data. With 2, sessions fail over to the replica when a node is lost; with 3, they also stay on two machines while the third restarts. Effectively 1 without etcd, and at most the number of machines',
      ),
    inSyncReplicasMin: integer(1, 2)
      .optional()
      .describe(
        'minimum in-sync replicas, counting the node itself. While no replica is in sync, 1 continues alone and reports that; 2 delays acknowledgements. Unset: 2 while another machine can hold a replica and replicationFactor is 3, and otherwise 1',
      ),
    replicaLagMsMax: integer(100, 60_000)
      .default(1000)
      .describe(
        'replica lag after which acknowledgements stop waiting for a replica until it catches up, unless inSyncReplicasMin requires it',
      ),
    failoverAfterMs: integer(2000, MS_MAX)
      .default(3000)
      .describe(
        'with replication: time from a node’s crash to failover, and so the time it has to restart; also caps the lease TTL',
      ),
    storedWillBytesMax: integer(0, 2 ** 40)
      .default(67_108_864)
      .describe(
        'maximum bytes of will messages that each worker keeps in the coordination store, so that the leader can publish them if the node fails. Further wills are stored in the journal, and wait for the failover or restart',
      ),
    onStop: z
      .enum(['drain', 'keep'])
      .default('drain')
      .describe(
        'what SIGTERM does with offline sessions: drain migrates them to other nodes; keep leaves them on disk for a fast restart, and drains only if the node has no in-sync replica',
      ),
    restartMarker: z
      .string()
      .min(1)
      .optional()
      .describe(
        'path of a file that a supervisor creates before a restart, and that the node deletes when it starts. If the key is set and the file is missing at SIGTERM, the node is leaving for good: it drains for up to ten minutes, regardless of onStop and drainTimeoutMs',
      ),
    restartGraceMs: integer(5000, 3_600_000)
      .default(60_000)
      .describe(
        'time that a replicated node has to return before failover, after stopping with onStop: keep or since its last progress in loading its data',
      ),
    drainTimeoutMs: integer(0, MS_MAX)
      .optional()
      .describe(
        'maximum time that a stopping node spends migrating its clients and sessions to other nodes; 0 disables the drain. If unset: 30 s, extended to at most ten minutes while connected clients or long queues keep moving',
      ),
    serverReference: z
      .string()
      .min(1)
      .max(1024)
      .optional()
      .describe(
        'Server Reference that a draining node sends to MQTT 5 clients, such as mqtt.example.com:1883',
      ),
    serverMoved: z
      .boolean()
      .default(false)
      .describe(
        'report the redirect as permanent (0x9D Server moved) instead of temporary (0x9C Use another server)',
      ),
  }),
  queues: section({
    declared: z
      .array(queueSchema)
      .default([])
      .describe(
        'durable queues to create; a start applies edits, except to a queue that was changed through the admin API. As a flag or variable: [{name: orders, filters: [orders/#]}]',
      ),
    sessionMessagesMax: integer(1, 10_000_000)
      .optional()
      .describe('maximum messages queued per session, enforced like sessionBytesMax; no limit if unset'),
    sessionBytesMax: integer(1024, 2 ** 40)
      .optional()
      .describe(
        'maximum bytes queued per session. At the limit, publishers wait up to 10 s for a connected client to catch up (backpressure); further messages are dropped and counted. If unset, a persistent session may grow to its share of the disk, and any other client is disconnected at 16 MiB',
      ),
    sessionDrop: z
      .enum(['newest', 'oldest'])
      .default('newest')
      .describe('which message to drop when a session’s queue is full'),
    outboxMessagesMax: integer(1, 100_000_000)
      .optional()
      .describe(
        'maximum messages in the on-disk outbox for one lagging or offline node; no limit if unset. At the limit, publishers wait for a node that is lagging or in a planned restart, and messages for any other offline node are dropped and counted',
      ),
    outboxBytesMax: integer(limits.peerFrameBytesMax, 2 ** 40)
      .optional()
      .describe(
        'maximum bytes in the on-disk outbox for one lagging or offline node, enforced like outboxMessagesMax. If unset, the outbox may grow to its share of the disk, and then refuses publishers; grapevine nodes forget discards the outbox of a node that will not return',
      ),
  }),
  retained: section({
    messagesMax: integer(0, 100_000_000)
      .optional()
      .describe(
        'maximum retained messages; beyond it, a retained message on a new topic is refused, or at QoS 0 only delivered. Default: one per KiB of a worker’s memory on the smallest node, and at least 1,000,000 if that fits',
      ),
    bytesMax: integer(0, 2 ** 40)
      .optional()
      .describe(
        'maximum bytes of retained messages that one worker stores; beyond it, a retained message on a new topic, or one that grows beyond 128 bytes, is refused, or at QoS 0 only delivered. Default: an eighth of a worker’s part of the smallest node’s disk, and at least 1 GiB if that fits',
      ),
    inlineBytesMax: integer(0, limits.packetBytesMax)
      .default(1024)
      .describe(
        'largest retained payload that is stored on every node; larger ones are stored on three nodes (two with a lower sessions.replicationFactor), chosen by topic, and fetched when a client subscribes',
      ),
    sharedIndexMessagesMin: z
      .union([integer(0, 100_000_000), z.literal('off')], 'expected a number from 0 to 100000000, or off')
      .default(200_000)
      .describe(
        'number of retained messages from which the workers of a node share one index, in a cluster of three or more nodes; with off, every worker keeps its own',
      ),
    tombstoneTtlMs: milliseconds
      .default(86_400_000)
      .describe(
        'how long the tombstone of a deleted retained message is kept, within 64 MiB for all of them; a node that was offline for longer discards the messages that its peers once had and now lack',
      ),
    digestIntervalMs: milliseconds
      .default(5000)
      .describe('interval at which nodes compare their retained messages (anti-entropy)'),
  }),
  storage: section({
    sync: z
      .enum(['always', 'batch', 'never'])
      .default('always')
      .describe(
        'fsync policy: before each acknowledgement, with group commit (always); every syncIntervalMs, so that a power failure can lose acknowledged writes (batch); or left to the operating system (never)',
      ),
    syncIntervalMs: milliseconds.default(100).describe('interval between fsyncs with sync: batch'),
    scrubBytesPerSecond: integer(0, 2 ** 40)
      .default(8_388_608)
      .describe(
        'read rate of the background verification, for the local store and for each hosted replica; 0 disables it',
      ),
    freeBytesMin: integer(0, 2 ** 50)
      .default(268_435_456)
      .describe(
        'minimum free disk space; below it, the node refuses new retained messages, persistent sessions, and messages for offline clients and queues; 0 disables the check',
      ),
  }),
  auth: authSchema,
  limits: limitsSchema,
  admin: adminSchema,
  webhooks: z
    .array(webhookSchema)
    .default([])
    .describe(
      'HTTP endpoints that are notified of events such as connects, disconnects and publishes. As a flag or variable: [{name: crm, url: …}]',
    ),
  connectors: z
    .array(connectorSchema)
    .default([])
    .describe(
      'bridges, cluster links, sinks and the delay connector to create; a start applies edits, except to a connector that was changed through the admin API. As a flag or variable: [{name: lake, type: kafka, …}]',
    ),
  rules: rulesSchema
    .default([])
    .describe(
      'message rules; a start applies additions, edits and removals, except to a rule that was changed through the admin API',
    ),
  hooks: hooksSchema,
  observability: section({
    otlpEndpoint: z
      .url({ protocol: /^https?$/, error: 'expected a URL like http://127.0.0.1:4318/v1/traces' })
      .optional()
      .describe(
        'OTLP/HTTP endpoint of an OpenTelemetry collector, such as http://127.0.0.1:4318/v1/traces; it receives the spans of messages traced with grapevine trace',
      ),
  }),
  log: section({
    level: z
      .enum(['debug', 'info', 'warn', 'error'])
      .default('info')
      .describe('minimum log level; the audit log is written at every level'),
    format: z
      .enum(['auto', 'json', 'pretty'])
      .default('auto')
      .describe('log format; auto is pretty on a terminal and JSON lines otherwise'),
  }),
})

export type NodeConfig = z.output<typeof configSchema>

/** The configuration as a user writes it: every key is optional. */
export type NodeConfigInput = z.input<typeof configSchema>
