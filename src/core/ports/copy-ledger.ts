import type { NodeId } from '../ids.ts'

/** A whole copy of this node's store. It has another name when it may lack something it had. */
export interface NamedCopy {
  readonly nodeId: NodeId
  readonly name: string
}

/**
 * The record that says which copies of this node's store have all that was acknowledged: one of them may go on in the node's place.
 *
 * `possible` names every copy that any value the record may have by now names, writes of unknown outcome included. Whoever acknowledges
 * waits for all of them.
 */
export interface CopyLedger {
  readonly possible: readonly NamedCopy[]
  /** Whether the record, as last read or written, names a copy that counts. */
  readonly namesOne: boolean
  /** Writes the record, until it is written. `possible` has the copy at once, and those before until they are known to be out. */
  want(copy: NamedCopy | undefined): void
  onChanged(listener: () => void): void
}
