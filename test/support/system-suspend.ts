import type { VirtualClock } from '../../sim/ports/virtual-clock.ts'

/** Lets days pass as in a system suspend: timelines count them, but no timer runs and no lease expires. */
export function suspendForDays(clock: VirtualClock, days: number): void {
  const ms = days * 86_400_000
  const suspendedMs = clock.suspendedMs() + ms
  clock.suspendedMs = () => suspendedMs
  clock.jumpWallClock(ms)
}
