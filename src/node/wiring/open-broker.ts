import { getHeapStatistics } from 'node:v8'
import { packageVersion } from '../../config/package-version.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { connectorTypes } from '../../connectors/types/connector-types.ts'
import { readSecret } from '../../connectors/types/secret-files.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedMaxima } from '../../../core/retained/limit-usage.ts'
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { EventListeners } from '../../embedding/event-listeners.ts'
import { NodeMessaging } from '../../embedding/node-messaging.ts'
import type { Listener } from '../../listeners/listener.ts'
import { meshMetrics } from '../../mesh/mesh-metrics.ts'
import type { OtlpSpanExporter } from '../../observability/otlp-span-exporter.ts'
import { compileRules } from '../../rules/pipeline/rule-set.ts'
import { loadSharedMemory } from '../../system/shared-memory.ts'
import { Webhooks, type WebhooksPorts } from '../../webhooks/webhooks.ts'
import { heapGrowthMetric } from '../../listeners/nursery.ts'
import { AdmissionControl } from '../admission/admission-control.ts'
import { BrokerNode } from '../broker-node.ts'
import type { BrokerOptions } from '../broker-ports.ts'
import { webhookLossFile } from '../data-dir.ts'
import type { BrokerDirectory } from '../../directory/broker-directory.ts'
import { LoadShedder } from '../load-shedder.ts'
import { standaloneMesh } from '../mesh.ts'
import { listenerMetrics } from '../metrics/listener-metrics.ts'
import { storeMetrics } from '../metrics/store-metrics.ts'
import { configuredQueuesOf } from './configured/queue-definitions.ts'
import type { NodeMembership } from './open-membership.ts'
import type { NodeReplication } from './open-replication.ts'
import type { NodeStorage } from './open-storage.ts'
import { retainedDefaults } from './retained-defaults.ts'
import type { Startup } from './startup.ts'
import type { UserStores } from './user-stores.ts'

export type OpenBroker = Readonly<Awaited<ReturnType<typeof openBroker>>>

/** Opens the mesh, replication, trace export and webhooks, and builds the broker on them. The broker is not started yet. */
export async function openBroker(
  startup: Startup,
  access: AccessPolicy,
  { room, reclaim, integrity, replicated, journals }: NodeStorage,
  { isStandalone, isTrial, coordination, leaseStandby, restartNotice, identity }: NodeMembership,
  users: UserStores,
  otherMetrics: readonly Metric[],
) {
  const { config, components, ports, closers } = startup
  const { clock, logger } = ports
  const meshConfig = { node: { ...config.node, id: identity.nodeId }, mesh: config.mesh }
  const mesh = isStandalone
    ? standaloneMesh()
    : await (await import('./open-mesh.ts')).openMesh(meshConfig, journals.store, ports, components.siblings)
  closers.add(() => mesh.close())

  const { worker } = components
  const options = {
    ...brokerOptions(config, await retainedDefaults(config.node.dataDir, worker?.workers.length ?? 1)),
    ...identity,
    ...(worker && { workers: worker.workers, hasDedicatedWorker: config.node.dedicatedIndexWorker }),
  }
  const admission = new AdmissionControl(ports)
  const shedding = new LoadShedder(clock, admission)
  closers.add(() => shedding.stop())
  const shared = { ...ports, room, integrity, shedding, ...coordination }
  let replication: NodeReplication | undefined
  if (!isStandalone) {
    const { openReplication } = await import('./open-replication.ts')
    const { promotionCommand } = components
    replication = await openReplication(
      config,
      options,
      mesh,
      {
        ...shared,
        reclaim,
        store: replicated,
        damage: integrity.report,
        hooks: startup.hooks,
        hostReceipts: () => events,
        accessRules: () => broker.mqtt.access.rules,
      },
      promotionCommand,
    )
    closers.add(() => replication?.close())
  }
  const spanExporter = await openSpanExporter(config, logger)
  closers.add(() => spanExporter?.close())
  const webhooks = await openWebhooks(startup, isTrial, {
    journal: journals.webhookJournal,
    room,
    requests: mesh.questions,
  })
  const events = new EventListeners(config.node.id, { clock, logger, webhooks })
  // Empty at first. The broker's metrics cover the listeners that the caller adds.
  const listeners: Listener[] = []
  const broker: BrokerNode = new BrokerNode(
    {
      ...shared,
      ...journals,
      restartNotice,
      leaseStandby,
      events,
      receipts: events,
      webhooks,
      access,
      users,
      admission,
      replication: replication?.storeReplication,
      promotedReplicas: replication?.promotedReplicas,
      transport: mesh.transport,
      gossip: mesh.gossip,
      sharedMemory: isStandalone ? undefined : loadSharedMemory(),
      requests: webhooks.otherRequests,
      ...(spanExporter && { spanExporter }),
      connectors: {
        types: connectorTypes,
        isTrial,
        readSecret: file => readSecret(config.node.secretsDir, file),
      },
      compileRules,
      awaitedWorkers: worker?.awaitedWorkers,
      portMetrics: [
        room.metrics,
        shedding.metrics,
        heapGrowthMetric,
        storeMetrics(coordination.coordinationStore, coordination.storeSize),
        meshMetrics(mesh),
        users.metrics,
        otherMetrics,
        listenerMetrics(listeners),
        replication?.metrics ?? [],
      ].flat(),
      heapBytes: () => getHeapStatistics().used_heap_size,
    },
    options,
  )
  closers.add(() => broker.stop())
  events.onChanged = () => broker.parts.receipts.update()
  const ready = broker.features.configuredQueues.ready
  const messaging = new NodeMessaging(broker.mqtt, { ...ports, ready })
  closers.add(() => messaging.close())
  const directory = broker.features.directory as BrokerDirectory
  return { broker, admission, directory, mesh, replication, events, messaging, webhooks, listeners }
}

