import type { QueuesHereView } from '../../../schemas/admin/queues.ts'

export type PartitionReport = Pick<
  QueuesHereView['queues'][number],
  'name' | 'partition' | 'bytes' | 'revision' | 'isRouted'
>

export interface Attempt {
  /** The version in this node's file before; empty if release 0.7.0 recorded only the name, and undefined if the node has no record. */
  readonly previous: string | undefined
  /** True while publishers are held back, so that it is worth waiting for the routes of an edit. */
  readonly awaitsRoutes: boolean
  /** Asks all members for their partitions. Those of an unreachable member are missing. */
  partitions(): Promise<readonly PartitionReport[]>
}

/** A queue, a connector or the list of rules in this node's configuration. */
export interface ConfiguredSetting {
  /** Unique within the configuration. */
  readonly name: string
  readonly version: string
  /**
   * Makes the stored definition follow the file as far as it may. `pending`: the cluster knows the version, but it is not in effect yet.
   * `missing`: there is no stored definition yet. Both call for another attempt, as does a rejection.
   */
  apply(attempt: Attempt): Promise<'settled' | 'pending' | 'missing'>
  /** Returns the parts in which the stored definition differs from the file, or undefined if there is none. */
  differences(): readonly string[] | undefined
  /** Describes differences to the operator, with their cause and remedy. */
  explain(differences: readonly string[]): string
}

export const CHANGED_THROUGH_API = 'it was changed through the admin API'
export const SUPERSEDED = 'another node has a newer configuration'

/** `command` applies this node's configuration. It is not suggested during a rollout, which it would undo. */
export function causeAndRemedy(obstacle: string | undefined, command: string): string {
  if (obstacle === SUPERSEDED) return ` because ${obstacle}; restart this node with that configuration`
  const cause = obstacle === undefined ? '' : ` because ${obstacle}`
  return `${cause}; correct the configuration, or run ${command}`
}
