import type { ClientId, FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import type { UserCheck, UserVerdict } from '../../core/user-binding.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { TransferClaimant } from '../transfer/session-transfer-claimant.ts'
import type { PreviousWills } from '../wills/previous-will.ts'
import type { ClaimBatcher } from './claim-batcher.ts'
import type { ClaimPolicy } from './claim-policy.ts'
import type { ClaimStats } from './claim-stats.ts'

/** The node's state and services on which a claim depends. */
export interface ContestContext extends Pick<CoordinationContext, 'clock' | 'random' | 'keys' | 'nodeId'> {
  readonly batcher: ClaimBatcher
  readonly policy: ClaimPolicy
  readonly previousWills: PreviousWills
  readonly stats: ClaimStats
  isActive(): boolean
  /** Returns a counter that changes when this node must start re-registering: its lease was lost or the store was replaced. */
  generation(): number
  /** The incarnation and epoch under which this node currently writes. */
  self(): { readonly incarnation: Incarnation; readonly epoch: number }
  isLive(nodeId: NodeId, incarnation: Incarnation): boolean
  /** Returns the node's newest incarnation that is registered or still holds a peer lease from this node, if any. */
  liveIncarnation(nodeId: NodeId): Incarnation | undefined
  /** True once that unregistered incarnation is known not to be serving under peer leases. Checked asynchronously: retry after false. */
  mayTakeFrom(nodeId: NodeId, incarnation: Incarnation): boolean
  /** True while waiting for nodes that may own sessions whose records were lost when the store was replaced. */
  isAwaitingOwners(): boolean
  /**
   * Status of an unregistered node. `retired`: claims do not wait for its state. `failing-over`: its failover to a replica
   * is pending or in progress. Otherwise undefined.
   */
  failureStatusOf(nodeId: NodeId): 'retired' | 'failing-over' | undefined
  /** True if the node is a member without a link to this one, and is either still joining or a promoted replica. */
  isArriving(nodeId: NodeId): boolean
  /** Waits while the node is a member without a link; returns undefined if it is not one. For `withinMs` see `OwnerWaits.of`. */
  awaitLink(nodeId: NodeId, withinMs: number): Promise<void> | undefined
  /** True if the session is stored here but not claimed. False for one that is migrating away, since its new owner may have changed it. */
  isHeld(clientId: ClientId): boolean
  /** True if this node has the session in any form: stored, staged or migrating away. */
  hasState(clientId: ClientId): boolean
  /** True if the coordination store is too full for new persistent sessions. */
  isNearlyFull(): boolean
  /** True if the session's complete state has arrived from its owner and is stored here, but not yet activated. */
  isStaged(clientId: ClientId): boolean
  /** True if the session is frozen under `token`. */
  isLeaving(clientId: ClientId, token: FencingToken): boolean
  /** See `SessionHolder.judgeUser`. */
  judgeUser(clientId: ClientId, check: UserCheck): UserVerdict | undefined
  /** True if the member checks the user of a request for one of its sessions. */
  checksUsers(nodeId: NodeId): boolean
  /** Asks a live owner to consent to the takeover. */
  readonly ask: TransferClaimant['ask']
}
