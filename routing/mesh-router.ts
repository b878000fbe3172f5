/**
 * Routes a message published on this node (by a client, a bridge or the broker, or as a will) to local sessions, to every node that may
 * have a subscriber, and to one member of each shared subscription in the cluster.
 *
 * It assigns ids at QoS ≥ 1. A node that receives a forward routes it no further, except by `reassignShared`.
 */
import type { ClientId, Incarnation, NodeId } from '../core/ids.ts'
import type { RetainedEntry } from '../core/ports/retained.ts'
import type {
  Acceptance,
  PendingForward,
  PublishRouter,
  RemoteIndex,
  SharedTarget,
} from '../core/ports/routing.ts'
import type { MessageId, Publication } from '../core/publication.ts'
import { eligibility } from '../core/shared-members.ts'
import { addsToGroupBacklog, DUPLICATE, type LocalRouter, isForQueue } from './local-router.ts'
import { interestedIn, type IsForPart } from './interested-nodes.ts'
import { MessageIds } from './forward/message-ids.ts'
import type { PeerForwarder } from './forward/peer-forwarder.ts'
import type { BatchSender } from './retained/batch-sender.ts'
import { QueueOffers } from './queue-offers.ts'
import { SharedDispatcher } from './shared-dispatcher.ts'
import { SharedMovePlanner } from './shared-move-planner.ts'
import type { SharedGroups, UndeliveredListener } from './index/shared-groups.ts'

type RouterRemote = Pick<RemoteIndex, 'match' | 'matchParts' | 'matchShared' | 'unknownNodes'>
type RouterForwarder = Pick<
  PeerForwarder,
  'forward' | 'forwardToGroup' | 'members' | 'takeOver' | 'isLinked' | 'isSpooling' | 'isOutboxRefusing'
> &
  Partial<Pick<PeerForwarder, 'backlogs' | 'demand'>>

export class MeshRouter implements PublishRouter {
  /** Publication counts by where non-shared subscribers may be: on this node, other nodes, both or none. Excludes `QueueOffers`. */
  readonly stats = { nowhere: 0, here: 0, elsewhere: 0, both: 0 }
  /** The number of those publications that may have a subscriber on another machine. */
  crossNodePublications = 0
  /** True for another worker of this machine. */
  isSibling: (nodeId: NodeId) => boolean = () => false
  /** The number of the latest queue resize that this node's routing has switched to; attached to publications. It only increases. */
  resizeNumber = 0
  /** Chooses the nodes that get a retained message at once. If undefined, all members do. */
  retained: Pick<BatchSender, 'distribute'> | undefined
  /** Called before a retained message is matched against the other nodes' interest. */
  beforeRetained: (topic: string) => void = () => undefined
  readonly self: NodeId
  readonly moves: SharedMovePlanner
  readonly local: LocalRouter
  readonly #remote: RouterRemote
  readonly #forwarder: RouterForwarder
  readonly #groups: SharedDispatcher
  readonly #ids = new MessageIds()
  readonly #offers: QueueOffers
  /** Returns the other nodes that may have an ordinary subscription or a queue partition for the publication. */
  readonly interestedIn: (publication: Publication) => readonly NodeId[]

  /** Without `isForPart`, every queue partition is also sent the other partitions' messages, and ignores them. */
  constructor(
    local: LocalRouter,
    remote: RouterRemote,
    forwarder: RouterForwarder,
    shared: SharedGroups,
    isForPart: IsForPart = () => true,
  ) {
    this.local = local
    this.#remote = remote
    this.#forwarder = forwarder
    this.self = shared.self
    this.#groups = new SharedDispatcher({ local, remote, forwarder, shared, ids: this.#ids })
    this.interestedIn = publication => interestedIn(remote, publication, isForPart)
    this.#offers = new QueueOffers({ local, forwarder, interestedIn: this.interestedIn })
    const match = this.#groups.find.bind(this.#groups)
    this.moves = new SharedMovePlanner({ local, shared, match, remote, queries: forwarder.demand })
  }

