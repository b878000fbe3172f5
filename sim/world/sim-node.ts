/**
 * A simulated node, or one of its workers: a persistent disk and a sequence of processes. Each process runs the production
 * `BrokerNode` on simulated ports and is restarted by a supervisor when it ends.
 */
import { errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import type { ReplicatedStore } from '../../src/storage/replication/replicated-store.ts'
import { ClientSocket, type SocketListener } from './client-socket.ts'
import type { Environment } from './environment.ts'
import { ReplicaDisks } from './replica-disks.ts'
import { CrashDisk } from './crash-disk.ts'
import { withoutSuffix } from './node-options.ts'
import { ProcessClock } from './process-clock.ts'
import { SimBroker } from './sim-broker.ts'
import { openIntegrity, SimStartup, type StartConditions } from './sim-startup.ts'
import { TraceLogger } from './trace-logger.ts'
import type { OwnerIntegrity } from '../../src/storage/integrity/owner-integrity.ts'
import { DRAIN, type SimProcess, stopAfterFailure, stopGracefully } from './sim-process.ts'
import { assembleReplication } from './sim-replication.ts'

const RESTART_MS = 1000
const GRACEFUL = 'graceful shutdown'
/** Time allowed for a broker to persist a jump of its wall clock. If it exits sooner, it may miscalculate its downtime on restart. */
const CLOCK_SAVED_MS = 2000

export interface DiskSnapshot {
  readonly entries: ReadonlyMap<string, Uint8Array>
  readonly lastName: NodeId
}

export class SimNode {
  readonly nodeId: NodeId
  /** The configured ids of all workers of this machine. */
  readonly workerIds: readonly NodeId[]
  #disk: CrashDisk
  #replicaDisks: ReplicaDisks
  /** How many times this node has permanently lost its machine and disks. */
  #lostMachines = 0
  /** Changes with every power cut that may lose commits. */
  #machineRun = ''
  #mounts = 0
  /** Applies until the next broker is launched. */
  nextStart: StartConditions = {}
  readonly #world: Environment
  #process: SimProcess | undefined
  /** A starting process that is still determining its member name, which gets a suffix if the node's failover does not end in time. */
  #settling: SimStartup | undefined
  #name: NodeId
  /** The name last used to join from this disk, or the configured id before the first join. */
  #lastName: NodeId
  #processCount = 0
  #endedAtMs = 0
  #endedWithOffsetMs = 0
  #clockSetAtMs = -Infinity
  /** While false, an exited process is not restarted. */
  shouldRestart = true

  constructor(world: Environment, nodeId: NodeId, workerIds: readonly NodeId[]) {
    this.#world = world
    this.workerIds = workerIds
    this.nodeId = this.#name = this.#lastName = nodeId
    this.#disk = new CrashDisk(world.random(`disk of ${nodeId}`), world.nextOpening, world.newVolume())
    this.#replicaDisks = new ReplicaDisks(
      world.random(`copies at ${nodeId}`),
      world.nextOpening,
      this.#disk.volume,
    )
  }

  /** The node's current member name. */
  get name(): NodeId {
    return this.#name
  }

  get replicaDisks(): ReplicaDisks {
    return this.#replicaDisks
  }

  get disk(): CrashDisk {
    return this.#disk
  }

  /** The broker of the current process, even if that process is paused. */
  get broker(): BrokerNode | undefined {
    return this.#process?.broker
  }

  get process(): SimProcess | undefined {
    return this.#process
  }

  /** True if a process exists, running or paused. False while a starting process still determines its member name. */
  get isRunning(): boolean {
    return this.#process !== undefined
  }

  get isStopped(): boolean {
    return this.#process?.clock.isStopped === true
  }

  /** True if clients may connect, as reported by `/ready`. */
  get isReady(): boolean {
    return (
      this.#process !== undefined && !this.isStopped && this.#process.broker.readiness().every(({ ok }) => ok)
    )
  }

  boot(): void {
    if (this.#process !== undefined || this.#settling !== undefined) return
    // The checkers would report a discarded record as a loss, so the node stays down until `disk-rot` restores it.
    if (this.#disk.awaitsRestore) return this.#bootLater()
    // A process cannot open its data directory on a hung volume.
    if (this.#disk.volume.isHung) return this.#bootLater()
    const { clock: world, trace } = this.#world
    const processNumber = ++this.#processCount
    trace.note(this.nodeId, `process ${processNumber} starts`)
    this.#noteStart(this.nodeId)
    const wallOffsetMs = this.#world.wallOffsetOf(this.nodeId)
    if (this.#clockSetAtMs > this.#endedAtMs - CLOCK_SAVED_MS)
      this.#world.downtimeErrorMs = Math.max(
        this.#world.downtimeErrorMs,
        Math.abs(wallOffsetMs),
        Math.abs(wallOffsetMs - this.#endedWithOffsetMs),
      )
    const clock = new ProcessClock(world, wallOffsetMs, error => {
      this.#world.reportUncaught(`${this.nodeId} threw: ${stackOf(error)}`)
      this.crash('uncaught exception')
    })
    if (this.#world.replicationFactor === 1) this.#launch(clock, this.nodeId)
    else this.#resolveNodeId(clock)
  }

  /** Records a start under `name` and, if that has a suffix, as in `node-0.2`, also under the configured id, which clients use. */
  #noteStart(name: NodeId): void {
    const atMs = this.#world.clock.now()
    for (const nodeId of new Set([name, withoutSuffix(name)])) this.#world.starts.push({ nodeId, atMs })
  }

  /** Determines the node's member name, then launches the broker. */
  #resolveNodeId(clock: ProcessClock): void {
    const { nodeId, diskId: dataDirId } = this
    const settling = new SimStartup(this.#world, clock, {
      site: nodeId,
      nodeId,
      dataDirId,
      lockId: this.#lockId,
    })
    this.#settling = settling
    const done = (next: () => void): void =>
      clock.deliver(() => {
        settling.store.crash()
        if (this.#settling !== settling) return
        this.#settling = undefined
        next()
      })
    const opened = settling.run(this.#disk, {
      ...this.nextStart,
      lastName: this.#lastName,
      machineRun: this.#machineRun,
    })
    opened.then(
      ({ name, ...stores }) => done(() => this.#launch(clock, name, stores)),
      () => done(() => this.#bootLater()),
    )
  }

  /** How often this node's machine was permanently lost. */
  get lostMachines(): number {
    return this.#lostMachines
  }

  /** The disk's id in the coordination store. It has no dot, which would end the disk's part of a `dataDirId`. */
  get diskId(): string {
    return `disk-of-${this.nodeId.replace('.', '-')}${this.#lostMachines === 0 ? '' : `-${this.#lostMachines}`}`
  }

  get #lockId(): string {
    return `${this.diskId} ${this.#mounts}`
  }

  #launch(
    clock: ProcessClock,
    name: NodeId,
    stores?: { integrity: OwnerIntegrity; replicated: ReplicatedStore },
  ): void {
    const { trace } = this.#world
    if (name !== this.nodeId) trace.note(this.nodeId, `joins as ${name}`)
    this.#name = name
    this.nextStart = {}
    const logger = new TraceLogger(this.#world, this.nodeId, {})
    const transport = this.#world.mesh.transport(this.nodeId, clock)
    const integrity =
      stores?.integrity ?? openIntegrity(this.#disk, { clock, logger }, this.#world.nodes.length === 1)
    const own = {
      clock,
      logger,
      integrity,
      transport,
      dataDirId: this.diskId,
      isRenamed: name !== this.#lastName,
    }
    const promotedReplicas = new Set<SimBroker>()
    const replication =
      stores &&
      assembleReplication(this.#world, {
        ...own,
        store: stores.replicated,
        nodeId: this.nodeId,
        name,
        workerIds: this.workerIds,
        machineRun: this.#machineRun,
        disks: this.#replicaDisks,
        running: promotedReplicas,
        noteStart: nodeId => this.#noteStart(nodeId),
        members: () => this.broker?.coordinator.members ?? [],
        crash: why => this.crash(why),
      })
    const main = new SimBroker(this.#world, {
      ...own,
      nodeId: name,
      workerIds: this.workerIds,
      lockId: this.#lockId,
      configuredId: name === this.nodeId ? undefined : this.nodeId,
      ...(replication ?? { store: integrity.store }),
    })
    const { broker } = main
    const process = {
      clock,
      main,
      broker,
      promotedReplicas,
      sockets: new Set<ClientSocket>(),
      isStopping: false,
    }
    this.#process = process
    this.#world.onProcess(broker)
    const end = (why: string): void => {
      if (this.#process === process) this.crash(why)
    }
    const onFailed = (error: Error): void =>
      void stopAfterFailure(process).then(() => clock.deliver(() => end(errorMessage(error))))
    broker.whenServing(() => {
      trace.note(this.nodeId, 'serves clients')
      this.#world.noteServing(this)
    })
    Promise.resolve(main.restartNotice?.announceStart(name, this.diskId, () => 0))
      .then(() => broker.start({ mqttAddress: this.nodeId, adminUrl: '' }))
      .then(() => {
        this.#lastName = name
        broker.onFailed(onFailed)
        main.startReplicaCleanup()
      })
      .catch((error: unknown) => clock.deliver(() => end(`failed to start: ${errorMessage(error)}`)))
  }

  /** If `name` is this node's current member name, records in `World.permanentEnds` that its sessions might not resume from its disk. */
  recordPermanentEnd(name: NodeId): void {
    if (name === this.#name)
      this.#world.permanentEnds.push({ nodeId: this.nodeId, atMs: this.#world.clock.now() })
  }

  /** Permanently loses the machine and its disks. The next process starts on a new machine. */
  loseMachine(): void {
    this.crash('machine permanently lost')
    this.recordPermanentEnd(this.#name)
    this.#lostMachines++
    this.#lastName = this.nodeId
    this.#disk = new CrashDisk(
      this.#world.random(`disk ${this.#lostMachines} of ${this.nodeId}`),
      this.#world.nextOpening,
      this.#world.newVolume(),
    )
    this.#replicaDisks = new ReplicaDisks(
      this.#world.random(`copies ${this.#lostMachines} at ${this.nodeId}`),
      this.#world.nextOpening,
      this.#disk.volume,
    )
  }

  /**
   * Ends the process and reboots the machine. With `storage.sync: batch`, the node's disk and its hosted replicas may lose committed
   * writes.
   */
  cutPower(): void {
    if (this.#world.storageSync === 'always') {
      this.crash('power cut')
      return this.remount()
    }
    this.#disk.cutPower()
    this.#replicaDisks.cutPower()
    this.crash('power cut')
    this.recordPermanentEnd(this.#name)
    this.#machineRun = String(this.#processCount)
    this.remount()
    // A real node eventually stops waiting for its failover. The checkers would report the loss of its last writes, so this one does not.
    this.nextStart = { mayLackWrites: true, waitMaxMs: Infinity }
  }

  /** Gives the data directory another lock, as a reboot does. Call while the node is down. */
  remount(): void {
    this.#mounts++
  }

  /** Copies the node's own store, without the replicas that it hosts. */
  snapshot(): DiskSnapshot {
    return { entries: new Map(this.#disk.entries), lastName: this.#lastName }
  }

  /** Ends the process and puts the snapshot in place of the node's own store. */
  rollBack({ entries, lastName }: DiskSnapshot): void {
    this.crash('disk rolled back')
    this.#disk.rollBack(entries)
    this.#lastName = lastName
  }

  /** Kills the process (SIGKILL). Records `why` in the trace if the process had launched its broker. */
  crash(why: string): void {
    const process = this.#process
    if (this.#settling !== undefined) {
      this.#settling.kill()
      this.#disk.crash()
      this.#settling = undefined
      this.#bootLater()
    }
    if (process === undefined) return
    this.#world.trace.note(this.nodeId, `process ends: ${why}`)
    this.#process = undefined
    this.#endedAtMs = this.#world.clock.now()
    this.#endedWithOffsetMs = this.#world.wallOffsetOf(this.nodeId)
    process.clock.kill()
    if (why !== GRACEFUL)
      this.#world.interruptedTails.addAll(process.main.broker.mqtt.sessions.held.loaded.values())
    for (const part of [process.main, ...process.promotedReplicas]) part.crash()
    this.#disk.crash()
    this.#replicaDisks.crash()
    for (const socket of process.sockets) socket.crash()
    this.#bootLater()
  }

  #bootLater(): void {
    this.#world.clock.schedule(RESTART_MS, () => {
      if (this.shouldRestart) this.boot()
    })
  }

  stop(): void {
    this.#process?.clock.stop()
  }

  continue(isSuspension: boolean): void {
    this.#process?.clock.continue(isSuspension)
  }

  /** Requests a routing mode change, as `grapevine mode set` does, and traces whether the broker accepts it. */
  setMode(mode: SubscriptionMode): void {
    this.#operate(async ({ broker }) => {
      const { isAccepted } = await broker.control.setMode(mode)
      this.#world.trace.note(this.nodeId, `${isAccepted ? 'accepts' : 'refuses'} the mode ${mode}`)
    })
  }

  /** Starts a drain, as `grapevine drain` does. */
  drain(): void {
    this.#operate(({ broker }) => void broker.control.drain(DRAIN))
  }

  cancelDrain(): void {
    this.#operate(({ broker }) => void broker.control.cancelDrain())
  }

  /** Ends the process with `stopGracefully`. The supervisor then restarts it. */
  restart(onStop: 'drain' | 'keep' = 'drain'): void {
    this.#operate(async process => {
      if (process.isStopping) return
      process.isStopping = true
      const { main } = process
      await stopGracefully(process, onStop)
      // A real node closes its mesh before its store. The order matters when the store takes long to close.
      if (this.#disk.volume.isHung) await main.transport.close()
      await main.store.close()
      if (this.#process === process) this.crash(GRACEFUL)
    })
  }

  /** Runs an operator command. A rejection, for example if the coordination store is unreachable, is only traced. */
  #operate(task: (process: SimProcess) => Promise<void> | void): void {
    const process = this.#process
    process?.clock.deliver(() => {
      Promise.resolve(task(process)).catch((error: unknown) =>
        this.#world.trace.note(this.nodeId, `operator command failed: ${errorMessage(error)}`),
      )
    })
  }

  jumpWallClock(byMs: number): void {
    this.#clockSetAtMs = this.#world.clock.now()
    const { clock } = this.#process ?? this.#settling ?? {}
    clock?.jumpWallClock(byMs)
  }

  /** Breaks the connection to the coordination store; the node reconnects. Its promoted replicas are not affected. */
  breakStoreConnection(): void {
    const process = this.#process
    process?.clock.deliver(() => process.main.storeClient.reconnect())
  }

  /** Breaks or restores the node's watches on the coordination store. */
  setWatching(isWatching: boolean): void {
    const process = this.#process
    process?.clock.deliver(() => process.main.storeClient.setWatching(isWatching))
  }

  /** Opens a client connection. Returns undefined (connection refused) unless `isRunning`; a paused process does not refuse. */
  dial(listener: SocketListener): ClientSocket | undefined {
    const process = this.#process
    if (process === undefined) return undefined
    const socket = new ClientSocket(this.#world, this.nodeId, process.clock, listener)
    process.sockets.add(socket)
    process.clock.deliver(() => process.broker.accept(socket.stream))
    return socket
  }
}

function stackOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  return (error.stack ?? error.message)
    .split('\n')
    .slice(0, 6)
    .map(line => line.trim().replace(/file:\/\/\/.*?\/(core|src|coordination|gossip|routing|sim)\//, '$1/'))
    .join(' | ')
}
