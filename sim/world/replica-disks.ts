import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { ReplicaArchive, ReplicaStores } from '../../core/ports/replication/replica-stores.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { CrashDisk, openingIds } from './crash-disk.ts'
import { Volume } from './volume.ts'

/** The disks of the replicas that a machine hosts, one per replica. Like the machine's own disk, they survive process restarts. */
export class ReplicaDisks {
  readonly #random: Random
  readonly #nextOpening: () => string
  readonly #volume: Volume
  readonly #disks = new Map<NodeId, CrashDisk>()
  #isFull = false
  /** The nodes whose replica's log has ended in an incomplete write; see `ReplicaStores.hasTornLog`. */
  readonly tornLogs = new Set<NodeId>()
  /** The rows of each replica that was set aside, by name. */
  readonly setAside = new Map<string, ReadonlyMap<string, Uint8Array>>()
  readonly archive: ReplicaArchive = {
    add: (nodeId, name) => {
      if (this.#isFull) return Promise.reject(new Error('no space left on the simulated disk'))
      this.setAside.set(name, new Map(this.of(nodeId)?.entries))
      return Promise.resolve(name)
    },
  }

  constructor(random: Random, nextOpening = openingIds(), volume = new Volume()) {
    this.#volume = volume
    this.#random = random
    this.#nextOpening = nextOpening
  }

  /** Returns the `ReplicaStores` through which one process opens these disks. */
  places(clock: Clock): ReplicaStores {
    return {
      list: () => Promise.resolve([...this.#disks.keys()].sort()),
      hasTornLog: nodeId => Promise.resolve(this.tornLogs.has(nodeId)),
      clearTornLog: async nodeId => void this.tornLogs.delete(nodeId),
      open: async nodeId => {
        if (this.#volume.isHung) await this.#volume.resumed(clock)
        if (this.#isFull) throw new Error('no space left on the simulated disk')
        return this.#open(nodeId, clock)
      },
      delete: async nodeId => {
        if (this.#volume.isHung) await this.#volume.resumed(clock)
        this.#disks.delete(nodeId)
        this.tornLogs.delete(nodeId)
      },
    }
  }

  get all(): readonly CrashDisk[] {
    return [...this.#disks.values()]
  }

  of(nodeId: NodeId): CrashDisk | undefined {
    return this.#disks.get(nodeId)
  }

  /** Simulates a full disk: while `isFull` is true, opening or writing to a replica fails. */
  setFull(isFull: boolean): void {
    this.#isFull = isFull
    for (const disk of this.#disks.values()) disk.isFull = isFull
  }

  crash(): void {
    for (const disk of this.#disks.values()) disk.crash()
  }

  cutPower(): void {
    for (const disk of this.#disks.values()) disk.cutPower()
  }

  #open(nodeId: NodeId, clock: Clock): Store {
    const disk = this.#disks.get(nodeId) ?? new CrashDisk(this.#random, this.#nextOpening, this.#volume)
    this.#disks.set(nodeId, disk)
    return disk.open(clock)
  }
}
