import type { Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { ControlRelay, RelayedChannel } from '../../core/ports/control-relay.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Envelope, RelayedRecord } from '../wire/envelope-codec.ts'
import { RelayOutput } from './relay-output.ts'
import { RelayRoutes, type RelayMember } from './relay-routes.ts'
import type { ExchangeContext } from '../exchange-options.ts'

/** A relay collects records for this long, by destination. A write to a sibling costs half as much as one to another machine. */
export const RELAY_INTERVAL_MS = { machines: 20, siblings: 10 }
/** An unanswered request is then repeated directly. `RetryDelay` may choose a longer time for a delta. */
export const RELAY_RETRY_MS = 150

/** True if a busy cluster of this shape relays. `workers` is the mean number per machine, so it may be fractional. */
export function usesRelay(machines: number, workers: number): boolean {
  return machines > 1 && workers >= 1.5 && Math.round(machines * workers) >= limits.relayMembersMin
}

/** Siblings that need not get a relayed delta, because they read this member's Bloom filter, which has the changes up to `sequence`. */
export interface CoveredTargets {
  readonly targets: readonly Incarnation[]
  readonly sequence: number
}

interface RelayComponents extends Pick<
  ExchangeContext,
  'transport' | 'clock' | 'stats' | 'shared' | 'onApplied'
> {
  /** True while the cluster sends too many deltas for gossip. */
  readonly isClusterBusy: () => boolean
  /** Receives a linked peer's call of `acknowledge`, unless a hop has turned it into an `applied` frame. */
  readonly onAcknowledged: (from: PeerAddress, sequence: number) => void
  readonly cover: (envelope: Envelope) => CoveredTargets | undefined
}

type FrameListener = Parameters<ControlRelay['onFrame']>[1]

/**
 * Implements `ControlRelay`: a frame travels from its origin to the relay of that machine, to the relay of the target's machine, and to
 * the target. A relay does not retransmit, so it can be replaced at any time.
 *
 * The target's relay acknowledges a delta for the siblings that it covers (PROTOCOL 8.9). That pays in any cluster, so deltas take this
 * path even while the relays are not active. They then skip the origin's relay, and no relay holds them.
 */
export class MachineRelay implements ControlRelay {
  readonly #components: RelayComponents
  readonly #isForced: boolean
  readonly #listeners = new Map<RelayedChannel, FrameListener>()
  readonly #linked = new Map<NodeId, Incarnation>()
  readonly #toSiblings: RelayOutput
  readonly #toMachines: RelayOutput
  readonly #retries = new Set<() => void>()
  #self: PeerAddress | undefined
  #peers: readonly PeerAddress[] = []
  #cachedRoutes: RelayRoutes | undefined

  constructor(components: RelayComponents, isForced = false) {
    this.#components = components
    this.#isForced = isForced
    this.#toSiblings = this.#newOutput(RELAY_INTERVAL_MS.siblings)
    this.#toMachines = this.#newOutput(RELAY_INTERVAL_MS.machines)
    components.transport.addPeerListener({
      onPeerUp: ({ nodeId, incarnation }) => {
        this.#linked.set(nodeId, incarnation)
        this.#cachedRoutes = undefined
      },
      onPeerDown: ({ nodeId, incarnation }) => {
        if (this.#linked.get(nodeId) === incarnation) this.#linked.delete(nodeId)
        this.#toSiblings.discard(nodeId)
        this.#toMachines.discard(nodeId)
        this.#cachedRoutes = undefined
      },
    })
  }

  start(nodeId: NodeId, incarnation: Incarnation): void {
    this.#self = { ...this.#components.transport.self, nodeId, incarnation }
  }

  setMembers(peers: readonly PeerAddress[]): void {
    this.#peers = peers
    this.#cachedRoutes = undefined
  }

  /** Repeats the unanswered requests directly, so that the peers have this member's last deltas before its links close. */
  stop(): void {
    this.#toSiblings.flush()
    this.#toMachines.flush()
    for (const retry of this.#retries) retry()
    this.#retries.clear()
  }

  /** True if this member relays its own requests. It always passes on and answers those of others. */
  get isActive(): boolean {
    if (this.#self === undefined) return false
    if (this.#isForced) return true
    if (!this.#components.isClusterBusy()) return false
    const { machines, byNodeId } = this.#routes
    return usesRelay(machines.length, byNodeId.size / machines.length)
  }

  /** The relay of this machine; undefined if that is this member. */
  get ownRelay(): NodeId | undefined {
    const { self, isRelay } = this.#routes
    return isRelay ? undefined : self.machine.relay?.address.nodeId
  }

  /** True if `mayCover` holds for any peer. */
  get mayCoverAny(): boolean {
    return this.#self !== undefined && this.#routes.machines.some(machine => this.#hasLender(machine))
  }

  /** True if sending a delta through the relay of the peer's machine can save frames. */
  mayCover(nodeId: NodeId): boolean {
    const member = this.#routes.byNodeId.get(nodeId)
    return member !== undefined && this.#hasLender(member.machine)
  }

  /** This member assumes that other machines have shared memory if its own has. */
  #hasLender({ relay, reachable }: RelayMember['machine']): boolean {
    const { shared, transport } = this.#components
    const { self } = this.#routes
    if (shared === undefined || relay === undefined) return false
    if (!reachable.some(member => member !== relay && member !== self)) return false
    return relay === self || transport.capabilities.supports(relay.address.nodeId, 'sharedFilters')
  }

  reaches(nodeId: NodeId): boolean {
    return this.#linked.has(nodeId) && this.isActive
  }

  request(
    nodeIds: readonly NodeId[],
    channel: RelayedChannel,
    frame: Uint8Array,
    retry: () => void,
    retryMs = RELAY_RETRY_MS,
  ): void {
    if (nodeIds.length === 0) return
    const { clock } = this.#components
    this.#send(nodeIds, channel, frame)
    this.#retries.add(retry)
    clock.schedule(retryMs, () => {
      // After a pause of this process, the responses may be waiting in its sockets.
      clock.defer(() => {
        if (this.#retries.delete(retry)) retry()
      })
    })
  }

  respond(nodeId: NodeId, channel: RelayedChannel, frame: Uint8Array): boolean {
    if (!this.#linked.has(nodeId)) return false
    this.#send([nodeId], channel, frame)
    return true
  }

  /** Like `respond`, for the acknowledgement of a relayed delta. Relays merge those of several members. */
  acknowledge(
    { nodeId, incarnation }: Pick<PeerAddress, 'nodeId' | 'incarnation'>,
    sequence: number,
  ): boolean {
    if (!this.#linked.has(nodeId)) return false
    this.#routeAcknowledgement([this.#routes.self], incarnation, sequence)
    return true
  }

  onFrame(channel: RelayedChannel, listener: FrameListener): void {
    this.#listeners.set(channel, listener)
  }

  /** Delivers or passes on a record that arrived on the link to `from`. */
  receive(from: NodeId, record: RelayedRecord): void {
    const { self, byNodeId } = this.#routes
    const sender = byNodeId.get(from)
    if (record.channel === 'applied') {
      const members = record.members
        .map(member => this.#trusted(sender, member))
        .filter(member => member !== undefined)
      return this.#routeAcknowledgement(members, record.target, record.sequence)
    }
    const origin = this.#trusted(sender, record.origin)
    if (origin === undefined) return
    // A delta can be covered only after this member has applied it.
    if (origin.isReachable && record.targets.includes(self.address.incarnation))
      this.#listeners.get(record.channel)?.(origin.address, record.frame)
    this.#route(origin, record)
  }

  /** Returns the member if `sender` may speak for it. A peer on another machine may do so only for the members of that machine. */
  #trusted(sender: RelayMember | undefined, incarnation: Incarnation): RelayMember | undefined {
    const { self, byIncarnation } = this.#routes
    const member = byIncarnation.get(incarnation)
    const isTrusted = sender?.machine === member?.machine || sender?.machine === self.machine
    if (member !== undefined && member !== self && isTrusted) return member
    this.#components.stats.ignored++
    return undefined
  }

  get #routes(): RelayRoutes {
    if (this.#self === undefined) throw new Error('the relay was not started')
    return (this.#cachedRoutes ??= new RelayRoutes(
      this.#self,
      this.#peers,
      ({ nodeId, incarnation }) => this.#linked.get(nodeId) === incarnation,
    ))
  }

  #send(nodeIds: readonly NodeId[], channel: RelayedChannel, frame: Uint8Array): void {
    const { self } = this.#routes
    const targets = nodeIds.map(nodeId => this.#linked.get(nodeId)).filter(target => target !== undefined)
    this.#route(self, { channel, origin: self.address.incarnation, targets, frame })
  }

  /** Queues the envelope once per next hop, with the targets behind that hop. */
  #route(origin: RelayMember, envelope: Envelope): void {
    const routes = this.#routes
    const isDelta = envelope.channel === 'interest'
    const isDirect = isDelta && !this.isActive
    const hopTo = (target: Incarnation): RelayMember | undefined => routes.nextHop(origin, target, isDirect)
    const uncovered = isDelta ? this.#cover(origin, envelope) : envelope.targets
    for (const [hop, targets] of Map.groupBy(uncovered, hopTo)) this.#queue(hop, { ...envelope, targets })
  }

  /** Acknowledges a delta for the targets that need not get it. Returns the others. */
  #cover({ address }: RelayMember, envelope: Envelope): readonly Incarnation[] {
    const { cover, stats, onApplied } = this.#components
    const covered = cover(envelope)
    if (covered === undefined || covered.targets.length === 0) return envelope.targets
    const { targets, sequence } = covered
    const members = targets.flatMap(target => this.#routes.byIncarnation.get(target) ?? [])
    stats.deltasCovered += members.length
    for (const member of members) onApplied?.(address, sequence, member.address.nodeId)
    this.#routeAcknowledgement(members, address.incarnation, sequence, this.#routes.self)
    return envelope.targets.filter(target => !targets.includes(target))
  }

  #routeAcknowledgement(
    from: readonly RelayMember[],
    target: Incarnation,
    sequence: number,
    origin = from[0],
  ): void {
    const routes = this.#routes
    if (target === routes.self.address.incarnation) {
      for (const { address, isReachable } of from)
        if (isReachable) this.#components.onAcknowledged(address, sequence)
      return
    }
    const isDirect = origin === routes.self && !this.isActive
    const hop = isDirect ? routes.byIncarnation.get(target) : origin && routes.nextHop(origin, target)
    if (hop === undefined) return
    const members = from.map(({ address }) => address.incarnation)
    this.#outputTo(hop).addAcknowledgement(hop.address.nodeId, {
      channel: 'applied',
      target,
      sequence,
      members,
    })
  }

  #queue(hop: RelayMember | undefined, envelope: Envelope): void {
    if (hop !== undefined) this.#outputTo(hop).addEnvelope(hop.address.nodeId, envelope)
  }

  #outputTo({ machine }: RelayMember): RelayOutput {
    return machine === this.#routes.self.machine ? this.#toSiblings : this.#toMachines
  }

  #newOutput(intervalMs: number): RelayOutput {
    const { transport, clock } = this.#components
    return new RelayOutput(transport, flush => {
      if (this.#routes.isRelay && this.isActive) clock.schedule(intervalMs, flush)
      else clock.defer(flush, 'flush')
    })
  }
}
