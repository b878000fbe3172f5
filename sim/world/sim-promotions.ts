/** Runs the promoted replicas of one simulated process, and preloads them as `servePromotion` does. */
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { postponesFailover } from '../../coordination/replication/restart-notice.ts'
import { errorMessage } from '../../core/errors.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { HostedReplica } from '../../core/ports/replication/store-replication.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { drainPromotedReplica, noReplicaStores } from '../../src/node/replication/promoted-replica.ts'
import { OwnerIntegrity } from '../../src/storage/integrity/owner-integrity.ts'
import type { ScrubSettings } from '../../src/storage/integrity/scrubber.ts'
import { LocalStoreReplication } from '../../src/storage/replication/local-store-replication.ts'
import { PreloadStore } from '../../src/storage/replication/preload-store.ts'
import { ReplicatedStore } from '../../src/storage/replication/replicated-store.ts'
import type { Environment } from './environment.ts'
import type { ProcessClock } from './process-clock.ts'
import type { ReplicaDisks } from './replica-disks.ts'
import { SimBroker } from './sim-broker.ts'
import { CHANGE_LOG_ENTRIES } from './sim-startup.ts'
import { TraceLogger } from './trace-logger.ts'

/** A preload is dismissed this long after its node was last suspected. */
const PRELOAD_MS = 10_000

export interface Host {
  readonly nodeId: NodeId
  /** The host's member name. */
  readonly name: NodeId
  readonly workerIds: readonly NodeId[]
  readonly clock: ProcessClock
  readonly disks: ReplicaDisks
  readonly scrub: ScrubSettings
  readonly settings: Omit<ConstructorParameters<typeof LocalStoreReplication>[1], 'random'>
  /** The promoted and preloading brokers, which end with the process. */
  readonly running: Set<SimBroker>
  noteStart(nodeId: NodeId): void
}

interface Preload {
  readonly nodeId: NodeId
  /** Resolved with the promoted replica's store, or with undefined to dismiss the preload. */
  readonly promoted: PromiseWithResolvers<Store | undefined>
  /** See `#run`. */
  readonly ended: Promise<Incarnation | undefined>
}

export class SimPromotions {
  readonly #world: Environment
  readonly #host: Host
  #preload: Preload | undefined
  #dismissal: Timer | undefined

  constructor(world: Environment, host: Host) {
    this.#world = world
    this.#host = host
  }

  /** Called repeatedly while the replica's owner is suspected. */
  prepare(replica: HostedReplica): void {
    const { clock, disks } = this.#host
    const { nodeId } = replica
    this.#dismissal?.cancel()
    this.#dismissal = clock.schedule(PRELOAD_MS, () => this.#takePreload()?.promoted.resolve(undefined))
    const disk = disks.of(nodeId)
    if (this.#preload !== undefined || disk === undefined || !this.#mayPreload(replica)) return
    const promoted = Promise.withResolvers<Store | undefined>()
    const load = (store: PreloadStore): Promise<Incarnation | undefined> =>
      this.#run(replica, store, async () => {
        const released = await promoted.promise
        if (released === undefined) throw new Error('the node was not failed over')
        await store.switchTo(released)
      })
    const ended = PreloadStore.over(disk.clone().open(clock)).then(load, () => undefined)
    this.#preload = { nodeId, promoted, ended }
  }

  /** Resolves with the promoted replica's last incarnation once its sessions have migrated. */
  async promote(replica: HostedReplica): Promise<Incarnation> {
    const { clock, disks } = this.#host
    let preload = this.#preload?.nodeId === replica.nodeId ? this.#takePreload() : undefined
    for (; ; preload = undefined) {
      const disk = await disks.places(clock).open(replica.nodeId)
      preload?.promoted.resolve(disk)
      const last = await (preload?.ended ?? this.#run(replica, disk))
      await disk.close()
      if (last !== undefined) return last
    }
  }

  #takePreload(): Preload | undefined {
    const preload = this.#preload
    this.#preload = undefined
    return preload
  }

  #mayPreload({ nodeId, line }: HostedReplica): boolean {
    const world = this.#world
    if (
      line === undefined ||
      world.replicationFactor > 2 ||
      world.acceptsConnections(this.#host.nodeId, nodeId)
    )
      return false
    return !postponesFailover(world.service.state.get(coordinationKeys(world.cluster).restarting(nodeId)))
  }

  /** Resolves with undefined if the replica must be loaded again, because a preload was not used or damage was found. */
  async #run(
    replica: HostedReplica,
    disk: Store,
    switchToReplica?: () => Promise<void>,
  ): Promise<Incarnation | undefined> {
    const world = this.#world
    const { clock, settings, running, scrub, name, workerIds, nodeId: site } = this.#host
    const { nodeId, disk: dataDirId } = replica
    const logger = new TraceLogger(world, `${nodeId} at ${site}`, {})
    const integrity = new OwnerIntegrity(disk, { ...scrub, clock, logger })
    const store = new ReplicatedStore(integrity.store)
    if (settings.replicaCount > 1) await store.openChangeLog({ ...settings, entriesMax: CHANGE_LOG_ENTRIES })
    // Waits while the process is paused. If it has crashed, the promise never resolves.
    const whenRunning = (): Promise<void> => new Promise(resolve => clock.deliver(resolve))
    await whenRunning()
    const ports = { clock, logger, store, integrity, transport: world.mesh.transport(site, clock) }
    const replication = new LocalStoreReplication(
      { ...ports, places: noReplicaStores },
      { ...settings, random: world.processRandom() },
    )
    const part = new SimBroker(world, {
      ...ports,
      nodeId,
      workerIds,
      dataDirId,
      replication,
      promotedReplica: name,
      replica,
    })
    let isPromoted = false
    const notePromotion = (): void => {
      isPromoted = true
      this.#host.noteStart(nodeId)
      part.notePromotion()
    }
    const whenPromoted = async (): Promise<void> => {
      await switchToReplica?.()
      await whenRunning()
      logger.info('continuing with the preloaded sessions')
      notePromotion()
    }
    if (switchToReplica === undefined) notePromotion()
    running.add(part)
    let last: Incarnation | undefined
    try {
      last = await new Promise<Incarnation>((resolve, reject) => {
        part.broker.onFailed(reject)
        part.broker
          .start({ mqttAddress: '', adminUrl: '' }, switchToReplica && whenPromoted)
          .then(() => drainPromotedReplica(part.broker, clock, logger))
          .then(resolve, reject)
      })
      logger.info('failover complete: no sessions left to migrate')
    } catch (error) {
      if (isPromoted && !integrity.shouldRestart) throw error
      logger.info('not using the loaded sessions', { reason: errorMessage(error) })
      await part.broker.stop()
    }
    part.crash()
    running.delete(part)
    await store.close()
    return last
  }
}
