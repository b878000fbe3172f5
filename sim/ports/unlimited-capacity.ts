import type { Capacity } from '../../core/ports/capacity.ts'

export const unlimitedCapacity: Capacity = {
  isFull: false,
  lacksHeadroom: false,
  isCritical: false,
  isDepleted: false,
  isDiskDepleted: false,
  isReserveSpent: false,
  isExhausted: false,
  usableDiskBytes: Infinity,
  shortage: undefined,
}
