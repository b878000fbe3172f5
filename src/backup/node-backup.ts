/**
 * Produces the backup of a running node.
 *
 * Each worker pauses its writes from the moment of its own snapshot until every worker has taken one. The snapshots
 * therefore form a consistent cut: together they equal the disks after a crash of the whole node.
 */
import { pipeline, Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { packageVersion } from '../config/package-version.ts'
import type { NodeConfig } from '../config/schema.ts'
import { pause } from '../../core/backoff.ts'
import { backupFailed, errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { SocketDirectory } from '../mesh/socket-directory.ts'
import type { Scrubber } from '../storage/integrity/scrubber.ts'
import type { LevelStore, StoreSnapshot } from '../storage/level-store.ts'
import { workerIndices } from '../config/worker-plan.ts'
import { encodeHeader, encodeSection } from './backup-file.ts'
import { readSettings } from './cluster-settings.ts'
import { fetchSnapshot, serveSnapshots, type WorkerSnapshot } from './worker-snapshots.ts'

interface NodeBackupContext extends ClockAndLogger {
  readonly config: NodeConfig
  /** The member id under which this process joined the cluster. */
  readonly member: NodeId
  readonly disk: Pick<LevelStore, 'snapshot'>
  readonly scrubber: Pick<Scrubber, 'verified'>
  readonly coordinationStore: CoordinationStore
}

/**
 * Keys left out of a backup: a restore writes new coordination records, and the restored node generates a new mesh key and a new
 * checkpoint of its retained index, and indexes its outboxes again.
 */
const EXCLUDED = /^(coordination\/(key\/|revision$)|identity\/|retained-index|outbox-index\/)/

export class NodeBackup {
  readonly #context: NodeBackupContext
  #workerCount = 1
  #sockets: SocketDirectory | undefined
  #stopServing: (() => void) | undefined
  #isRunning = false

  constructor(context: NodeBackupContext) {
    this.#context = context
  }

  /** Enables backups across workers. Each worker calls it with all worker ids and their socket directory. */
  async joinWorkers(workers: readonly NodeId[], self: NodeId, directory: string): Promise<void> {
    this.#workerCount = workers.length
    this.#sockets = await SocketDirectory.open(directory)
    const index = workers.indexOf(self)
    if (index > 0) this.#stopServing = await serveSnapshots(this.#sockets, index, () => this.#snapshot())
  }

  async close(): Promise<void> {
    this.#stopServing?.()
    await this.#sockets?.close()
  }

  /** Implements `Recovery.backup`. Only the first worker may call it. */
  async take(pauseMs: number): Promise<{ bytes: Readable; snapshotAgeMs: number }> {
    if (this.#isRunning)
      throw backupFailed('another backup of this node is running; retry when it has finished')
    const { config, coordinationStore, clock, logger } = this.#context
    this.#isRunning = true
    const snapshots: WorkerSnapshot[] = []
    const release = async (): Promise<void> => {
      this.#isRunning = false
      await Promise.allSettled(snapshots.map(snapshot => snapshot.close()))
    }
    try {
      await this.#takeSnapshots(snapshots)
      const takenMs = clock.now()
      if (pauseMs > 0) await pause(clock, pauseMs)
      for (const snapshot of snapshots) snapshot.resumeWrites()
      const settings = await readSettings(coordinationStore, coordinationKeys(config.node.cluster))
      const startedMs = clock.now()
      const plain = Readable.from(this.#encode(settings, snapshots), { objectMode: false })
      // The fastest level, because compression competes with the clients for CPU.
      const gzip = createGzip({ level: 1, chunkSize: 64 * 1024 })
      const bytes = pipeline(plain, gzip, error => {
        void release()
        if (error) logger.warn('backup aborted', { event: 'backup.aborted', reason: errorMessage(error) })
        else
          logger.info('backup complete', {
            event: 'backup.completed',
            durationMs: Math.round(clock.now() - startedMs),
          })
      })
      return { bytes, snapshotAgeMs: Math.floor(startedMs - takenMs) }
    } catch (error) {
      await release()
      throw error
    }
  }

  async #snapshot(): Promise<WorkerSnapshot> {
    const { disk, scrubber, member } = this.#context
    const snapshot = await disk.snapshot()
    return { ...snapshot, member, pages: () => scrubber.verified(snapshot.pages()) }
  }

  /** Adds one snapshot per worker to `snapshots`. The caller must close them, even if this method rejects. */
  async #takeSnapshots(snapshots: WorkerSnapshot[]): Promise<void> {
    const { config } = this.#context
    const sockets = this.#sockets
    if ((await workerIndices(config.node.dataDir)).some(index => index >= this.#workerCount))
      throw backupFailed(
        'node.workers was reduced and a former worker still has sessions; retry when the node logs that it was removed',
      )
    const outcomes = await Promise.allSettled(
      Array.from({ length: this.#workerCount }, (_, index) =>
        index === 0 || sockets === undefined ? this.#snapshot() : fetchSnapshot(sockets, index),
      ),
    )
    snapshots.push(...outcomes.flatMap(outcome => (outcome.status === 'fulfilled' ? [outcome.value] : [])))
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  async *#encode(settings: StorePage, snapshots: readonly WorkerSnapshot[]): AsyncGenerator<Uint8Array> {
    const { config, clock } = this.#context
    yield encodeHeader({
      cluster: config.node.cluster,
      node: config.node.id,
      coordination: config.coordination.store,
      members: snapshots.map(({ member }) => member),
      version: packageVersion(),
      takenAtMs: Math.round(clock.wallNow()),
    })
    yield* encodeSection([settings])
    for (const snapshot of snapshots) yield* encodeSection(includedRows(snapshot))
  }
}

async function* includedRows(snapshot: StoreSnapshot): AsyncGenerator<StorePage> {
  for await (const page of snapshot.pages()) yield page.filter(([key]) => !EXCLUDED.test(key))
}
