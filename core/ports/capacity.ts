import type { MemoryHolder, MemoryResources } from './memory.ts'

/** Reports whether a node has enough memory and disk for more queued messages, sessions and retained messages. */
export interface Capacity {
  /** True if memory or disk is nearly full. Read it for each item to be stored, so that a burst is detected as it arrives. */
  readonly isFull: boolean
  /** True if the node is full or close to it, so that it should not take over another node's backlog. */
  readonly lacksHeadroom: boolean
  /** True if a full node keeps losing space, and should hand its sessions over. */
  readonly isCritical: boolean
  /** True if a critical shortage has also used the part of the reserve that is meant for messages from other nodes. */
  readonly isDepleted: boolean
  /** Like `isDepleted`, for the disk alone. */
  readonly isDiskDepleted: boolean
  /** True if a depleted node has no space even for the forwards that it would store to keep a link moving. */
  readonly isReserveSpent: boolean
  /** The free disk space above `storage.freeBytesMin`, or 0 if it cannot be measured. `DiskShare.bytesMax` limits a backlog by it. */
  readonly usableDiskBytes: number
  /** Call for each item that is stored or buffered without reading `isFull`, so that a large fan-out or burst is detected too. */
  noteStored?(): void
  /** Registers a live collection of connections. In a shortage of memory, those that hold the most are shed. */
  watchMemory?(holders: Iterable<MemoryHolder>): void
  /** True if there is not even enough memory to accept another client or to load data from disk. */
  readonly isExhausted: boolean
  /** False if the heap would not hold four times the data that it has now. Counts as true if absent. */
  readonly isHeapAmple?: boolean
  /** Describes the shortage and its remedy; undefined if there is none. */
  readonly shortage: string | undefined
}

/** Measures memory and the free disk space. */
export interface Resources extends MemoryResources {
  /** Resolves to the free space on the data directory's file system, or to undefined if it cannot be measured. */
  freeDiskBytes(): Promise<number | undefined>
}
