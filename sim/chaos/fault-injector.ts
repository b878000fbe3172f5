import { decodeIncarnation } from '../../coordination/records/incarnation-record.ts'
import { CoordinationKeys } from '../../coordination/records/keys.ts'
import { type ReplicaRecord, decodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import type { NodeId } from '../../core/ids.ts'
import type { GossipFaultRates } from '../world/gossip-network.ts'
import { CLIENTS, type Site, STORE } from '../world/network-conditions.ts'
import type { World } from '../world/world.ts'
import { describeFault, type Fault } from './fault-plan.ts'

const SLOW_LINK_MS = 400
/** Time that nodes are given, after the coordination store is replaced, to record their in-sync replicas again. */
const STORE_SETTLED_MS = 20_000
const SLOW_DISK_MS = 150
const HEALTHY_DISK_MS = 1
/** Bandwidth of a congested link in each direction, meant to be less than the client workload needs. */
const CLOGGED_BYTES_PER_MS = 2
/** Gossip fault rates during a storm: most messages are lost, and the rest arrive late and out of order, some of them twice. */
const STORM: GossipFaultRates = { lost: 0.7, doubled: 0.5, delayMs: 700 }

const keys = new CoordinationKeys('sim')

/** Injects planned faults into a world, and ends each at its scheduled time or at `heal`. */
export class FaultInjector {
  readonly #world: World
  readonly #activeFaults = new Set<() => void>()
  readonly #calm: GossipFaultRates
  #storms = 0
  /** By node, the `generation` in its replica record when it lost its disk or power. A failover increments the record's `generation`. */
  readonly #lostNodes = new Map<NodeId, number>()

  constructor(world: World, faults: readonly Fault[]) {
    this.#world = world
    this.#calm = world.gossip.faultRates
    for (const fault of faults) world.clock.schedule(fault.atMs, () => this.#inject(fault))
  }

  /** Ends all faults and starts every node that is down. */
  heal(): void {
    for (const end of [...this.#activeFaults]) end()
    for (const node of this.#world.nodes) {
      node.shouldRestart = true
      node.boot()
    }
  }

  #inject(fault: Fault): void {
    const { trace, clock } = this.#world
    trace.note('FAULT', describeFault(fault))
    const undo = this.#begin(fault)
    const end = (): void => {
      if (!this.#activeFaults.delete(end)) return
      trace.note('fault ends', describeFault(fault))
      undo()
    }
    this.#activeFaults.add(end)
    clock.schedule(fault.durationMs, end)
  }

  #begin(fault: Fault): () => void {
    const { conditions, service, availability, gossip } = this.#world
    switch (fault.kind) {
      case 'kill':
      case 'absence':
        return this.#kill([fault.node])
      case 'kill-all':
        return this.#kill(this.#world.nodes.map(({ nodeId }) => nodeId))
      case 'shutdown':
        return this.#shutDown(fault.node, fault.durationMs)
      case 'stop':
      case 'suspend': {
        const node = this.#world.node(fault.node)
        node.stop()
        return () => node.continue(fault.kind === 'suspend')
      }
      case 'burn':
      case 'power-cut':
        return this.#loseData(fault.node, fault.kind)
      case 'disk-full': {
        const { disk } = this.#world.node(fault.node)
        disk.isFull = true
        return () => (disk.isFull = false)
      }
      case 'disk-slow': {
        const { disk } = this.#world.node(fault.node)
        disk.writeMs = SLOW_DISK_MS
        return () => (disk.writeMs = HEALTHY_DISK_MS)
      }
      case 'partition':
        return this.#block([
          [fault.node, fault.other],
          [fault.other, fault.node],
        ])
      case 'one-way':
        return this.#block([[fault.node, fault.other]])
      case 'isolate':
        return this.#block(
          [STORE, ...this.#world.nodes.map(({ nodeId }) => nodeId)]
            .filter(site => site !== fault.node)
            .flatMap((site): [Site, Site][] => [
              [fault.node, site],
              [site, fault.node],
            ]),
        )
      case 'store-cut':
        return this.#block([
          [fault.node, STORE],
          [STORE, fault.node],
        ])
      case 'store-deaf':
        return this.#block([[STORE, fault.node]])
      case 'store-mute':
        return this.#block([[fault.node, STORE]])
      case 'clients-cut':
        return this.#block([
          [fault.node, CLIENTS],
          [CLIENTS, fault.node],
        ])
      case 'store-reconnect':
        this.#world.node(fault.node).breakStoreConnection()
        return () => undefined
      case 'slow-link':
        conditions.slow(fault.node, fault.other, SLOW_LINK_MS)
        return () => conditions.slow(fault.node, fault.other, 0)
      case 'clogged-link':
        return this.#clog(fault.node, fault.other)
      case 'gossip-storm':
        this.#storms++
        gossip.faultRates = STORM
        return () => {
          if (--this.#storms === 0) gossip.faultRates = this.#calm
        }
      case 'store-unwatched':
        this.#world.node(fault.node).setWatching(false)
        return () => this.#world.node(fault.node).setWatching(true)
      case 'store-elects':
        availability.isElecting = true
        return () => (availability.isElecting = false)
      case 'store-emptied':
        return this.#replaceStore('empty')
      case 'store-restored':
        return this.#replaceStore('backup')
      case 'lease-revoked':
        service.revokeLeaseOf(keys.membersOf(fault.node))
        return () => undefined
      case 'disk-rot':
        return this.#corruptDisk(fault.node)
      case 'store-down':
        availability.isDown = true
        for (const node of this.#world.nodes) node.breakStoreConnection()
        return () => (availability.isDown = false)
      case 'store-compacts':
        service.state.compact(service.state.revision)
        return () => undefined
      case 'mode-set':
        this.#world.node(fault.node).setMode('etcd')
        return () => this.#world.node(fault.node).setMode('gossip')
      case 'drain':
        this.#world.node(fault.node).drain()
        return () => this.#world.node(fault.node).cancelDrain()
      case 'restart':
      case 'restart-in-place':
        this.#world.node(fault.node).restart(fault.kind === 'restart' ? 'drain' : 'keep')
        return () => undefined
      case 'clock-jump':
        this.#world.jumpWallClock(fault.node, fault.byMs)
        return () => this.#world.jumpWallClock(fault.node, -fault.byMs)
    }
  }

  /** Corrupts a record and crashes the process. The node must not serve clients from the disk while the record is corrupt. */
  #corruptDisk(nodeId: NodeId): () => void {
    const node = this.#world.node(nodeId)
    const repair = node.disk.flipBit()
    node.crash('disk corrupted')
    return () => {
      repair()
      node.crash('disk repaired')
    }
  }

  /**
   * Destroys the node's disk (`burn`) or its latest writes (`power-cut`), unless data could legitimately be lost: the node has no in-sync
   * replica, some data is on one disk only, another node is down, or the coordination store is down or was just replaced. A power cut is
   * also skipped if the node itself is down.
   */
  #loseData(nodeId: NodeId, kind: 'burn' | 'power-cut'): () => void {
    const { trace, nodes } = this.#world
    const { name, broker } = this.#world.node(nodeId)
    const { availability, clock, storeReplacedMs } = this.#world
    const isStoreNew = clock.now() - (storeReplacedMs.at(-1) ?? -Infinity) < STORE_SETTLED_MS
    // True if the node reports no in-sync replica and `sessions.inSyncReplicasMin` lets it continue alone. The store may still list a replica.
    const isBypassingReplica = broker?.copy?.behindSinceMs !== undefined && broker.copy.isAwaited !== true
    const isOtherDown = nodes.some(({ nodeId: other, broker }) => other !== nodeId && broker === undefined)
    if (
      !this.#hasInSyncReplica(name) ||
      isBypassingReplica ||
      !this.#isFullyReplicated() ||
      isOtherDown ||
      (kind === 'power-cut' && broker === undefined) ||
      isStoreNew ||
      availability.isDown
    ) {
      trace.note(nodeId, `${kind} skipped: no in-sync replica, or some data is on one disk only`)
      return () => undefined
    }
    const node = this.#world.node(nodeId)
    this.#lostNodes.set(name, this.#recordOf(name)?.generation ?? 0)
    node.shouldRestart = false
    if (kind === 'burn') node.loseMachine()
    else node.cutPower()
    return () => {
      node.shouldRestart = true
      node.boot()
    }
  }

  /** Empties the coordination store or restores its backup, unless a failover depends on the replication records in it. */
  #replaceStore(by: 'empty' | 'backup'): () => void {
    if (this.#isFullyReplicated()) this.#world.replaceStore(by)
    else this.#world.trace.note('store', 'replacement skipped: a failover depends on the replication records')
    return () => undefined
  }

  #isRetired(name: NodeId): boolean {
    const last = this.#world.service.state.get(keys.incarnation(name))
    return last !== undefined && decodeIncarnation(last, 1)?.isRetired === true
  }

  #hasInSyncReplica(name: NodeId): boolean {
    const { epoch, copies = [] } = this.#recordOf(name) ?? {}
    const { state } = this.#world.service
    return copies.length > 0 && new TextDecoder().decode(state.get(keys.epoch)?.value) === String(epoch)
  }

  /**
   * True if no failover is in progress, every lost node has been failed over, and every failed-over node has rejoined.
   * Until such a node rejoins, only the coordination store records that its disk is obsolete.
   */
  #isFullyReplicated(): boolean {
    const { state } = this.#world.service
    const hasPromotedReplica = state.range(keys.copies).some(entry => {
      const name = entry.key.slice(keys.copies.length)
      return decodeReplicaRecord(entry)?.standIn !== undefined && !this.#isRetired(name)
    })
    const wereFailedOver = [...this.#lostNodes].every(
      ([name, ended]) => (this.#recordOf(name)?.generation ?? 0) > ended,
    )
    const hasObsoleteDisk = this.#world.nodes.some(
      ({ name, diskId }) => this.#recordOf(name)?.disks.includes(diskId) === false,
    )
    return !hasPromotedReplica && wereFailedOver && !hasObsoleteDisk
  }

  #recordOf(name: NodeId): ReplicaRecord | undefined {
    const entry = this.#world.service.state.get(keys.replicaRecord(name))
    return entry && decodeReplicaRecord(entry)
  }

  #clog(node: NodeId, other: NodeId): () => void {
    const { conditions } = this.#world
    conditions.clog(node, other, CLOGGED_BYTES_PER_MS)
    conditions.clog(other, node, CLOGGED_BYTES_PER_MS)
    return () => {
      conditions.unclog(node, other)
      conditions.unclog(other, node)
    }
  }

  /** Stops every node. `first` starts again after three quarters of the time, and runs alone until the fault ends. */
  #shutDown(first: NodeId, durationMs: number): () => void {
    const { clock, nodes } = this.#world
    clock.schedule(0.75 * durationMs, this.#kill([first]))
    return this.#kill(nodes.map(({ nodeId }) => nodeId).filter(nodeId => nodeId !== first))
  }

  #kill(nodeIds: readonly NodeId[]): () => void {
    const nodes = nodeIds.map(nodeId => this.#world.node(nodeId))
    for (const node of nodes) {
      node.shouldRestart = false
      node.crash('killed')
    }
    return () => {
      for (const node of nodes) {
        node.shouldRestart = true
        node.boot()
      }
    }
  }

  #block(directions: readonly (readonly [from: Site, to: Site])[]): () => void {
    const { conditions } = this.#world
    for (const [from, to] of directions) conditions.block(from, to)
    return () => {
      for (const [from, to] of directions) conditions.unblock(from, to)
    }
  }
}
