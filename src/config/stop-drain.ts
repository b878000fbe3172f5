import { limits } from '../../core/limits.ts'
import type { NodeConfig } from './schema.ts'

/** The longest time that a stopping node spends on its drain. */
export function longestStopDrainMs({ drainTimeoutMs, restartMarker }: NodeConfig['sessions']): number {
  const removalMs = restartMarker === undefined ? 0 : limits.stopDrainMsMax
  return Math.max(drainTimeoutMs ?? limits.stopDrainMsMax, removalMs)
}
