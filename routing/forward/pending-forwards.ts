/**
 * Transfers a publisher's pending forwards in this node's outboxes when its session migrates, so that its later publications cannot
 * overtake them (PROTOCOL 5.5).
 *
 * The new owner sends them first, under their original ids, and the old owner keeps its copies. Receivers drop duplicates, so the
 * migration may still fail afterwards. Messages for shared subscriptions are not transferred, and nothing is if `of` exceeds its
 * limits or cannot read an outbox.
 */
import { errorMessage } from '../../core/errors.ts'
import type { ClientId, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Acceptance, PendingForward } from '../../core/ports/routing.ts'
import { decodePublish, idOf, stampPublish } from '../wire/forward-codec.ts'
import type { ForwardPeer } from './forward-peer.ts'
import type { ForwardReceiver } from './forward-receiver.ts'
import type { ForwardContext } from './forward-context.ts'

interface PendingForwardsComponents extends ForwardContext {
  readonly receiver: Pick<ForwardReceiver, 'takePendingForward'>
}

export class PendingForwards {
  readonly #components: PendingForwardsComponents
  readonly #peers: ReadonlyMap<NodeId, ForwardPeer>
  readonly #onAdded: (peer: ForwardPeer) => void

  /** `onAdded` is called after publications are added to a peer's queue. */
  constructor(
    components: PendingForwardsComponents,
    peers: ReadonlyMap<NodeId, ForwardPeer>,
    onAdded: (peer: ForwardPeer) => void,
  ) {
    this.#components = components
    this.#peers = peers
    this.#onAdded = onAdded
  }

  /**
   * Reads the publisher's messages from the outboxes; undefined if there are certainly none. Resolves to an empty list if they
   * exceed the limits or cannot be read.
   */
  of(publisher: ClientId): Promise<readonly PendingForward[]> | undefined {
    const destinations = [...this.#peers.values()].filter(({ queue }) =>
      queue.outbox.publishers.mayHave(publisher),
    )
    return destinations.length === 0 ? undefined : this.#read(publisher, destinations)
  }

  async #read(publisher: ClientId, destinations: readonly ForwardPeer[]): Promise<readonly PendingForward[]> {
    const { stats, logger } = this.#components
    const forwards: PendingForward[] = []
    let byteCount = 0
    try {
      for (const { nodeId, queue } of destinations) {
        for await (const { expiresAtMs, frame } of queue.outbox.readOf(publisher)) {
          byteCount += frame.length
          if (forwards.length >= limits.pendingForwardsMax || byteCount > limits.pendingForwardBytesMax) {
            stats.pendingForwardsSkipped++
            return []
          }
          forwards.push({ nodeId, expiresAtMs, frame })
        }
      }
      return forwards
    } catch (error) {
      logger.error(
        'failed to read an outbox: the messages of a migrating client may be delivered out of order',
        { event: 'outbox.migration-read-failed', error: errorMessage(error) },
      )
      return []
    }
  }

  /**
   * Queues the pending forwards that migrated with a publisher's session, ahead of the publisher's new messages. Those addressed to `self`,
   * this node, are delivered locally.
   */
  takeOver(
    self: NodeId,
    publisher: ClientId,
    forwards: readonly PendingForward[],
    acceptance: Acceptance,
  ): void {
    const valid = forwards.filter(forward => this.#isValid(forward))
    for (const [nodeId, ofNode] of Map.groupBy(valid, forward => forward.nodeId)) {
      if (nodeId === self) {
        for (const forward of ofNode)
          acceptance.requireCommitted(this.#components.receiver.takePendingForward(forward, publisher))
      } else this.#enqueue(nodeId, publisher, ofNode, acceptance)
    }
  }

  #enqueue(
    nodeId: NodeId,
    publisher: ClientId,
    ofNode: readonly PendingForward[],
    acceptance: Acceptance,
  ): void {
    const peer = this.#peers.get(nodeId)
    if (peer === undefined || peer.presence === 'forgotten') return
    // If the session was on this node before, its messages up to the last one in this outbox are already queued or accepted.
    const last = peer.queue.outbox.publishers.lastIdOf(publisher)
    const known = ofNode.findLastIndex(({ frame }) => {
      const id = idOf(frame)
      return id !== undefined && id.number === last?.number && id.incarnation === last.incarnation
    })
    for (const { frame, expiresAtMs } of ofNode.slice(known + 1)) {
      peer.queue.add(frame, expiresAtMs, acceptance, 0, publisher)
      this.#components.stats.pendingForwardsAdopted++
    }
    this.#onAdded(peer)
  }

  /** Validates the frame, because a receiver closes the link on a malformed one. */
  #isValid({ frame }: PendingForward): boolean {
    stampPublish(frame, 1, 0)
    const isValid = decodePublish(frame, 0)?.publication.id !== undefined
    if (!isValid) this.#components.stats.rejected++
    return isValid
  }
}
