import { decodeIncarnation } from '../../coordination/records/incarnation-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { type ReplicaRecord, decodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import type { NodeId } from '../../core/ids.ts'
import type { GossipFaultRates } from '../world/gossip-network.ts'
import { CLIENTS, type Site, STORE } from '../world/network-conditions.ts'
import type { SimNode } from '../world/sim-node.ts'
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

type Direction = readonly [from: Site, to: Site]

const keys = coordinationKeys('sim')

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
    for (const fault of faults) world.clock.schedule(fault.atMs, () => this.inject(fault))
  }

  /** Ends all faults and starts every node that is down. */
  heal(): void {
    for (const end of [...this.#activeFaults]) end()
    for (const node of this.#world.nodes) {
      node.shouldRestart = true
      node.boot()
    }
  }

  /** Starts the fault now. */
  inject(fault: Fault): void {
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

  /** Starts the fault and returns the function that ends it. */
  #begin(fault: Fault): () => void {
    const { conditions, service, availability, gossip } = this.#world
    const hit = (nodeId: NodeId): readonly NodeId[] =>
      fault.hitsAllWorkers === true ? this.#world.node(nodeId).workerIds : [nodeId]
    const ids = 'node' in fault ? hit(fault.node) : []
    const nodes = ids.map(nodeId => this.#world.node(nodeId))
    switch (fault.kind) {
      case 'kill':
      case 'absence':
        return this.#kill(ids)
      case 'kill-all':
        return this.#kill(this.#allExcept([]))
      case 'shutdown':
        return this.#shutDown(ids, fault.durationMs)
      case 'stop':
      case 'suspend':
        for (const node of nodes) node.stop()
        return () => nodes.forEach(node => node.continue(fault.kind === 'suspend'))
      case 'burn':
        return this.#loseData(ids, fault.kind)
      case 'power-cut':
        return this.#world.storageSync === 'always' ? this.#cutPower(ids) : this.#loseData(ids, fault.kind)
      case 'power-cut-all':
        return this.#cutPower(this.#allExcept([]))
      case 'burn-pair':
        return this.#losePair(ids, hit(fault.other))
      case 'burn-promoted':
        return this.#loseWithPromotedReplica(fault.node, fault.atMs)
      case 'machine':
        return this.#beginMachineFault(fault)
      case 'disk-full': {
        const disks = nodes.map(({ disk }) => disk)
        for (const disk of disks) disk.isFull = true
        return () => disks.forEach(disk => (disk.isFull = false))
      }
      case 'disk-slow': {
        const disks = nodes.map(({ disk }) => disk)
        for (const disk of disks) disk.writeMs = SLOW_DISK_MS
        return () => disks.forEach(disk => (disk.writeMs = HEALTHY_DISK_MS))
      }
      case 'partition':
        return this.#block(bothWays(ids, hit(fault.other)))
      case 'one-way':
        return this.#block(oneWay(ids, hit(fault.other)))
      case 'isolate':
        return this.#block(bothWays(ids, [STORE, ...this.#allExcept(ids)]))
      case 'store-cut':
        return this.#block(bothWays(ids, [STORE]))
      case 'store-deaf':
        return this.#block(oneWay([STORE], ids))
      case 'store-mute':
        return this.#block(oneWay(ids, [STORE]))
      case 'clients-cut':
        return this.#block(bothWays(ids, [CLIENTS]))
      case 'store-reconnect':
        for (const node of nodes) node.breakStoreConnection()
        return () => undefined
      case 'slow-link': {
        const directions = oneWay(ids, hit(fault.other))
        for (const [from, to] of directions) conditions.slow(from, to, SLOW_LINK_MS)
        return () => directions.forEach(([from, to]) => conditions.slow(from, to, 0))
      }
      case 'clogged-link': {
        const directions = bothWays(ids, hit(fault.other))
        for (const [from, to] of directions) conditions.clog(from, to, CLOGGED_BYTES_PER_MS)
        return () => directions.forEach(([from, to]) => conditions.unclog(from, to))
      }
      case 'gossip-storm':
        this.#storms++
        gossip.faultRates = STORM
        return () => {
          if (--this.#storms === 0) gossip.faultRates = this.#calm
        }
      case 'store-unwatched':
        for (const node of nodes) node.setWatching(false)
        return () => nodes.forEach(node => node.setWatching(true))
      case 'store-elects':
        availability.isElecting = true
        return () => (availability.isElecting = false)
      case 'store-emptied':
        return this.#replaceStore('empty')
      case 'store-restored':
        return this.#replaceStore('backup')
      case 'lease-revoked':
        for (const nodeId of ids) service.revokeLeaseOf(keys.membersOf(nodeId))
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
        for (const node of nodes) node.drain()
        return () => nodes.forEach(node => node.cancelDrain())
      case 'restart':
      case 'restart-in-place':
        for (const node of nodes) node.restart(fault.kind === 'restart' ? 'drain' : 'keep')
        return () => undefined
      case 'clock-jump':
        for (const nodeId of ids) this.#world.jumpWallClock(nodeId, fault.byMs)
        return () => ids.forEach(nodeId => this.#world.jumpWallClock(nodeId, -fault.byMs))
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
      mayLoseData: () => this.#mayLose([nodeId]),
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

  /** Destroys a machine's disk (`burn`) or its unsynced commits (`power-cut`). A power cut is skipped if a worker is down. */
  #loseData(ids: readonly NodeId[], kind: 'burn' | 'power-cut'): () => void {
    const isApplicable = kind === 'burn' || ids.every(nodeId => this.#world.node(nodeId).isRunning)
    return isApplicable && this.#mayLose(ids) ? this.#destroy(ids, kind) : this.#skip(ids, kind)
  }

  #losePair(one: readonly NodeId[], other: readonly NodeId[]): () => void {
    const both = [...one, ...other]
    const isSafe =
      this.#mayLose(one) &&
      this.#mayLose(other) &&
      both.every(nodeId => this.#survives(this.#world.node(nodeId).name, both))
    return isSafe ? this.#destroy(both, 'burn') : this.#skip(one, 'burn-pair')
  }

  /** Destroys the node's machine, and then the machine that promotes its replica, if that happens before the fault ends. */
  #loseWithPromotedReplica(nodeId: NodeId, atMs: number): () => void {
    const { name, workerIds } = this.#world.node(nodeId)
    if (!this.#mayLose(workerIds)) return this.#skip(workerIds, 'burn-promoted')
    const siblings = this.#namesOf(workerIds).filter(other => other !== name)
    const restarts = [this.#destroy(workerIds, 'burn')]
    const { from, to } = SECOND_LOSS_MS
    const intervalMs = from * (to / from) ** this.#world.random(`second loss at ${atMs}`).fraction()
    const poll = this.#world.clock.repeat(intervalMs, () => {
      const promotedOn = this.#recordOf(name)?.promotedReplica
      const host = this.#world.nodes.find(node => node.name === promotedOn)
      if (host === undefined) return
      poll.cancel()
      const second = host.workerIds
      const hosts = this.#namesOf(second)
      const promoted = this.#promotedNames().filter(other =>
        hosts.includes(this.#recordOf(other)?.promotedReplica ?? ''),
      )
      const atRisk = [...hosts, ...promoted, ...siblings.filter(other => !this.#isRetired(other))]
      const isSafe = atRisk.every(held => this.#survives(held, [...workerIds, ...second]))
      restarts.push(isSafe ? this.#destroy(second, 'burn') : this.#skip(second, 'second loss'))
    })
    return () => {
      poll.cancel()
      restarts.forEach(restart => restart())
    }
  }

  /** True if the member has an in-sync replica outside the `lost` machines: one that is recorded, and not reported as lagging. */
  #survives(name: NodeId, lost: readonly NodeId[]): boolean {
    const { nodes } = this.#world
    const recorded = this.#recordOf(name)?.replicas.map(({ nodeId }) => nodeId) ?? []
    const reported = nodes.find(node => node.name === name)?.broker?.replica?.replicas
    return nodes.some(
      host =>
        !lost.includes(host.nodeId) &&
        recorded.includes(host.name) &&
        (reported?.some(({ at, behindSinceMs }) => at === host.name && behindSinceMs === undefined) ?? true),
    )
  }

  /**
   * False if losing the workers could legitimately lose data: one has no in-sync replica, some data is on one disk only, another node is
   * down, or the coordination store is down or was just replaced.
   */
  #mayLose(ids: readonly NodeId[]): boolean {
    const { nodes, availability, clock, storeReplacedMs } = this.#world
    const lost = nodes.filter(({ nodeId }) => ids.includes(nodeId))
    const others = nodes.filter(node => !lost.includes(node))
    const isStoreNew = clock.now() - (storeReplacedMs.at(-1) ?? -Infinity) < STORE_SETTLED_MS
    const isOtherDown = others.some(({ isRunning }) => !isRunning)
    // A joining node can host an in-sync replica before it has fetched the retained messages.
    const areOnlyOnesReady = lost.some(({ isReady }) => isReady) && !others.some(({ isReady }) => isReady)
    if (isOtherDown || areOnlyOnesReady || isStoreNew || availability.isDown) return false
    return lost.every(node => this.#hasInSyncReplica(node)) && this.#isFullyReplicated()
  }

  #skip([nodeId = '']: readonly NodeId[], what: string): () => void {
    this.#world.trace.note(nodeId, `${what} skipped: no in-sync replica, or some data is on one disk only`)
    return () => undefined
  }

  #expectFailover(name: NodeId): void {
    this.#lostNodes.set(name, this.#recordOf(name)?.generation ?? 0)
  }

  /** Returns a function that starts the workers again. */
  #destroy(ids: readonly NodeId[], kind: 'burn' | 'power-cut'): () => void {
    return this.#keepDown(ids, node => {
      const { name } = node
      this.#expectFailover(name)
      if (kind === 'power-cut') return node.cutPower()
      for (const record of this.#world.nodes.map(other => this.#recordOf(other.name)))
        if (record?.replicas.every(replica => replica.nodeId === name) === true)
          this.#staleRecords.add(record.nonce)
      node.loseMachine()
    })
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

  #hasInSyncReplica({ name, broker }: SimNode): boolean {
    // `sessions.inSyncReplicasMin` may let the node continue without a replica that the store still lists.
    if (broker?.replica?.behindSinceMs !== undefined && broker.replica.isAwaited !== true) return false
    const { epoch, replicas = [], nonce = '' } = this.#recordOf(name) ?? {}
    if (broker === undefined && this.#staleRecords.has(nonce)) return false
    const { state } = this.#world.service
    return replicas.length > 0 && new TextDecoder().decode(state.get(keys.epoch)?.value) === String(epoch)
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
      .range(keys.replicaRecords)
      .map(({ key }) => key.slice(keys.replicaRecords.length))
      .filter(name => this.#recordOf(name)?.promotedReplica !== undefined && !this.#isRetired(name))
  }

  #recordOf(name: NodeId): ReplicaRecord | undefined {
    const entry = this.#world.service.state.get(keys.replicaRecord(name))
    return entry && decodeReplicaRecord(entry)
  }

  #namesOf(ids: readonly NodeId[]): readonly NodeId[] {
    return ids.map(nodeId => this.#world.node(nodeId).name)
  }

  #allExcept(ids: readonly NodeId[]): readonly NodeId[] {
    return this.#world.nodes.map(({ nodeId }) => nodeId).filter(nodeId => !ids.includes(nodeId))
  }

  /** Stops every node. The workers in `first` start again after three quarters of the time, and run alone until the fault ends. */
  #shutDown(first: readonly NodeId[], durationMs: number): () => void {
    this.#world.clock.schedule(0.75 * durationMs, this.#kill(first))
    return this.#kill(this.#allExcept(first))
  }

  #kill(ids: readonly NodeId[]): () => void {
    return this.#keepDown(ids, node => node.crash('killed'))
  }

  /** Only for `storage.sync: always`, under which nothing may be lost, whatever the state of the replicas. */
  #cutPower(ids: readonly NodeId[]): () => void {
    return this.#keepDown(ids, node => node.cutPower())
  }

  /** Ends each worker's process with `end`. Returns a function that starts them again. */
  #keepDown(ids: readonly NodeId[], end: (node: SimNode) => void): () => void {
    const nodes = ids.map(nodeId => this.#world.node(nodeId))
    for (const node of nodes) {
      node.shouldRestart = false
      end(node)
    }
    return () => {
      for (const node of nodes) {
        node.shouldRestart = true
        node.boot()
      }
    }
  }

  #block(directions: readonly Direction[]): () => void {
    const { conditions } = this.#world
    for (const [from, to] of directions) conditions.block(from, to)
    return () => {
      for (const [from, to] of directions) conditions.unblock(from, to)
    }
  }
}

function oneWay(senders: readonly Site[], receivers: readonly Site[]): Direction[] {
  return senders.flatMap(from => receivers.map(to => [from, to] as const))
}

function bothWays(some: readonly Site[], others: readonly Site[]): Direction[] {
  return oneWay(some, others).flatMap(([from, to]) => [[from, to] as const, [to, from] as const])
}
