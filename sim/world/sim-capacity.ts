import type { Capacity } from '../../core/ports/capacity.ts'

/** The free space of a simulated machine, as its brokers' resource monitors would report it. */
export class SimCapacity implements Capacity {
  /** `low`: below `storage.freeBytesMin`. `critical`: see `Capacity.isCritical`. */
  level: 'ample' | 'low' | 'critical' = 'ample'
  /** True once a fault has made the machine full. */
  hadShortage = false
  readonly isExhausted = false

  get isFull(): boolean {
    return this.level !== 'ample'
  }

  get isCritical(): boolean {
    return this.level === 'critical'
  }

  get shortage(): string | undefined {
    return this.isFull ? 'the disk is nearly full' : undefined
  }
}
