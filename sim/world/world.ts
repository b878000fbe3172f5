import { KeyValueState } from '../../coordination/embedded/key-value-state.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { decodeWill } from '../../coordination/records/will-record.ts'
import { workerId, type NodeId } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { Environment, type WorldOptions } from './environment.ts'
import { withoutSuffix } from './node-options.ts'
import { SimNode } from './sim-node.ts'

/** A simulated cluster: nodes that run the production code, in their `Environment`. */
export class World extends Environment {
  /** The workers of each initial machine: `node-0`, `node-0.w1` and so on. */
  readonly machines: readonly (readonly SimNode[])[]
  /** The workers of all machines, including added ones. */
  readonly nodes: SimNode[] = []
  readonly #workerCount: number
  #machinesAdded = 0
  readonly #hasDedicatedWorkers: boolean
  /** By payload, when a replacement of the store erased the will of a process that had already ended. */
  readonly erasedWills = new Map<string, number>()
  #backup: { readonly entries: readonly CoordinationEntry[]; readonly revision: number } | undefined

  constructor(options: WorldOptions) {
    super(options)
    this.#workerCount = options.workers ?? 1
    this.#hasDedicatedWorkers = options.hasDedicatedWorkers ?? false
    this.machines = Array.from({ length: options.nodes }, () => this.addMachine())
  }

  /** Adds a machine and returns its workers, which are not started. */
  addMachine(): readonly SimNode[] {
    const machine = `node-${this.#machinesAdded++}`
    const ids = Array.from({ length: this.#workerCount }, (_, i) => workerId(machine, i))
    for (const nodeId of ids) this.mesh.machines.set(nodeId, machine)
    if (this.#hasDedicatedWorkers) this.dedicatedMachines.add(machine)
    const workers = ids.map(nodeId => new SimNode(this, nodeId, ids))
    this.nodes.push(...workers)
    return workers
  }

  /** Removes a machine whose workers have ended for good. Its name is not used again. */
  removeMachine(workers: readonly SimNode[]): void {
    for (const worker of workers) this.nodes.splice(this.nodes.indexOf(worker), 1)
  }

  node(nodeId: NodeId): SimNode {
    const node = this.nodes.find(candidate => candidate.nodeId === nodeId)
    if (node === undefined) throw new Error(`there is no ${nodeId} in this world`)
    return node
  }

  /** Returns all workers of the machine on which `nodeId` runs. */
  workersOf(nodeId: NodeId): readonly SimNode[] {
    return this.node(nodeId).workerIds.map(id => this.node(id))
  }

  /** Returns, for each machine, the worker to which it dispatches the client's connections. */
  workersFor(clientId: string): readonly NodeId[] {
    const first = this.#hasDedicatedWorkers ? 1 : 0
    return this.machines.map(
      workers => (workers[preferredWorker(clientId, workers.length, first)] as SimNode).nodeId,
    )
  }

  acceptsConnections(from: NodeId, name: NodeId): boolean {
    const nodeId = withoutSuffix(name)
    const isRunning = this.nodes.some(node => node.nodeId === nodeId && node.isRunning)
    return isRunning && !this.conditions.isBlocked(from, nodeId) && !this.conditions.isBlocked(nodeId, from)
  }

  /** Jumps the wall clock of one worker. */
  jumpWallClock(nodeId: NodeId, byMs: number): void {
    this.wallOffsets.set(nodeId, this.wallOffsetOf(nodeId) + byMs)
    this.node(nodeId).jumpWallClock(byMs)
  }

  backUpStore(): void {
    const { state } = this.service
    // Omit keys with a lease: this backup holds no leases, so those keys would never expire after a restore.
    const entries = state.range('').filter(({ leaseId }) => leaseId === '0')
    this.#backup = { entries, revision: state.revision }
  }

  /** Empties the coordination store or restores its backup, and breaks the nodes' connections to it. Promoted replicas keep theirs. */
  replaceStore(by: 'empty' | 'backup'): void {
    const { entries, revision } = (by === 'backup' ? this.#backup : undefined) ?? { entries: [], revision: 1 }
    this.#noteErasedWills(entries)
    this.service.replace(new KeyValueState(entries, revision))
    this.storeReplacedMs.push(this.clock.now())
    this.onStoreReplaced()
    for (const node of this.nodes) node.breakStoreConnection()
  }

  #noteErasedWills(restored: readonly CoordinationEntry[]): void {
    const { wills } = coordinationKeys(this.cluster)
    const running = this.nodes.map(({ broker }) => broker?.coordinator.incarnation)
    for (const { key, value } of this.service.state.range(wills)) {
      const stored = decodeWill(value)
      if (stored?.will === undefined || running.includes(stored.id.incarnation)) continue
      // The backup may hold the will of an earlier connection under the same key.
      const backedUp = restored.find(entry => entry.key === key)
      if (backedUp !== undefined && decodeWill(backedUp.value)?.id.number === stored.id.number) continue
      this.erasedWills.set(Buffer.from(stored.will.publication.payload).toString(), this.clock.now())
    }
  }
}
