/**
 * The costs of single operations on a real machine, which scale simulated clusters and capacity estimates. `grapevine
 * sim calibrate` measures them. Each constant records its origin.
 */
import shipped from './constants.json' with { type: 'json' }

/** The unit and meaning of each constant. */
export const constantMeanings = {
  'gossip.hopMsP50': 'ms, from publish to a neighbour’s handler, two nodes otherwise idle, median',
  'gossip.hopMsP99': 'ms, the same, 99th percentile',
  'gossip.cpuUsPerSend': 'µs of CPU to send one gossip message to one neighbour, excluding wake-up',
  'gossip.cpuUsPerReceive': 'µs of CPU to receive and handle one gossip message, excluding wake-up',
  'gossip.cpuUsPerChange':
    'µs of CPU per node to process a received change in rarely run code, excluding messaging and wake-up',
  'gossip.pauseMsPerNode':
    'ms of process pause per hosted node, for a tenth of the time; models late subscription propagation on real ' +
    'nodes',
  'stream.hopMsP50': 'ms, from send to the handler at the other end of a link, otherwise idle, median',
  'stream.hopMsP99': 'ms, the same, 99th percentile',
  'stream.cpuUsPerFrame': 'µs of CPU at each end for one small unbatched frame, excluding wake-up',
  'stream.megabytesPerSecond': 'MB/s through one link, large chunks, one core at each end',
  'etcd.writeMsP50': 'ms, one transaction at low load, median',
  'etcd.writeMsP99': 'ms, the same, 99th percentile',
  'etcd.claimsPerSecondSingle': 'claims/s, one transaction each',
  'etcd.claimsPerSecondBatched': 'claims/s, in nested transactions of up to 120',
  'etcd.putsPerSecond': 'puts/s of small keys, one client with many requests in flight',
  'etcd.watchEventsPerSecond': 'events/s that one watcher receives and decodes',
  'etcd.cpuUsPerClaim': 'µs of etcd’s CPU to read and claim one migrating session, with few per transaction',
  'etcd.cpuUsPerMemberSecond': 'µs of etcd’s CPU per second for each idle node or worker',
  'etcd.bytesPerRecordInMemory': 'bytes of etcd’s memory per session record, excluding the Raft log',
  'etcd.bytesPerLoggedClaim': 'bytes of etcd’s memory per claim in its Raft log',
  'etcd.bytesPerRecordOnDisk': 'bytes of etcd’s database per session record, one revision',
  'node.cpuUsPerWake': 'µs of CPU to wake an idle process, including cold caches',
  'node.cpuUsIdlePerSecond': 'µs of CPU per second of a node without clients, in a process of its own',
  'node.cpuUsPerClientSecond': 'µs of CPU per second for a silent client, whose timeouts the node checks',
  'node.cpuUsPerPublish':
    'µs of CPU to read, decode and match one QoS 0 PUBLISH of 256 B, with many per socket read',
  'node.cpuUsPerPublishAlone':
    'µs of CPU for one PUBLISH in its own socket read, as from many clients that publish rarely',
  'node.cpuUsPerDelivery': 'µs of CPU for one delivery to a local subscriber, with many per socket write',
  'node.cpuUsPerDeliveryAlone': 'µs of CPU for one delivery in its own socket write',
  'node.cpuUsPerForwardOut': 'µs of CPU at the ingress node for one batched forward to one peer',
  'node.cpuUsPerForwardOutAlone': 'µs of CPU for one small encrypted write to a peer',
  'node.cpuUsPerForwardIn': 'µs of CPU at the receiver for one batched forward, excluding delivery',
  'node.cpuUsPerForwardInAlone': 'µs of CPU to read that write at the peer',
  'node.cpuUsPerConnect':
    'µs of CPU for one CONNECT of a clean session with one subscription, claim included',
  'node.cpuUsPerReconnect':
    'µs of CPU to resume a persistent session on its own node and to disconnect, with a cached password and an ACL, excluding commits',
  'node.cpuUsPerMove':
    'µs of CPU, both nodes together, to migrate one session with ten subscriptions, excluding commits and frames',
  'node.bytesPerIdleClient': 'bytes of resident memory per connected client with one subscription',
  'node.bytesPerSubscription':
    'bytes of heap per additional subscription, in its session and in the local index',
  'node.bytesPerRemotePattern': 'bytes of heap per wildcard filter or group of one remote node',
  'node.bytesPerRemotePatternNode': 'bytes of heap per additional node with the same filter or group',
  'node.bytesPerRetained': 'bytes of memory per retained message, whose payload is on disk',
  'node.bytesPerQueuedMessage':
    'bytes of memory per message queued for a connected client, excluding its payload',
  'node.cpuUsPerAppliedChange': 'µs of CPU to apply one remote change of subscription, decoding included',
  'node.cpuUsPerKept':
    'µs of extra CPU, both nodes together, for QoS 1 over QoS 0: one batched message, without storage',
  'node.cpuUsPerKeptAlone': 'µs, the same for the first message of an event loop turn',
  'copy.cpuUsPerMessageAlone':
    'µs of extra CPU, owner and replica host together, for one commit, excluding its rows and frames',
  'copy.cpuUsPerMessage':
    'µs of extra CPU, owner and replica host together, to replicate one batched message',
  'retained.cpuUsPerStored':
    'µs of CPU, all threads together, for a member to store one retained update from a batch',
  'tls.cpuUsPerPacket': 'µs of extra CPU to read or write one small MQTT packet with Node’s TLS',
  'tls.cpuUsPerHandshake': 'µs of extra CPU for a connect with a full handshake on Node’s TLS',
  'tls.bytesPerClient': 'bytes of resident memory per client on Node’s TLS, with one subscription',
  'node.cpuUsPerTurn': 'µs of CPU for one event loop turn, excluding its input',
  'node.cpuUsPerColdTurn':
    'µs of extra CPU for a turn after a pause, on a node too quiet to coalesce its input',
  'node.cpuUsPerPing': 'µs of CPU for one PINGREQ and its PINGRESP',
  'node.cpuUsPerWill': 'µs of CPU to store the will of a persistent session, and to delete it',
  'node.cpuUsPerRepeatedFilter':
    'µs of CPU per filter to subscribe again and look for retained messages, excluding the commit',
  'node.bytesPerWill': 'bytes of resident memory per small will of a connected client',
  'mesh.cpuUsPerFrame': 'µs of CPU, both ends together, for one frame of up to 1 KB, excluding the write',
  'mesh.cpuUsPerAcceptance':
    'µs of extra CPU, both ends together, for a forward at QoS 1, excluding the writes',
  'mesh.cpuUsPerSiblingWrite': 'µs of CPU, both ends together, for one write between workers of a machine',
  'copy.cpuUsPerRow':
    'µs of CPU, owner and replica host together, to store and delete a message of 1 KB, excluding the commit',
  'retained.cpuUsPerLevel':
    'µs of extra CPU per retained update of 500 B for each tenfold of topics beyond 100,000, mostly compaction',
  'retained.cpuUsPerRead': 'µs of CPU to read one retained payload from the store',
  'retained.cpuUsPerSharedLookup':
    'µs of extra CPU, both workers together, to look up one filter in a shared index, excluding the writes',
  'retained.cpuUsPerPublish':
    'µs of CPU for a retained QoS 1 PUBLISH on its own member, excluding storage and frames',
  'tls.cpuUsPerNativePacket':
    'µs of extra CPU to read or write one small MQTT packet with the native TLS engine',
  'tls.cpuUsPerNativeHandshake':
    'µs of extra CPU for a connect with a full handshake on the native TLS engine',
  'tls.bytesPerNativeClient':
    'bytes of resident memory per client on the native TLS engine, with one subscription',
  'workers.cpuUsPerHandover':
    'µs of extra CPU, primary and worker together, to pass a connection to a worker',
  'queue.cpuUsPerAppended':
    'µs of CPU, all threads together, to append a published message of 256 B to a durable queue, batched',
  'queue.cpuUsPerDone':
    'µs of CPU, all threads together, to read a queued message, deliver it and delete it once acknowledged, ' +
    'batched',
  'queue.bytesPerHadId': 'bytes of heap per deduplication id of a durable queue',
  'disk.bytesPerSession': 'bytes on a node’s disk per persistent session with one subscription',
  'disk.bytesPerSubscription': 'bytes on a node’s disk per additional subscription of a persistent session',
  'disk.bytesPerQueuedMessage': 'bytes on a node’s disk per queued message of 256 B',
} as const

export type ConstantName = keyof typeof constantMeanings

export interface Constant {
  readonly value: number
  /** For a CPU cost, the share that is spent on a worker's main thread. Default: 1. */
  readonly mainThreadShare?: number
  /** `measured` by `sim calibrate` on some machine, or `assumed` for the reason given in `how`. */
  readonly origin: 'measured' | 'assumed'
  readonly how: string
}

export interface Constants {
  /** ISO date of the calibration. */
  readonly measuredOn: string
  /** The calibrated machine: CPU, core count, memory, and system, Node and etcd versions. */
  readonly machine: string
  readonly values: Readonly<Record<ConstantName, Constant>>
}

export const shippedConstants = shipped as Constants

/** Returns the shipped value of a constant that a calibration lacks, marked as assumed: it is from another machine. */
export function assumedConstant(name: ConstantName): Constant {
  const constant = shippedConstants.values[name]
  return { ...constant, origin: 'assumed', how: `not measured here: ${constant.how}` }
}
