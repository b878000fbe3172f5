import type { Logger } from '../../core/ports/logger.ts'
import { SystemClock } from './system-clock.ts'
import { SystemRandom } from './system-random.ts'

/** Returns `BasePorts` with the real clock and randomness. */
export function systemPorts(logger: Logger) {
  return { clock: new SystemClock(), random: new SystemRandom(), logger }
}
