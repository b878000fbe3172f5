/** First phase of a broker's assembly: its cluster membership. Replication depends only on this phase. */
import { Coordinator } from '../../../coordination/coordinator.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import type { ClusterClock } from '../../../core/cluster-clock.ts'
import { DiskShare } from '../../../core/disk-share.ts'
import { type Member, type MemberDescription } from '../../../core/ports/membership.ts'
import { ClockSync } from '../../../routing/retained/clock-sync.ts'
import { isDedicated, type BrokerAddresses, type BrokerOptions, type BrokerPorts } from '../broker-ports.ts'
import { ClusterEventLog } from '../events/cluster-event-log.ts'
import { NodeEventReporter } from '../events/node-event-reporter.ts'
import { ReplicaManager } from '../replication/replica-manager.ts'

export type ClusterParts = Readonly<ReturnType<typeof assembleCluster>>

export function assembleCluster(
  ports: BrokerPorts & { readonly clock: ClusterClock },
  options: BrokerOptions,
) {
  const { clock, logger, transport, coordinationStore: store } = ports
  const { nodeId, configuredId } = options
  const eventLog = new ClusterEventLog(clock, logger)
  const { timeline } = clock
  const clockSync = new ClockSync(ports, nodeId)
  const coordinator = new Coordinator(
    { ...ports, timeline, store, systemClock: clock.system },
    {
      ...options.coordination,
      // A promoted replica gets the longer lease of an unreplicated node: it is busy, and a second failover would reload every session.
      isReplicated: ports.replication?.isReplicated === true && options.promotedReplica === undefined,
      cluster: options.cluster,
      nodeId,
      dataDirId: options.dataDirId,
      lockId: options.lockId,
      isRenamed: options.isRenamed,
      initialMode: options.routing.mode,
      endsAbandonedSessions: options.mqtt.expiryIntervalMax === Infinity,
    },
  )
  coordinator.mode.onRecord((record, before) => eventLog.modeChanged(record, before))
  const nodeEvents = new NodeEventReporter({
    nodeId,
    configuredId,
    clock,
    events: ports.events,
    renewIntervalMs: coordinator.renewIntervalMs,
    isLinked: peer => transport.isUp(peer),
    isActive: () => coordinator.mayAcknowledge(),
  })
  const keys = coordinationKeys(options.cluster)
  // The dependencies that all features share.
  const context = {
    ...ports,
    store,
    keys,
    nodeId,
    configuredId,
    timeline,
    coordinator,
    epoch: coordinator.epoch,
  }
  const diskShare = new DiskShare(clock, options.backlogFloors)
  return { eventLog, timeline, clockSync, coordinator, nodeEvents, context, diskShare }
}

/** Creates the replica manager. Returns undefined if the node can neither have nor host a replica. */
export function assembleReplication(
  { clock, logger, room, replication, promotedReplicas }: BrokerPorts,
  options: BrokerOptions,
  { timeline, coordinator }: ClusterParts,
): ReplicaManager | undefined {
  if (replication === undefined) return undefined
  const { nodeId, promotedReplica, promotedReplicaMachine } = options
  return new ReplicaManager(
    { clock, logger, room, timeline, replication, promotedReplicas, coordinator },
    { nodeId, ...placeOf(options) },
    promotedReplica === undefined
      ? undefined
      : { nodeId: promotedReplica, machine: promotedReplicaMachine ?? promotedReplica },
  )
}

/** Returns the member record with which a broker joins. */
export function describeMember(
  { transport, clock, access, room, replication, receipts }: BrokerPorts,
  options: BrokerOptions,
  { mqttAddress, adminUrl }: BrokerAddresses,
): MemberDescription {
  const { promotedReplica } = options
  return {
    peerId: transport.self.peerId,
    addresses: transport.self.addresses,
    state: promotedReplica === undefined ? 'joining' : 'draining',
    version: options.version,
    mqttAddress,
    adminUrl,
    startedAtMs: clock.wallNow(),
    ...(access.digest === undefined ? {} : { access: access.digest }),
    ...placeOf(options),
    ...(replication?.replicaCount === 2 ? { hasReplicationFactorThree: true } : {}),
    ...(room.usableDiskBytes < Infinity && { spareDiskBytes: room.usableDiskBytes }),
    gaps: replication?.gaps ?? [],
    routedResizeNumber: 0,
    ...(receipts?.wantsReceipts === true && { hasReceipts: true }),
    ...options.retained.defaults,
    ...(promotedReplica === undefined ? {} : { promotedReplica }),
  }
}

function placeOf(options: BrokerOptions): Pick<Member, 'machine' | 'zone' | 'isDedicated'> {
  const { workers, configuredId, zone } = options
  const machine = workers?.[0] ?? configuredId
  return {
    ...(machine !== undefined && { machine }),
    ...(zone !== undefined && { zone }),
    ...(isDedicated(options) && { isDedicated: true }),
  }
}