  /** Called when the node has joined. Publications get ids from then on. */
  start(incarnation: Incarnation): void {
    this.#ids.start(incarnation)
    this.local.start(incarnation)
  }

  reserveId(): MessageId | undefined {
    return this.#ids.reserve()
  }

  receivedUpTo(): readonly MessageId[] {
    return this.#withOwn(this.local.seen.highest())
  }

  seenUpTo(): readonly MessageId[] {
    return this.#withOwn(this.local.seen.highestOfAll())
  }

  #withOwn(others: readonly MessageId[]): readonly MessageId[] {
    const { last } = this.#ids
    return last === undefined ? others : [last, ...others.filter(id => id.incarnation !== last.incarnation)]
  }

  addsToBacklog(publication: Publication): boolean {
    const { topic } = publication
    const isSpooling = (nodeId: NodeId): boolean => this.#forwarder.isSpooling(nodeId)
    if (this.local.addsToBacklog(publication) || this.#mayGoTo(topic, isSpooling)) return true
    return this.#groups.matching(topic).some(target => {
      const { local, remote } = this.#groups.find(topic, target)
      if (remote !== undefined && ![...remote.members.keys()].every(isSpooling)) return false
      return local === undefined || addsToGroupBacklog(local, publication)
    })
  }

  reachesFullBacklog(publication: Publication): boolean {
    const { topic } = publication
    const isFull = (nodeId: NodeId): boolean => this.#forwarder.isOutboxRefusing(nodeId)
    if (this.local.refusingQueuesOf(publication).length > 0 || this.#mayGoTo(topic, isFull)) return true
    return this.#groups.matching(topic).some(target => {
      const { local, remote } = this.#groups.find(topic, target)
      return local === undefined && remote !== undefined && remote.members.keys().every(isFull)
    })
  }

  /** True if one of the selected nodes may have an ordinary subscription or a queue partition for the topic. */
  #mayGoTo(topic: string, isSelected: (nodeId: NodeId) => boolean): boolean {
    if (this.#remote.match(topic).some(isSelected)) return true
    // Every partition of a queue counts, because the choice may depend on the id, which is not assigned yet.
    return this.#remote.matchParts(topic).some(({ members }) => members.keys().some(isSelected))
  }

  peerWithoutSpace(publication: Publication): NodeId | undefined {
    const { backlogs } = this.#forwarder
    if (backlogs === undefined || backlogs.isEmpty) return undefined
    const { topic } = publication
    for (const group of this.#remote.matchShared(topic) ?? []) {
      const nodeIds = [...group.members.keys()]
      if (nodeIds.length === 0 || !nodeIds.every(nodeId => backlogs.hasGroup(nodeId, group))) continue
      const member = this.#groups.find(topic, group).local?.peek(undefined, eligibility.any, publication)
      if (member?.subscriber.hasRoomFor(publication) !== true) return nodeIds[0]
    }
    return backlogs.nodeFor(topic)
  }

  publish(publication: Publication, acceptance: Acceptance | undefined): void {
    if (this.local.point.isActive) this.#routeObserved(publication, acceptance)
    else this.#route(publication, acceptance)
  }

  #routeObserved(publication: Publication, acceptance: Acceptance | undefined): void {
    const { tracer, sampler } = this.local.point
    sampler?.(publication)
    const traced = tracer?.begin(publication, acceptance)
    if (tracer === undefined || traced === undefined) {
      this.#route(publication, acceptance)
      return
    }
    tracer.during(traced, () => this.#route(publication, acceptance))
    if (publication.qos === 0) traced.span.end()
  }

  #route(publication: Publication, acceptance: Acceptance | undefined): void {
    const existingId = publication.id
    if (existingId === undefined && publication.qos > 0) identify(publication, this.#ids.next())
    if (this.resizeNumber > 0) setResizeNumber(publication, this.resizeNumber)
    if (acceptance?.refuse !== undefined) {
      this.#offers.offer(publication, acceptance)
      return
    }
    const before = acceptance === undefined ? 0 : this.local.journal.appended
    const matchCount =
      existingId === undefined
        ? this.local.deliverOrdinary(publication)
        : this.local.deliverOnce(publication, existingId, undefined)
    if (acceptance !== undefined) {
      const { appended } = this.local.journal
      if (appended > before || matchCount === DUPLICATE) acceptance.requireCommitted(appended)
    }
    if (publication.stamp !== undefined) this.beforeRetained(publication.topic)
    const interested = this.interestedIn(publication)
    const isHere = matchCount > 0
    if (interested.length === 0) this.stats[isHere ? 'here' : 'nowhere']++
    else this.stats[isHere ? 'both' : 'elsewhere']++
    if (!interested.every(this.isSibling)) this.crossNodePublications++
    const nodes =
      publication.stamp === undefined
        ? interested
        : this.#retainingNodes(publication as RetainedEntry, interested)
    for (let i = 0; i < nodes.length; i++) {
      this.#forwarder.forward(nodes[i] as string, publication, acceptance)
    }
    this.#groups.route(publication, interested, acceptance)
  }

  /** Returns `interested` plus the members that do not get the message in a batch: every node stores it for later subscribers. */
  #retainingNodes(entry: RetainedEntry, interested: readonly NodeId[]): readonly NodeId[] {
    if (this.retained !== undefined) return this.retained.distribute(entry, interested)
    const { members } = this.#forwarder
    return interested.length === 0 ? members : [...new Set([...interested, ...members])]
  }

  repeat(publication: Publication, acceptance: Acceptance, isFromElsewhere: boolean): void {
    const { id } = publication
    if (this.resizeNumber > 0) setResizeNumber(publication, this.resizeNumber)
    if (id !== undefined) {
      const before = this.local.journal.appended
      const isDuplicate = isFromElsewhere && this.local.deliverRepeated(publication, id) === DUPLICATE
      if (!isFromElsewhere) this.local.deliverIfMissed(publication)
      const { appended } = this.local.journal
      if (appended > before || isDuplicate) acceptance.requireCommitted(appended)
    }
    const isStoredAgain = isFromElsewhere && publication.stamp !== undefined
    if (isStoredAgain) this.beforeRetained(publication.topic)
    const nodes = this.interestedIn(publication)
    for (const nodeId of isStoredAgain ? this.#retainingNodes(publication as RetainedEntry, nodes) : nodes)
      this.#forwarder.forward(nodeId, publication, acceptance)
    this.#groups.repeat(publication, nodes, acceptance)
  }

  takeOver(publisher: ClientId, forwards: readonly PendingForward[], acceptance: Acceptance): void {
    this.#forwarder.takeOver(this.self, publisher, forwards, acceptance)
  }

  /** Routes a publication again that `nodeId` did not deliver to its queue or shared subscription. */
  redispatch(...undelivered: Parameters<UndeliveredListener>): void {
    const [nodeId, publication, target, acceptance] = undelivered
    if (isForQueue(target)) this.#offers.refused(nodeId, publication, acceptance)
    else this.#groups.redispatch(...undelivered)
  }

  reassignShared(publication: Publication, target: SharedTarget, acceptance: Acceptance, to?: NodeId): void {
    this.#groups.reassign(publication, target, acceptance, to)
  }
}

function setResizeNumber(publication: { resizeNumber?: number | undefined }, resizeNumber: number): void {
  publication.resizeNumber ??= resizeNumber
}

/** Sets the id in place, to avoid a copy per message. This is safe because the publication has not been delivered or forwarded yet. */
function identify(publication: { id?: MessageId | undefined }, id: MessageId | undefined): void {
  publication.id = id
}
