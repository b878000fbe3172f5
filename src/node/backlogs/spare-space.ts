/**
 * Computes the disk space that this member's backlogs may use, from its own disk and those of its replica hosts (PROTOCOL 1.17).
 *
 * A failover copies a backlog out of its replica, so each disk sets aside as much as the largest backlog that it stores or replicates.
 * Members announce both figures in their records.
 */
import type { DiskShare } from '../../../core/disk-share.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Capacity } from '../../../core/ports/capacity.ts'
import {
  isReplicatedTo,
  machineOf,
  onOtherMachines,
  type Member,
  type MemberDescription,
} from '../../../core/ports/membership.ts'

interface SpareSpacePorts {
  readonly nodeId: NodeId
  readonly room: Pick<Capacity, 'usableDiskBytes'>
  readonly diskShare: DiskShare
  readonly members: () => readonly Member[]
  /** Updates this member's record. */
  readonly describe: (change: Partial<MemberDescription>) => void
}

/** Every member reads each change of a record, so a figure is announced only when it has changed by this fraction of the spare space. */
const ANNOUNCED_CHANGE = 1 / 16

export class SpareSpace {
  readonly #ports: SpareSpacePorts
  #announced = { spareDiskBytes: Infinity, largestBacklogBytes: 0 }

  constructor(ports: SpareSpacePorts) {
    this.#ports = ports
  }

  /** Updates `DiskShare.spareBytes`. Call every second. */
  update(): void {
    const { nodeId, room, diskShare } = this.#ports
    const members = this.#ports.members()
    const self = members.find(member => member.nodeId === nodeId)
    const others = onOtherMachines(members, nodeId)
    const workers = members.filter(member => machineOf(member) === machineOf(self ?? { nodeId }))
    const replicated = others.filter(owner => workers.some(worker => isReplicatedTo(owner, worker.nodeId)))
    const neighbours = [...workers, ...replicated].filter(member => member !== self)

    const largestBacklogBytes = diskShare.largestBytes
    const failoverBytes = Math.max(
      largestBacklogBytes,
      ...neighbours.map(one => one.largestBacklogBytes ?? 0),
    )
    const spareDiskBytes = Math.max(0, room.usableDiskBytes - failoverBytes)
    // A replica leaves a host that is full, so that host must not limit the backlogs meanwhile.
    const hosts = others.filter(
      host => self && isReplicatedTo(self, host.nodeId) && host.health === undefined,
    )
    diskShare.spareBytes = Math.min(spareDiskBytes, ...hosts.map(host => host.spareDiskBytes ?? Infinity))
    diskShare.floorBytesMax = Math.floor((room.usableDiskBytes + largestBacklogBytes) / 2)
    if (self !== undefined && spareDiskBytes < Infinity) this.#announce(spareDiskBytes, largestBacklogBytes)
  }

  #announce(spareDiskBytes: number, largestBacklogBytes: number): void {
    const { diskShare, describe } = this.#ports
    const differs = (now: number, before: number, scale: number): boolean =>
      Math.abs(now - before) >= Math.max(diskShare.largeBytes, scale * ANNOUNCED_CHANGE)
    const isDue =
      differs(spareDiskBytes, this.#announced.spareDiskBytes, spareDiskBytes) ||
      differs(largestBacklogBytes, this.#announced.largestBacklogBytes, diskShare.spareBytes)
    if (!isDue) return
    this.#announced = { spareDiskBytes, largestBacklogBytes }
    describe(this.#announced)
  }
}
