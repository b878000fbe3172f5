import type { AppliedLevel } from '../../../core/ports/routing.ts'

/** How far a subscription must have propagated before SUBACK is sent (PROTOCOL 1.4). */
export type BarrierLevel = 'local' | AppliedLevel

const LEVELS: readonly string[] = ['local', 'settled', 'quorum', 'all'] satisfies BarrierLevel[]
/** The SUBSCRIBE user property that selects the barrier level. */
export const BARRIER_PROPERTY = 'suback-barrier'

/** Returns the level that the user property values request, `configured` if none, or undefined if invalid. */
export function barrierLevelOf(asked: readonly string[], configured: BarrierLevel): BarrierLevel | undefined {
  const [first] = asked
  if (first === undefined) return configured
  return asked.length === 1 && isLevel(first) ? first : undefined
}

function isLevel(value: string): value is BarrierLevel {
  return LEVELS.includes(value)
}
