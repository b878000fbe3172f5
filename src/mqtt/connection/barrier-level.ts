import { limits } from '../../../core/limits.ts'
import type { AppliedLevel } from '../../../core/ports/routing.ts'
import type { SubscribePacket } from '../wire/control-decoder.ts'
import { packetType } from '../wire/packet-types.ts'
import { userPropertiesNamed } from '../wire/properties.ts'

/** How far a subscription must have propagated before SUBACK is sent (PROTOCOL 1.4). */
export type BarrierLevel = 'local' | AppliedLevel

const LEVELS: readonly BarrierLevel[] = ['local', 'settled', 'quorum', 'all']
/** The SUBSCRIBE user property that selects the barrier level. */
const BARRIER_PROPERTY = 'suback-barrier'

/** Returns the level that the packet requests, `configured` if none, or undefined if invalid. */
export function barrierLevelOf(
  { properties }: SubscribePacket,
  configured: BarrierLevel,
): BarrierLevel | undefined {
  const asked = userPropertiesNamed(BARRIER_PROPERTY, properties, packetType.subscribe)
  if (asked.length === 0) return configured
  return asked.length === 1 ? LEVELS.find(level => level === asked[0]) : undefined
}

export function barrierTimeoutOf(
  level: AppliedLevel,
  options: { readonly barrierTimeoutMs: number },
): number {
  return level === 'settled' ? limits.settledMs : options.barrierTimeoutMs
}
