import type { Capacity } from '../../core/ports/capacity.ts'

/** The free space of a simulated machine, as its brokers' resource monitors would report it. */
export class SimCapacity implements Capacity {
  /** In order of severity. `tight`: no headroom. `low`: below `storage.freeBytesMin`. See `Capacity` for the others. */
  level: 'ample' | 'tight' | 'low' | 'critical' | 'depleted' | 'spent' = 'ample'
  /** True once a fault has made the machine full. */
  hadShortage = false
  readonly isExhausted = false
  usableDiskBytes = Infinity

  get lacksHeadroom(): boolean {
    return this.level !== 'ample'
  }

  get isFull(): boolean {
    return this.level === 'low' || this.isCritical
  }

  get isCritical(): boolean {
    return this.level === 'critical' || this.isDepleted
  }

  get isDepleted(): boolean {
    return this.level === 'depleted' || this.isReserveSpent
  }

  get isReserveSpent(): boolean {
    return this.level === 'spent'
  }

  get isDiskDepleted(): boolean {
    return this.isDepleted
  }

  get shortage(): string | undefined {
    return this.isFull ? 'the disk is nearly full' : undefined
  }
}
