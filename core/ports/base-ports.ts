import type { Clock } from './clock.ts'
import type { Logger } from './logger.ts'
import type { Random } from './random.ts'

export interface ClockAndLogger {
  readonly clock: Clock
  readonly logger: Logger
}

/** The ports that a node creates first, and that any component with retries needs. */
export interface BasePorts extends ClockAndLogger {
  readonly random: Random
}
