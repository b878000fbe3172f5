/**
 * Tracks offline nodes that may return, for which QoS ≥ 1 messages are spooled (PROTOCOL 7).
 *
 * Keeps the outboxes and the routing index consistent with the nodes known to the cluster. Invariant: every former member that is not
 * retired (up to `limits.offlineNodesMax`) has an outbox and an index entry, with its last interest if that is known here, and
 * match-all otherwise.
 */
import type { Coordinator } from '../../coordination/coordinator.ts'
import type { OfflineInterest } from '../../gossip/offline-interest.ts'
import type { KeptInterest } from '../../routing/index/kept-interest.ts'
import type { ForwardPeers } from '../../routing/forward/forward-peers.ts'
import type { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import type { NodeId } from '../../core/ids.ts'
import type { BrokerPorts } from './broker-ports.ts'

interface OfflineNodesContext extends Pick<BrokerPorts, 'clock' | 'logger'> {
  readonly coordinator: Coordinator
  readonly peers: ForwardPeers
  readonly keptInterest: KeptInterest
  readonly offlineInterest: OfflineInterest
  readonly remoteIndex: HashedRemoteIndex
  /** Called when a node has left permanently, so that other components can drop their state for it. */
  readonly onLeft: (nodeId: NodeId) => void
}

/** Longest delay before warning that an offline node's subscriptions are unknown; it may rejoin, or a peer may supply them. */
const REPORT_AFTER_MS = 10_000

export class OfflineNodes {
  readonly #context: OfflineNodesContext
  #isReportDue = false
  /** The nodes in `unknown` that have already been logged. */
  #reported: ReadonlySet<NodeId> = new Set()

  constructor(context: OfflineNodesContext) {
    this.#context = context
    context.offlineInterest.onKnown(() => this.#reportLater())
  }

  /** Call when the known nodes change, and on a membership change between `forwarder.setMembers` and `interest.setMembers`. */
  update(): void {
    const { coordinator, peers, keptInterest, offlineInterest } = this.#context
    for (const { nodeId, presence } of peers.byId.values()) {
      if (presence === 'member' || !coordinator.knownNodes.isRetired(nodeId)) continue
      // A former member's record does not say how it left.
      const retirement = coordinator.knownNodes.retirementOf(nodeId)
      peers.forget(nodeId, retirement === undefined || retirement.isForgotten === true)
      if (coordinator.knownNodes.hasLeftPermanently(nodeId) && peers.remove(nodeId))
        this.#context.onLeft(nodeId)
    }
    for (const nodeId of coordinator.absentNodes) peers.expectBack(nodeId)
    const { offlineNodes } = peers
    keptInterest.keep(offlineNodes, nodeId => peers.isMember(nodeId))
    offlineInterest.setGone(
      new Map(offlineNodes.map(nodeId => [nodeId, coordinator.knownNodes.lastOf(nodeId)])),
      nodeId => peers.isMember(nodeId),
    )
    this.#reportLater()
  }

  #reportLater(): void {
    if (this.#isReportDue) return
    this.#isReportDue = true
    this.#context.clock.schedule(REPORT_AFTER_MS, () => {
      this.#isReportDue = false
      this.#report()
    })
  }

  #report(): void {
    const { unknown } = this
    for (const nodeId of unknown) {
      if (this.#reported.has(nodeId)) continue
      this.#context.logger.warn(
        `node ${nodeId} is offline and its subscriptions are unknown: all QoS 1 and 2 messages are spooled for it, and refused ` +
          `once its outbox is at its share of the disk; if it will never return, run: grapevine nodes forget ${nodeId}`,
        { event: 'interest.unknown', nodeId },
      )
    }
    this.#reported = new Set(unknown)
  }

  /** Offline nodes whose subscriptions are unknown here, so that every QoS ≥ 1 message is spooled for them. */
  get unknown(): readonly NodeId[] {
    const { peers, remoteIndex } = this.#context
    return peers.offlineNodes.filter(nodeId => remoteIndex.nodes.get(nodeId)?.isKnown === false)
  }
}
