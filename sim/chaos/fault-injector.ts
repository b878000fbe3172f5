import { decodeIncarnation } from '../../coordination/records/incarnation-record.ts'
import { CoordinationKeys } from '../../coordination/records/keys.ts'
import { type ReplicaRecord, decodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import type { NodeId } from '../../core/ids.ts'
import type { GossipFaultRates } from '../world/gossip-network.ts'
import { CLIENTS, type Site, STORE } from '../world/network-conditions.ts'
import type { World } from '../world/world.ts'
import { describeFault, type Fault } from './fault-plan.ts'
import { machineFaultNamed } from './machine-faults/all-machine-faults.ts'

const SLOW_LINK_MS = 400
/** Time that nodes are given, after the coordination store is replaced, to record their in-sync replicas again. */
const STORE_SETTLED_MS = 20_000
/** Range of the time between a promotion and the loss of its host, which covers the promoted replica's start and its drain. */
const SECOND_LOSS_MS = { from: 5, to: 2000 }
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
  /** The nonces of replica records that list only destroyed replicas. A node that is down cannot correct its record. */
  readonly #staleRecords = new Set<string>()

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
      case 'burn-pair':
        return this.#losePair([fault.node, fault.other])
      case 'burn-promoted':
        return this.#loseWithPromotedReplica(fault.node, fault.atMs)
      case 'machine':
        return this.#beginMachineFault(fault)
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

  #beginMachineFault({ name, node: nodeId, atMs, durationMs }: Fault & { kind: 'machine' }): () => void {
    const world = this.#world
    const node = world.node(nodeId)
    const end = machineFaultNamed(name).begin({
      world,
      node,
      durationMs,
      random: world.random(`${name} at ${atMs}`),
      mayLoseData: () => this.#mayLose(nodeId),
      expectFailover: () => this.#expectFailover(node.name),
    })
    if (end === undefined) world.trace.note(nodeId, `${name} skipped`)
    return end ?? (() => undefined)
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

  /** Destroys the node's disk (`burn`) or its latest writes (`power-cut`). A power cut is skipped if the node is down. */
  #loseData(nodeId: NodeId, kind: 'burn' | 'power-cut'): () => void {
    const isApplicable = kind === 'burn' || this.#world.node(nodeId).isRunning
    return isApplicable && this.#mayLose(nodeId) ? this.#destroy(nodeId, kind) : this.#skip(nodeId, kind)
  }

  #losePair(pair: readonly [NodeId, NodeId]): () => void {
    if (!pair.every(nodeId => this.#mayLose(nodeId) && this.#survives(this.#world.node(nodeId).name, pair)))
      return this.#skip(pair[0], 'burn-pair')
    const restarts = pair.map(nodeId => this.#destroy(nodeId, 'burn'))
    return () => restarts.forEach(restart => restart())
  }

  /** Destroys the node, and then the host that promotes its replica, if that happens before the fault ends. */
  #loseWithPromotedReplica(nodeId: NodeId, atMs: number): () => void {
    if (!this.#mayLose(nodeId)) return this.#skip(nodeId, 'burn-promoted')
    const { name } = this.#world.node(nodeId)
    const restarts = [this.#destroy(nodeId, 'burn')]
    const { from, to } = SECOND_LOSS_MS
    const intervalMs = from * (to / from) ** this.#world.random(`second loss at ${atMs}`).fraction()
    const poll = this.#world.clock.repeat(intervalMs, () => {
      const promotedOn = this.#recordOf(name)?.standIn
      const host = this.#world.nodes.find(node => node.name === promotedOn)
      if (host === undefined) return
      poll.cancel()
      const promoted = this.#promotedNames().filter(other => this.#recordOf(other)?.standIn === host.name)
      const isSafe = [host.name, ...promoted].every(held => this.#survives(held, [nodeId, host.nodeId]))
      restarts.push(isSafe ? this.#destroy(host.nodeId, 'burn') : this.#skip(host.nodeId, 'second loss'))
    })
    return () => {
      poll.cancel()
      restarts.forEach(restart => restart())
    }
  }

  /** True if the member has an in-sync replica outside the `lost` machines: one that is recorded, and not reported as lagging. */
  #survives(name: NodeId, lost: readonly NodeId[]): boolean {
    const { nodes } = this.#world
    const recorded = this.#recordOf(name)?.copies.map(({ nodeId }) => nodeId) ?? []
    const reported = nodes.find(node => node.name === name)?.broker?.copy?.replicas
    return nodes.some(
      host =>
        !lost.includes(host.nodeId) &&
        recorded.includes(host.name) &&
        (reported?.some(({ at, behindSinceMs }) => at === host.name && behindSinceMs === undefined) ?? true),
    )
  }

  /**
   * False if losing the node could legitimately lose data: it has no in-sync replica, some data is on one disk only, another node is down,
   * or the coordination store is down or was just replaced.
   */
  #mayLose(nodeId: NodeId): boolean {
    const { name, broker } = this.#world.node(nodeId)
    const { nodes, availability, clock, storeReplacedMs } = this.#world
    const isStoreNew = clock.now() - (storeReplacedMs.at(-1) ?? -Infinity) < STORE_SETTLED_MS
    // True if the node reports no in-sync replica and `sessions.inSyncReplicasMin` lets it continue alone. The store may still list a replica.
    const isBypassingReplica = broker?.copy?.behindSinceMs !== undefined && broker.copy.isAwaited !== true
    const isOtherDown = nodes.some(({ nodeId: other, broker }) => other !== nodeId && broker === undefined)
    // A joining node can host an in-sync replica before it has fetched the retained messages.
    const isOnlyOneReady = nodes.every(other => other.isReady === (other.nodeId === nodeId))
    if (isBypassingReplica || isOtherDown || isOnlyOneReady || isStoreNew || availability.isDown) return false
    if (broker === undefined && this.#staleRecords.has(this.#recordOf(name)?.nonce ?? '')) return false
    return this.#hasInSyncReplica(name) && this.#isFullyReplicated()
  }

  #skip(nodeId: NodeId, what: string): () => void {
    this.#world.trace.note(nodeId, `${what} skipped: no in-sync replica, or some data is on one disk only`)
    return () => undefined
  }

  #expectFailover(name: NodeId): void {
    this.#lostNodes.set(name, this.#recordOf(name)?.generation ?? 0)
  }

  /** Returns a function that starts the node again. */
  #destroy(nodeId: NodeId, kind: 'burn' | 'power-cut'): () => void {
    const node = this.#world.node(nodeId)
    const { name } = node
    this.#expectFailover(name)
    node.shouldRestart = false
    if (kind === 'burn') {
      for (const record of this.#world.nodes.map(other => this.#recordOf(other.name)))
        if (record?.copies.every(replica => replica.nodeId === name) === true)
          this.#staleRecords.add(record.nonce)
      node.loseMachine()
    } else node.cutPower()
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
    const wereFailedOver = [...this.#lostNodes].every(
      ([name, ended]) => (this.#recordOf(name)?.generation ?? 0) > ended,
    )
    const hasObsoleteDisk = this.#world.nodes.some(
      ({ name, diskId }) => this.#recordOf(name)?.disks.includes(diskId) === false,
    )
    return this.#promotedNames().length === 0 && wereFailedOver && !hasObsoleteDisk
  }

  /** Returns the members whose failover is in progress. */
  #promotedNames(): readonly NodeId[] {
    return this.#world.service.state
      .range(keys.copies)
      .map(({ key }) => key.slice(keys.copies.length))
      .filter(name => this.#recordOf(name)?.standIn !== undefined && !this.#isRetired(name))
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
