import { GrapevineError } from '../../core/errors.ts'
import type { RecordsInMemory } from '../../core/ports/storage/store-integrity.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'
import type { BrokerOptions, BrokerPorts } from './broker-ports.ts'
import type { Features } from './assembly/features.ts'
import type { CoreParts } from './assembly/mqtt-parts.ts'

/**
 * Loads a starting broker's state from its local store, and starts the store's verification. The interest continues to load while the node
 * joins. For `whenPromoted`, see `MqttBroker.restore`.
 */
export async function loadJournals(
  { coordinator, interest, localRouter, forwarder, mqtt, timeline, directory, losses }: CoreParts & Features,
  ports: BrokerPorts,
  { nodeId, promotedReplica }: BrokerOptions,
  whenPromoted: (() => Promise<void>) | undefined,
): Promise<{ readonly interestLoaded: Promise<void> }> {
  const { integrity } = ports
  /** Discards local data that a failover has made obsolete. A promoted replica throws REPLICA_SUPERSEDED instead. */
  const discardStaleData = async (): Promise<void> => {
    if (!(await coordinator.replication.isDiskStale())) return
    if (promotedReplica === undefined) return ports.cleanWillJournal.clear().then(() => ports.clearJournals())
    throw new GrapevineError('REPLICA_SUPERSEDED', `the failover of ${nodeId} has continued on another node`)
  }
  let interestLoaded: Promise<void> | undefined
  const afterPreload = async (): Promise<void> => {
    interestLoaded = interest.load()
    await whenPromoted?.()
  }
  if (await integrity.hasDamage()) {
    if (whenPromoted !== undefined) throw new Error('the replica is damaged')
    await integrity.discardDamage(ports.store, await coordinator.replication.isDiskStale())
  }
  try {
    await timeline.resume(directory?.deletions ?? ports.timelineMemory)
    const storedAtMs = ports.clock.wallNow() - timeline.downtimeMs
    if (whenPromoted === undefined) await discardStaleData()
    const delivered = await mqtt.restore(whenPromoted && afterPreload)
    if (whenPromoted !== undefined) await discardStaleData()
    mqtt.sessions.arrivals.outlived(await localRouter.restore())
    await forwarder.peers.restore(directory?.deletions.isObsolete)
    directory?.restored(storedAtMs)
    await interest.offline.restore()
    await losses.ledger.restore()
    if (ports.webhooks !== undefined) await ports.webhooks.restore()
    for (const id of delivered) localRouter.noteDelivered(id)
  } catch (error) {
    await integrity.noteLoadFailure(error)
    throw error
  }
  integrity.start(recordsInMemory(mqtt, ports), ports.shedding)
  return { interestLoaded: interestLoaded ?? interest.load() }
}

function recordsInMemory(
  { sessions: { held }, retained }: MqttBroker,
  { journal }: BrokerPorts,
): RecordsInMemory {
  return {
    clientIds: () => held.clientIds(),
    rewriteSession: clientId => {
      const session = held.get(clientId)
      if (session?.isJournaled !== true) return false
      session.saveRecord()
      for (const record of session.subscriptions.records()) journal.putSubscription(clientId, record)
      return true
    },
    hasRetained: topic => retained.entryOf(topic) !== undefined,
    retainedMessages: () => retained.entries(),
    rewriteRetained: topic => retained.rewrite(topic),
  }
}