async function openWebhooks(
  { config, ports }: Startup,
  isTrial: boolean,
  adapters: Pick<WebhooksPorts, 'journal' | 'room' | 'requests'>,
): Promise<Webhooks> {
  const { id: nodeId, cluster, dataDir } = config.node
  const webhooks = new Webhooks(
    { nodeId, cluster, webhooks: isTrial ? [] : config.webhooks, caFile: config.auth.caFile },
    { ...ports, ...adapters, lossFile: webhookLossFile(dataDir) },
  )
  const trustCa = await webhooks.reload()
  trustCa()
  return webhooks
}

async function openSpanExporter(
  { observability, node }: NodeConfig,
  logger: Logger,
): Promise<OtlpSpanExporter | undefined> {
  const { otlpEndpoint: url } = observability
  if (url === undefined) return undefined
  const { OtlpSpanExporter } = await import('../../observability/otlp-span-exporter.ts')
  return new OtlpSpanExporter(
    { url, cluster: node.cluster, nodeId: node.id, version: packageVersion() },
    logger,
  )
}

function brokerOptions(config: NodeConfig, derived: RetainedMaxima): BrokerOptions {
  const { suspendHoldMs, ...coordination } = config.coordination
  const { onOwnerLost, storedWillBytesMax, failoverAfterMs, ...sessions } = config.sessions
  return {
    nodeId: config.node.id,
    cluster: config.node.cluster,
    zone: config.node.zone === '' ? undefined : config.node.zone,
    version: packageVersion(),
    coordination: { ...coordination, onOwnerLost, storedWillBytesMax, failoverAfterMs },
    routing: config.routing,
    rules: config.rules,
    declared: configuredQueuesOf(config),
    retained: {
      digestIntervalMs: config.retained.digestIntervalMs,
      inlineBytesMax: config.retained.inlineBytesMax,
      sharedIndexMessagesMin:
        config.retained.sharedIndexMessagesMin === 'off' ? undefined : config.retained.sharedIndexMessagesMin,
      defaults: {
        ...(config.retained.messagesMax === undefined && { retainedMessagesDefault: derived.messagesMax }),
        ...(config.retained.bytesMax === undefined && { retainedBytesDefault: derived.bytesMax }),
      },
    },
    forwarding: {
      acceptTimeoutMs: config.routing.acceptTimeoutMs,
      outboxMessagesMax: config.queues.outboxMessagesMax ?? Infinity,
      outboxBytesMax: config.queues.outboxBytesMax ?? Infinity,
      restartGraceMs: config.sessions.restartGraceMs,
    },
    mqtt: {
      ...config.mqtt,
      anonymous: config.auth.anonymous,
      refuseUnreadable: config.auth.refuseUnreadable ?? true,
      ...sessions,
      expiryIntervalMax: sessions.expiryIntervalMax ?? Infinity,
      queueMessagesMax: config.queues.sessionMessagesMax ?? Infinity,
      queueBytesMax: config.queues.sessionBytesMax ?? limits.unstoredSessionBytesMax,
      sharesDisk: config.queues.sessionBytesMax === undefined,
      queueDrop: config.queues.sessionDrop,
      inflightMax: sessions.inflightMax ?? limits.inflightDefault,
      requestedInflightMax: sessions.inflightMax ?? limits.requestedInflightMax,
      queueWindow: limits.queueWindow,
      retainedMessagesMax: config.retained.messagesMax ?? derived.messagesMax,
      retainedBytesMax: config.retained.bytesMax ?? derived.bytesMax,
      retainedReadBytesMax: Math.min(limits.retainedReadBytesMax, getHeapStatistics().heap_size_limit / 8),
      subackBarrier: config.routing.subackBarrier,
      barrierTimeoutMs: config.routing.barrierTimeoutMs,
      retainedTombstoneTtlMs: config.retained.tombstoneTtlMs,
      suspendHoldMs,
      limits: config.limits,
    },
  }
}
