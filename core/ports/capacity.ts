/** Reports whether a node has enough memory and disk for more queued messages, sessions and retained messages. */
export interface Capacity {
  /** True if the heap or disk is nearly full. Read it for each item to be stored, so that a burst is detected as it arrives. */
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
  /** Call for each item that is stored without reading `isFull`, so that a large fan-out is detected too. */
  noteStored?(): void
  /** True if there is not even enough memory to accept another client or to load data from disk. */
  readonly isExhausted: boolean
  /** False if the heap would not hold four times the data that it has now. Counts as true if absent. */
  readonly isHeapAmple?: boolean
  /** Describes the shortage and its remedy; undefined if there is none. */
  readonly shortage: string | undefined
}

/** Measures the process's heap and the free disk space. */
export interface Resources {
  /** Returns the heap usage and limit; cheap enough to call often. Uncollected garbage counts as used. */
  heap(): { readonly usedBytes: number; readonly limitBytes: number }
  /** Runs a synchronous garbage collection if the runtime allows it. That can take a second or more on a large heap. */
  collectGarbage(): void
  /** Resolves to the free space on the data directory's file system, or to undefined if it cannot be measured. */
  freeDiskBytes(): Promise<number | undefined>
}
