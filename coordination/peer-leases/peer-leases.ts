/**
 * Both sides of the peer lease protocol (PROTOCOL 3.6), over the `session` channel:
 *
 *   promise-ask {id, epoch, forMs} → promise-answer {id, forMs, noLease}  "take nothing from me", 0: refused
 *   promise-refuse {witness, nodeId, incarnation, revision} → promise-refused {nodeId, incarnation, revision}   "grant that node no more"
 *
 * A node that cannot renew its store lease keeps serving while it holds peer leases from all other members (its witnesses).
 * Invariant: while `requester.isHeld` is true, `mayTakeFrom` is false for this incarnation on every node, even one this node has never
 * seen, unless the store was replaced or an operator has declared the incarnation ended (`grapevine nodes fence`, a data import).
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { isCount, type Fields } from '../../core/json-value.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { AbsentIncarnations } from './absent-incarnations.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { PeerLeaseGrantor } from './peer-lease-grantor.ts'
import { PeerLeaseRequester } from './peer-lease-requester.ts'
import { UnfencedIncarnations } from './unfenced-incarnations.ts'
import { WitnessList } from './witness-list.ts'
import type { Registration } from '../members/registration.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import type { SessionChannel } from '../transfer/session-channel.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface PeerLeasesContext extends CoordinationContext {
  readonly channel: SessionChannel
  /** See `CoordinatorPorts.systemClock`. */
  readonly systemClock?: CoordinationContext['clock']
  /**
   * The current store epoch. A requester in another epoch is refused: after a store restore, other nodes may own its
   * sessions.
   */
  readonly epoch: Pick<ClusterEpoch, 'current'>
  /** Knows which earlier incarnations of this node can no longer be running. */
  readonly registration: Pick<Registration, 'isProvenDead'>
  /** True if that incarnation, of any node, is recorded as ended; see `IncarnationRecord.overUpTo`. */
  isOver(nodeId: NodeId, incarnation: Incarnation): boolean
  hasStoreLease(): boolean
  /** Called when a witness has granted this node a peer lease, which may extend `requester.deadlineMs`. */
  readonly onExtended: () => void
  /** Called when a peer lease granted by this node has expired. */
  readonly onLapsed: () => void
}

export interface PeerLeasesOptions {
  /** Maximum peer lease duration, the same on every node of the cluster. */
  readonly peerLeaseMs: number
  /** Duration this node requests; at most `peerLeaseMs`. */
  readonly askedMs: number
  /** Safety margin subtracted for clock drift. */
  readonly marginMs: number
}

export type PeerLeaseStats = PeerLeases['stats']

export class PeerLeases {
  /** Counts of the peer lease requests this node sent, and of the responses it received and sent. */
  readonly stats = {
    /** Peer lease requests that this node sent, including renewals and retries. */
    asked: 0,
    /** Responses received that granted this node a peer lease. */
    promised: 0,
    /** Responses received that refused this node a peer lease. */
    refused: 0,
    /** Requests of other nodes that this node granted. */
    given: 0,
    /** Requests of other nodes that this node refused. */
    denied: 0,
  }
  readonly grantor: PeerLeaseGrantor
  readonly requester: PeerLeaseRequester
  readonly unfenced: UnfencedIncarnations
  readonly #context: PeerLeasesContext
  readonly #witnessList: WitnessList
  readonly #absent: AbsentIncarnations
  #incarnation: Incarnation = 0
  #members: readonly Member[] = []

