import type { Clock } from './clock.ts'
import type { Logger } from './logger.ts'
import type { Random } from './random.ts'

/** The ports that a node creates first, and that any component with retries needs. */
export interface BasePorts {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
}
