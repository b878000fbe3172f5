import { KeyValueState } from '../../coordination/embedded/key-value-state.ts'
import type { NodeId } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { Environment, type WorldOptions } from './environment.ts'
import { SimNode } from './sim-node.ts'

/** A simulated cluster: nodes that run the production code, in their `Environment`. */
export class World extends Environment {
  readonly nodes: readonly SimNode[]
  #backup: { readonly entries: readonly CoordinationEntry[]; readonly revision: number } | undefined

  constructor(options: WorldOptions) {
    super(options)
    this.nodes = Array.from({ length: options.nodes }, (_, i) => new SimNode(this, `node-${i}`))
  }

  node(nodeId: NodeId): SimNode {
    const node = this.nodes.find(candidate => candidate.nodeId === nodeId)
    if (node === undefined) throw new Error(`there is no ${nodeId} in this world`)
    return node
  }

  acceptsConnections(from: NodeId, name: NodeId): boolean {
    const machine = this.node(name.split('.')[0] ?? name)
    const isCut =
      this.conditions.isBlocked(from, machine.nodeId) || this.conditions.isBlocked(machine.nodeId, from)
    return machine.isRunning && !isCut
  }

  /** Jumps the wall clock of a machine. */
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
    this.service.replace(new KeyValueState(entries, revision))
    this.storeReplacedMs.push(this.clock.now())
    this.onStoreReplaced()
    for (const node of this.nodes) node.breakStoreConnection()
  }
}