  constructor(context: PeerLeasesContext, options: PeerLeasesOptions) {
    const { clock, channel } = context
    this.#context = context
    this.grantor = new PeerLeaseGrantor(clock, options.peerLeaseMs, context.onLapsed)
    this.requester = new PeerLeaseRequester({
      clock: context.systemClock ?? clock,
      peerLeaseMs: options.askedMs,
      marginMs: options.marginMs,
      send: (nodeId, id, forMs) => {
        this.stats.asked++
        channel.send(nodeId, { type: 'promise-ask', id, epoch: context.epoch.current, forMs })
      },
      onExtended: context.onExtended,
    })
    this.#witnessList = new WitnessList(context, witnesses => this.requester.setWitnesses(witnesses))
    this.#absent = new AbsentIncarnations({
      ...context,
      grantor: this.grantor,
      peerLeaseMs: options.peerLeaseMs,
      self: () => ({ nodeId: context.nodeId, incarnation: this.#incarnation }),
      isProvenDead: holder =>
        context.registration.isProvenDead(holder) || context.isOver(holder.nodeId, holder.incarnation),
      isSuperseded: ({ nodeId, incarnation }) =>
        this.#members.some(member => member.nodeId === nodeId && member.incarnation > incarnation),
      send: (witness, holder, revision) =>
        channel.send(witness.nodeId, {
          type: 'promise-refuse',
          witness: witness.incarnation,
          nodeId: holder.nodeId,
          incarnation: holder.incarnation,
          revision,
        }),
    })
    this.unfenced = new UnfencedIncarnations({
      ...context,
      peerLeaseMs: options.peerLeaseMs,
      mayTakeFrom: earlier => this.#absent.mayTakeFrom(earlier),
    })
    channel.onType('promise-ask', (from, fields) => this.#onAsk(from, fields))
    channel.onType('promise-answer', (from, fields) => this.#onAnswer(from, fields))
    channel.onType('promise-refuse', (from, fields) => this.#onRefuse(from, fields))
    channel.onType('promise-refused', (_from, fields) => this.#onRefused(fields))
  }

  start(incarnation: Incarnation): void {
    this.#incarnation = incarnation
    this.#witnessList.start(
      { nodeId: this.#context.nodeId, incarnation },
      earlier => this.#context.registration.isProvenDead(earlier),
      unproven => this.unfenced.watch(unproven),
    )
  }

  stop(): void {
    this.#witnessList.stop()
    this.unfenced.stop()
    this.requester.drop()
  }

  /** Deletes this node's witness list. Call once it has left the cluster and stopped serving. Never rejects. */
  withdraw(): Promise<void> {
    return this.#witnessList.withdraw()
  }

  /** Makes the other members this node's witnesses, whose peer leases it needs. Must be called on every membership change. */
  onMembersChanged(members: readonly Member[]): void {
    this.#members = members
    this.grantor.forgetEnded(({ nodeId, incarnation }) => {
      const member = members.find(other => other.nodeId === nodeId)
      return member === undefined
        ? this.#context.isOver(nodeId, incarnation)
        : member.incarnation > incarnation
    })
    const others = members.filter(({ nodeId }) => nodeId !== this.#context.nodeId)
    this.#witnessList.want(isFailoverOnLastMachine(members) ? [] : others)
  }

  /** Rewrites the witness list after the coordination store was restored or emptied. */
  reset(): void {
    this.#witnessList.reset()
    this.#absent.reset()
  }

  /**
   * True unless that witness shows that it cannot renew its store lease: it asks for peer leases too, or says so in its responses. A
   * suspended member does only the latter. Current only while this node is on peer leases.
   */
  reachesStore(witness: IncarnationRef): boolean {
    return !this.grantor.isGranted(witness) && !this.requester.lacksStoreLease(witness)
  }

  /**
   * True if sessions and wills may be taken from an unregistered incarnation. The check is asynchronous, so retry after
   * false. A true result remains valid if `nodeId` has a later incarnation, because the earlier one then cannot re-register.
   */
  readonly mayTakeFrom = (nodeId: NodeId, incarnation: Incarnation): boolean =>
    this.#absent.mayTakeFrom({ nodeId, incarnation })

  #onAsk(from: PeerAddress, { id, epoch, forMs }: Fields): boolean {
    if (!isCount(id) || !isCount(epoch) || !isCount(forMs)) return false
    const grantedMs = epoch === this.#context.epoch.current ? Math.floor(this.grantor.grant(from, forMs)) : 0
    this.stats[grantedMs > 0 ? 'given' : 'denied']++
    const noLease = !this.#context.hasStoreLease()
    // If the response cannot be sent, the requester retries.
    this.#context.channel.send(from.nodeId, { type: 'promise-answer', id, forMs: grantedMs, noLease })
    return true
  }

  #onAnswer(from: PeerAddress, { id, forMs, noLease }: Fields): boolean {
    if (!isCount(id) || !isCount(forMs)) return false
    this.stats[forMs > 0 ? 'promised' : 'refused']++
    this.requester.onAnswer(from, id, forMs, noLease === true)
    return true
  }

  #onRefuse(from: PeerAddress, { witness, nodeId, incarnation, revision }: Fields): boolean {
    if (!isCount(witness) || typeof nodeId !== 'string') return false
    if (!isCount(incarnation) || !isCount(revision)) return false
    const asked = { nodeId: this.#context.nodeId, incarnation: witness }
    if (this.#absent.refuse(asked, { nodeId, incarnation }, revision)) {
      this.#context.channel.send(from.nodeId, { type: 'promise-refused', nodeId, incarnation, revision })
    }
    return true
  }

  #onRefused({ nodeId, incarnation, revision }: Fields): boolean {
    if (typeof nodeId !== 'string' || !isCount(incarnation) || !isCount(revision)) return false
    this.#absent.onRefused({ nodeId, incarnation }, revision)
    return true
  }
}

/**
 * True if one machine runs all members, including a promoted replica. They then name no witnesses, like a lone node. Otherwise the loss of
 * that machine would leave no witness to fence them, and their replicas could not be promoted.
 */
function isFailoverOnLastMachine(members: readonly Member[]): boolean {
  const nodes = members.filter(({ promotedReplica }) => promotedReplica === undefined)
  const hostsReplica = members.some(member => nodes.some(({ nodeId }) => nodeId === member.promotedReplica))
  return hostsReplica && new Set(nodes.map(machineOf)).size === 1
}
