/**
 * Routes a publication addressed to a durable queue (`$queue/<name>/…`), if the publisher can be notified that the queue
 * is full.
 *
 * It is forwarded like a shared-subscription message, so that the queue's node can refuse it. Once it is in the outbox, the publisher is
 * acknowledged and can no longer be notified, so `PeerQueue` turns it into an ordinary forward, which can displace older messages.
 */
import type { NodeId } from '../core/ids.ts'
import type { Acceptance, SharedTarget } from '../core/ports/routing.ts'
import type { Publication } from '../core/publication.ts'
import type { PeerForwarder } from './forward/peer-forwarder.ts'
import { type LocalRouter, QUEUES } from './local-router.ts'

const target: SharedTarget = { group: QUEUES, filter: '' }

interface OffersComponents {
  readonly local: Pick<LocalRouter, 'offerToQueue'>
  readonly interestedIn: (publication: Publication) => readonly NodeId[]
  readonly forwarder: Pick<PeerForwarder, 'forward' | 'forwardToGroup' | 'isLinked'>
}

export class QueueOffers {
  readonly #components: OffersComponents

  constructor(components: OffersComponents) {
    this.#components = components
  }

  /** Offers a publication, which must have an id, to its queue. While the queue migrates, its old and new node may both receive it. */
  offer(publication: Publication, acceptance: Acceptance): void {
    const { local, interestedIn, forwarder } = this.#components
    const storeSequence = local.offerToQueue(publication, undefined)
    if (storeSequence === undefined) {
      acceptance.refuse?.('full')
      return
    }
    acceptance.requireCommitted(storeSequence)
    const nodes = interestedIn(publication)
    if (nodes.length === 0 && storeSequence === 0) acceptance.refuse?.('unknown')
    for (const nodeId of nodes) {
      if (forwarder.isLinked(nodeId)) forwarder.forwardToGroup(nodeId, publication, target, acceptance, 0)
      else forwarder.forward(nodeId, publication, acceptance)
    }
  }

  /** Called when the queue's node refused the publication. An offer from the outbox of an older release has no publisher to notify. */
  refused(nodeId: NodeId, publication: Publication, acceptance: Acceptance | undefined): void {
    if (acceptance?.refuse !== undefined) acceptance.refuse('full')
    else this.#components.forwarder.forward(nodeId, publication, acceptance)
  }
}
