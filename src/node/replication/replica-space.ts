/** Estimates whether the rows that a replica lacks fit on its host, so that a resync fills no disk (PROTOCOL 16.18). */
import type { NodeId } from '../../../core/ids.ts'
import type { Capacity } from '../../../core/ports/capacity.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'

/** `ample`: the host has space even if other replicas grow by as much at the same time, or a failover follows. */
export type Fit = 'ample' | 'tight' | 'too-large'

/** A machine hosts the replicas of about two machines, which can resync at once. */
const AMPLE_FACTOR = 2

interface ReplicaSpacePorts {
  readonly replication: Pick<StoreReplication, 'storeBytes'>
  readonly room: Pick<Capacity, 'usableDiskBytes'>
}

export class ReplicaSpace {
  readonly #ports: ReplicaSpacePorts
  /** By host: the size of the store when its replica was last in sync or being resynchronized. */
  readonly #replicaBytes = new Map<NodeId, number>()
  #storeBytes = 0

  constructor(ports: ReplicaSpacePorts) {
    this.#ports = ports
  }

  /** Call before `fitOn`, with the hosts that have the whole store, or have begun to receive it in the space that was found for it. */
  measure(hosts: readonly NodeId[]): void {
    const { room, replication } = this.#ports
    this.#storeBytes = room.usableDiskBytes === Infinity ? 0 : replication.storeBytes()
    for (const host of hosts) this.#replicaBytes.set(host, this.#storeBytes)
  }

  /** Forgets the replicas that their hosts will delete. */
  forget(isDeleted: (host: NodeId) => boolean): void {
    for (const host of this.#replicaBytes.keys()) if (isDeleted(host)) this.#replicaBytes.delete(host)
  }

  /** `workerCount` is the number of members on this machine, whose replicas can all go to the same host. */
  fitOn({ nodeId, spareDiskBytes }: Pick<Member, 'nodeId' | 'spareDiskBytes'>, workerCount: number): Fit {
    const missingBytes = this.#storeBytes - (this.#replicaBytes.get(nodeId) ?? 0)
    // A member of release 0.7.0 announces no figure, and probably has a disk like this one.
    const spareBytes = spareDiskBytes ?? this.#ports.room.usableDiskBytes
    if (spareBytes >= AMPLE_FACTOR * workerCount * missingBytes) return 'ample'
    return spareBytes >= missingBytes ? 'tight' : 'too-large'
  }
}
