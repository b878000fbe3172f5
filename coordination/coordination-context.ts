import type { NodeId } from '../core/ids.ts'
import type { BasePorts } from '../core/ports/base-ports.ts'
import type { CoordinationStore } from '../core/ports/coordination-store.ts'
import type { CoordinationKeys } from './records/keys.ts'

/** The dependencies that most of a node's coordination components share. Each component picks those that it uses. */
export interface CoordinationContext extends BasePorts {
  readonly store: CoordinationStore
  readonly keys: CoordinationKeys
  readonly nodeId: NodeId
}
