/** The data besides sessions of which a draining node may have the last available copy, usually because another node has just failed. */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { NodeId } from '../../../core/ids.ts'
import { onOtherMachines } from '../../../core/ports/membership.ts'
import type { WebhookBacklogs } from '../../../core/ports/webhooks.ts'
import type { ForwardPeers } from '../../../routing/forward/forward-peers.ts'
import type { RetainedReplication } from '../../../routing/retained/retained-replication.ts'
import type { LossHandover } from '../../losses/loss-handover.ts'

interface AwaitedDataContext {
  readonly nodeId: NodeId
  /** Set for a promoted replica, which has no retained messages of its own and hosts no replica. */
  readonly promotedReplica?: NodeId | undefined
  readonly coordinator: Pick<Coordinator, 'members' | 'replication' | 'hasReplicaOnMember'>
  readonly peers: Pick<ForwardPeers, 'offlineNodes' | 'byId'>
  readonly retained: Pick<RetainedReplication, 'placement' | 'sync'>
  readonly webhooks?: Pick<WebhookBacklogs, 'awaited'> | undefined
  readonly losses: Pick<LossHandover, 'isPending' | 'setDraining'>
}

export class AwaitedData {
  readonly #context: AwaitedDataContext

  constructor(context: AwaitedDataContext) {
    this.#context = context
  }

  setDraining(isDraining: boolean): void {
    const { promotedReplica, retained, losses } = this.#context
    losses.setDraining(isDraining)
    if (promotedReplica === undefined) retained.placement.lastCopies.setDraining(isDraining)
  }

  /** The offline nodes that can be failed over, and whose replica or undelivered messages are on this node. */
  get failovers(): readonly NodeId[] {
    const { nodeId, promotedReplica, coordinator, peers } = this.#context
    if (promotedReplica !== undefined) return []
    return peers.offlineNodes.filter(
      offline =>
        coordinator.replication.records.replicaHostsOf(offline).includes(nodeId) ||
        (coordinator.hasReplicaOnMember(offline) && this.#hasMessagesFor(offline)),
    )
  }

  /**
   * The offline nodes that a promoted replica has messages for. Its store is deleted after the drain, unlike the disk of a stopped node.
   */
  get #recipients(): readonly NodeId[] {
    const { promotedReplica, peers } = this.#context
    return promotedReplica === undefined
      ? []
      : peers.offlineNodes.filter(offline => this.#hasMessagesFor(offline))
  }

  #hasMessagesFor(nodeId: NodeId): boolean {
    return (this.#context.peers.byId.get(nodeId)?.queue.count ?? 0) > 0
  }

  /** Says what the drain must wait for; undefined if nothing. `isRemoval`: the node's disk may be deleted afterwards. */
  describe(isRemoval: boolean): string | undefined {
    const { placement, sync } = this.#context.retained
    const { failovers } = this
    if (failovers.length > 0)
      return `offline nodes (${failovers.join(', ')}) to return or fail over, because their replica or messages are on this node`
    const recipients = this.#recipients
    if (recipients.length > 0)
      return `offline nodes (${recipients.join(', ')}) to take their messages; start them, or run: grapevine nodes forget`
    const [webhook] = this.#context.webhooks?.awaited ?? []
    if (webhook !== undefined)
      return `the receiver of the webhook ${webhook}, or a member, to take its events`
    if (this.#context.losses.isPending) return 'members to take the loss records of this node'
    if (placement.lastCopies.mayExist || (isRemoval && placement.hasPayloadsToMove))
      return 'members to store the large retained payloads of this node'
    if (isRemoval && sync.isAheadOf(this.#stayingMembers()))
      return 'another node to compare its retained messages with those of this node'
    return undefined
  }

  #stayingMembers(): NodeId[] {
    const { nodeId, coordinator } = this.#context
    return onOtherMachines(coordinator.members, nodeId)
      .filter(member => member.state === 'ready')
      .map(member => member.nodeId)
  }
}
