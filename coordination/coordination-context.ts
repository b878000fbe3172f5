import type { NodeId } from '../core/ids.ts'
import type { Clock } from '../core/ports/clock.ts'
import type { CoordinationStore } from '../core/ports/coordination-store.ts'
import type { Logger } from '../core/ports/logger.ts'
import type { Random } from '../core/ports/random.ts'
import type { CoordinationKeys } from './records/keys.ts'

/** The dependencies that most of a node's coordination components share. Each component picks those that it uses. */
export interface CoordinationContext {
  readonly store: CoordinationStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly keys: CoordinationKeys
  readonly nodeId: NodeId
}
